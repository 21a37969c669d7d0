//! The API handlers.

pub(crate) mod agent;
pub(crate) mod compat;
pub(crate) mod latency;
pub(crate) mod services;
pub(crate) mod socket;
pub(crate) mod swarm;

use roo_proxy::Control;

use self::compat::Compat;
use crate::api::methods::get;
use crate::api::{Api, Endpoints, api_state};
use crate::context::Context;
use crate::features::discovery::Discovery;
use crate::features::discovery::catalog::CatalogCache;
use crate::features::discovery::docker::SwarmState;
use crate::features::discovery::docker::scale::ScalerStatus;
use crate::features::discovery::registrar::Registrar;
use crate::features::discovery::stopping_agents::StoppingAgents;
use crate::opaque::Opaque;

api_state!(DiscoveryApi {
    catalog: CatalogCache,
    registrar: Registrar,
    swarm: Option<SwarmState>,
    scaled: ScalerStatus,
    compat: Compat,
    control: Control,
    stopping_agents: StoppingAgents,
});

pub(crate) fn state(api: &Opaque<Api>, context: &Context<'_>, discovery: &Discovery) -> Opaque<DiscoveryApi> {
    Opaque::new(DiscoveryApi {
        api: api.clone(),
        catalog: discovery.catalog.clone(),
        registrar: discovery.registrar.clone(),
        swarm: discovery.swarm.clone(),
        scaled: discovery.scaled.clone(),
        compat: Compat {
            dialects: discovery.dialects.clone(),
            transit: api.transit.clone(),
            shutdown: context.shutdown.clone(),
        },
        control: context.control.clone(),
        stopping_agents: discovery.stopping_agents.clone(),
    })
}

pub(crate) fn endpoints() -> Endpoints<DiscoveryApi> {
    Endpoints::new()
        .scoped("/roo/v1/services", get(services::list))
        .scoped("/roo/v1/services/{service}", get(services::instances))
        .scoped(
            "/roo/v1/services/{service}/{instance}",
            get(services::show).put(services::register).patch(services::mark).delete(services::remove),
        )
        .socket("/roo/v1/agent", get(agent::connect))
        .admin("/roo/v1/swarm", get(swarm::show).post(swarm::rescan))
}
