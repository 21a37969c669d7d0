//! The ports that reach a Swarm task from outside.

use serde_json::Value;

use super::{Engine, EngineError, SERVICE_NAME};

/// The ports that the service of this process publishes. They do not change while the task lives.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Publication {
    service: String,
    /// As Docker writes the container's side: `443/udp`.
    targets: Vec<String>,
}

impl Publication {
    /// The full name of the service.
    #[must_use]
    pub fn service(&self) -> &str {
        &self.service
    }

    /// Whether this port of the container is published for `protocol`, which is `tcp` or `udp`.
    #[must_use]
    pub fn includes(&self, port: u16, protocol: &str) -> bool {
        self.targets.contains(&format!("{port}/{protocol}"))
    }

    /// Whether no port is published at all.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.targets.is_empty()
    }
}

impl Engine {
    /// See [`crate::proxied_ipv6_ports`].
    pub(crate) async fn proxied_ipv6_ports(&self, container: &str) -> Result<Vec<u16>, EngineError> {
        let container = self.container_json(container).await?;
        let entries = |name: &str| container["NetworkSettings"][name].as_object().into_iter().flatten();
        let is_ipv6 = |address: &Value| address.as_str().is_some_and(|text| text.contains(':'));
        let is_task = container["Config"]["Labels"][SERVICE_NAME].is_string();
        if is_task || entries("Networks").any(|(_, network)| is_ipv6(&network["GlobalIPv6Address"])) {
            return Ok(Vec::new());
        }
        let on_ipv6 = entries("Ports").filter(|(_, bindings)| {
            bindings.as_array().into_iter().flatten().any(|binding| is_ipv6(&binding["HostIp"]))
        });
        Ok(on_ipv6.filter_map(|(port, _)| port.strip_suffix("/tcp")?.parse().ok()).collect())
    }

    /// See [`crate::publication`]. Uses only the calls that the manual lists for a socket proxy.
    pub(crate) async fn publication(&self, container: &str) -> Result<Option<Publication>, EngineError> {
        let container = self.container_json(container).await?;
        let Some(service) = container["Config"]["Labels"][SERVICE_NAME].as_str() else { return Ok(None) };
        let networks = || container["NetworkSettings"]["Networks"].as_object().into_iter().flatten();
        if networks().any(|(name, _)| name == "host") {
            return Ok(None);
        }
        // Ports in host mode are bindings of the container. Only managers know those of the routing mesh.
        let bindings = container["HostConfig"]["PortBindings"].as_object().into_iter().flatten();
        let mut targets: Vec<String> = bindings.map(|(target, _)| target.clone()).collect();
        for id in networks().filter_map(|(_, network)| network["NetworkID"].as_str()) {
            if self.get::<Value>("inspect a network", &format!("/networks/{id}")).await?["Ingress"] != true {
                continue;
            }
            let services: Vec<Value> = match self.get("list services", "/services").await {
                Err(EngineError::NotManager { .. }) => return Ok(None),
                listed => listed?,
            };
            let own = services.iter().filter(|listed| listed["Spec"]["Name"] == service);
            let ports = own.filter_map(|own| own["Spec"]["EndpointSpec"]["Ports"].as_array()).flatten();
            targets.extend(
                ports.map(|port| format!("{}/{}", port["TargetPort"], port["Protocol"].as_str().unwrap_or("tcp"))),
            );
        }
        Ok(Some(Publication { service: service.to_owned(), targets }))
    }
}
