//! Scale to zero and autoscaling, for services with the label `roo.scale`.
//!
//! The node that holds the Swarm lock runs the [`Scaler`] of Swarm services, and each node runs one for its own containers.
//! Every second a scaler sends the status of its services to the [`ScalerStatus`] of all nodes, which respond with
//! their usage. A node that holds a request asks for such a round at once. Nothing is stored.
//!
//! To scale to 0, a scaler first announces that requests must be held. It stops the service only if the responses to that
//! very announcement show no use.

mod actions;
mod decision;
mod scaler;
mod scaler_status;
mod service;
mod settings;
mod startup;
mod usage;

use std::collections::BTreeMap;

use roo_docker::Scaling;
use roo_kv::Store;
use roo_proxy::Control;
use tokio_util::sync::CancellationToken;

use super::{SwarmState, instances};
use crate::config::DockerAt;
use crate::process::essential;
use scaler::{Kind, Scaler};
pub(crate) use scaler_status::{ScalerStatus, Status};
pub(super) use settings::warnings;

/// Follows the scalers of the cluster, and runs this node's own if it watches Docker.
pub(crate) fn start(
    store: &Store,
    control: &Control,
    swarm: Option<&SwarmState>,
    docker: &DockerAt,
    shutdown: &CancellationToken,
) -> ScalerStatus {
    let scaler_status = ScalerStatus::start(store, control.clone(), swarm.map(SwarmState::services), shutdown.clone());
    if let Some(swarm) = swarm {
        let scaling = Scaling::new(docker.host.clone(), docker.tls.clone());
        for kind in [Kind::Swarm, Kind::Containers] {
            let scaler = Scaler::new(kind, swarm, scaler_status.clone(), scaling.clone());
            essential::spawn(shutdown.clone().run_until_cancelled_owned(scaler.run()));
        }
    }
    scaler_status
}

/// The scaled service behind a destination URL.
pub(crate) fn status_of<'a>(services: &'a BTreeMap<String, Status>, destination: &str) -> Option<&'a Status> {
    services.get(&instances::service_of_url(destination)?)
}
