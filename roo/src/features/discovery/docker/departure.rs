//! A node that Swarm stops for good leaves the cluster while it drains.

use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use roo_kv::{Placement, Scheduler, Store};

use crate::config::DockerAt;

/// How long leaving may take. It runs beside the drain, so it stays within the stack file's stop grace period.
const TIMEOUT: Duration = Duration::from_secs(20);

#[derive(Debug)]
struct Swarm(DockerAt);

impl Scheduler for Swarm {
    fn placement(&self) -> BoxFuture<'_, Result<Placement, String>> {
        let DockerAt { host, tls } = &self.0;
        async move {
            let placement = roo_docker::placement(host.as_deref(), tls.as_ref()).await;
            let roo_docker::Placement { service, node, wanted } = placement.map_err(|error| error.to_string())?;
            Ok(Placement { service, host: node, wanted })
        }
        .boxed()
    }
}

/// Lets the store ask this Docker daemon where Roo is meant to run.
pub(crate) fn follow_swarm(store: &Store, docker: DockerAt) {
    store.set_scheduler(Arc::new(Swarm(docker)));
}

/// Leaves the cluster if Swarm will not start this node again.
pub(crate) async fn leave_if_unscheduled(store: &Store) {
    let error = match tokio::time::timeout(TIMEOUT, store.leave_if_unscheduled()).await {
        Ok(Ok(false)) => return,
        Ok(Ok(true)) => return tracing::info!("this node has left the cluster; it joins again if it is started again"),
        Ok(Err(error)) => error.to_string(),
        Err(_) => format!("it took longer than {} s", TIMEOUT.as_secs()),
    };
    let node = store.status().node_id;
    tracing::warn!(error, "this node could not leave the cluster; run `roo node remove {node}` on another node");
}
