//! The catalog: from the store to the proxy, and to whoever asks which instances there are.

mod confirmation;
mod fallback;
mod guards;
mod publisher;
mod state;
mod table;

use std::collections::BTreeSet;
use std::sync::Arc;

use roo_discovery::Catalog;
use roo_discovery::registry::Unstored;
use roo_kv::Store;
use roo_proxy::{Control, LatencyLimits};
use tokio::sync::watch;

use self::fallback::Fallback;
use self::publisher::{Inputs, Publisher};
use self::state::CatalogState;
pub(crate) use self::table::agent_table;
use super::docker::SwarmState;
use crate::features::routes::RouteCache;
use crate::process::essential;
use crate::store::keys;
use crate::store::loading::Loading;

/// This node's copy of the service catalog.
#[derive(Clone)]
pub(crate) struct CatalogCache {
    pages: watch::Receiver<Option<Arc<Catalog>>>,
}

impl CatalogCache {
    /// The catalog now; empty until it is loaded.
    pub(crate) fn now(&self) -> Arc<Catalog> {
        self.pages.borrow().clone().unwrap_or_default()
    }
}

/// Keeps the catalog and the proxy's services as the store has them. Ends when the store does. Containers in networks of one
/// machine are for the proxy of that machine alone, which the `swarm` knows; without it they are for others.
pub(super) fn publish(
    store: &Store,
    loading: &Loading,
    control: Control,
    swarm: Option<&SwarmState>,
    routes: RouteCache,
    unstored: watch::Receiver<Unstored>,
    latency_defaults: LatencyLimits,
) -> CatalogCache {
    let services = swarm.map(SwarmState::services);
    let containers = swarm.map(SwarmState::containers);
    let changes = loading.watch("services", keys::INSTANCE_PREFIX);
    let status = store.status_changes();
    let (leases, leases_in_use) = watch::channel(BTreeSet::new());
    let confirmed = confirmation::follow(store.clone(), leases_in_use);
    let stored_routes = routes.follow();

    let mut fallback = Fallback::default();
    fallback.observe(&status.borrow());
    guards::serve(store, routes.follow(), fallback.offered.subscribe());
    let guards = guards::follow(store.clone(), routes.follow(), services.clone());

    let (catalog, pages) = watch::channel(None);
    let publisher = Publisher {
        inputs: Inputs { changes, unstored, services, containers, confirmed, guards, stored_routes, status },
        store: store.clone(),
        control,
        routes,
        latency_defaults,
        state: CatalogState::default(),
        revision: None,
        fallback,
        published: None,
        leases,
        loaded: swarm.map(|swarm| swarm.loaded_instances.clone()),
        catalog,
    };
    essential::spawn(publisher.run());
    CatalogCache { pages }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use roo_discovery::SERVICE_DOMAIN;
    use roo_route::{Destination, DestinationHost};

    #[test]
    fn the_catalog_and_the_proxy_mean_the_same_domain() {
        let destination: Destination = format!("http://shop.{SERVICE_DOMAIN}").parse().unwrap();
        assert_eq!(destination.host, DestinationHost::Service("shop".into()));
    }
}
