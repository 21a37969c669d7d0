//! Carries out a decision.

use std::time::Duration;

use futures_util::future::join_all;
use roo_discovery::{InstanceId, ServiceName, State};
use roo_docker::{ScaleError, Scaling, Service};

use crate::features::discovery::registrar::Registrar;

/// Between taking a container out of the rotation and its stop signal. Swarm waits as long.
const DRAIN: Duration = Duration::from_secs(2);

/// Starts or stops containers until `replicas` of them run.
pub(super) async fn scale_containers(
    scaling: &Scaling,
    registrar: &Registrar,
    service: &Service,
    replicas: u32,
) -> Result<(), ScaleError> {
    let Some(scale) = &service.scale else { return Ok(()) };
    let (is_up, count) = (replicas > scale.replicas, replicas.abs_diff(scale.replicas) as usize);
    let chosen = scale.containers.iter().filter(|container| container.is_running != is_up).take(count);
    let outcomes = join_all(chosen.map(|container| async move {
        match (is_up, replicas) {
            (true, _) => scaling.start_container(&container.id).await,
            (false, 0) => scaling.stop_container(&container.id).await,
            (false, _) => drain_and_stop(scaling, registrar, &service.name, &container.id).await,
        }
    }));
    outcomes.await.into_iter().collect()
}

async fn drain_and_stop(scaling: &Scaling, registrar: &Registrar, service: &str, id: &str) -> Result<(), ScaleError> {
    let (Ok(name), Ok(instance)) = (service.parse::<ServiceName>(), id.parse::<InstanceId>()) else {
        return scaling.stop_container(id).await;
    };
    let marked = registrar.mark(&name, &instance, State::Stopping).await;
    marked.map_err(|error| ScaleError::Failed(format!("cannot drain the container: {error}")))?;
    tokio::time::sleep(DRAIN).await;
    let stopped = scaling.stop_container(id).await;
    if stopped.is_err()
        && let Err(error) = registrar.mark(&name, &instance, State::Up).await
    {
        tracing::warn!(service, id, %error, "a container that could not be stopped stays drained; use `roo service resume`");
    }
    stopped
}
