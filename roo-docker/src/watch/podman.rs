//! What Podman's list of containers lacks: exposed ports, the network mode and, in version 4, health.

use serde_json::Value;

use crate::engine::model::container::{Health, HostConfig, Listed, exposed_ports};
use crate::engine::{Engine, EngineError};
use crate::translate::LabelSources;

/// Inspects the running containers that ask for routes. Does nothing on Docker.
pub(super) async fn complete(
    engine: &Engine,
    listed: &mut [Listed],
    sources: &LabelSources,
) -> Result<(), EngineError> {
    if !engine.is_podman() {
        return Ok(());
    }
    for container in listed.iter_mut().filter(|one| !one.is_stopped() && !one.routing(sources).is_empty()) {
        let inspected = match engine.container_json(&container.id).await {
            // It was removed after it was listed.
            Err(EngineError::Refused { status: 404, .. }) => continue,
            inspected => inspected?,
        };
        let text = |path: &str| inspected.pointer(path).and_then(Value::as_str).map(str::to_owned);
        container.health = text("/State/Health/Status").map(|status| Health { status }).or(container.health.take());
        container.host_config = text("/HostConfig/NetworkMode").map(|network_mode| HostConfig { network_mode });
        container.ports.get_or_insert_default().extend(exposed_ports(&inspected));
    }
    Ok(())
}
