//! A container in the response to `GET /containers/json`.

use std::collections::BTreeMap;

use serde::Deserialize;
use serde_json::Value;

/// A container as the engine lists it.
#[derive(Debug, Clone, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct Listed {
    pub(crate) id: String,
    #[serde(default)]
    pub(crate) names: Vec<String>,
    /// The name of its image, or the image's ID once that name belongs to another image.
    #[serde(default)]
    pub(crate) image: String,
    #[serde(rename = "ImageID", default)]
    pub(crate) image_id: String,
    /// Unix seconds.
    #[serde(default)]
    pub(crate) created: i64,
    #[serde(default)]
    pub(crate) labels: Option<BTreeMap<String, String>>,
    #[serde(default)]
    pub(crate) ports: Option<Vec<Port>>,
    /// `Up 3 seconds (healthy)`.
    #[serde(default)]
    pub(crate) status: String,
    /// `running`, `paused`.
    #[serde(default)]
    pub(crate) state: String,
    /// Listed by Podman 5 and by Docker 29 and later.
    #[serde(default)]
    pub(crate) health: Option<Health>,
    #[serde(default)]
    pub(crate) network_settings: Option<NetworkSettings>,
    #[serde(default)]
    pub(crate) host_config: Option<HostConfig>,
    /// Not listed: see [`crate::engine::Engine::environment`].
    #[serde(skip)]
    pub(crate) environment: BTreeMap<String, String>,
    /// Not listed either.
    #[serde(skip)]
    pub(crate) exit: Option<Exit>,
}

/// How a container last exited.
#[derive(Debug, Clone, Deserialize)]
pub(crate) struct Exit {
    #[serde(rename = "ExitCode")]
    pub(crate) code: i32,
    #[serde(rename = "OOMKilled", default)]
    pub(crate) is_out_of_memory: bool,
    /// RFC 3339, so later times sort last.
    #[serde(rename = "FinishedAt", default)]
    pub(crate) finished_at: String,
}

impl Exit {
    /// Reads the response to `GET /containers/ID/json`.
    pub(crate) fn of(inspected: &Value) -> Option<Self> {
        Self::deserialize(&inspected["State"]).ok()
    }
}

#[derive(Debug, Clone, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct Health {
    #[serde(default)]
    pub(crate) status: String,
}

#[derive(Debug, Clone, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct Port {
    pub(crate) private_port: u16,
    pub(crate) public_port: Option<u16>,
    #[serde(rename = "Type", default)]
    pub(crate) protocol: String,
}

#[derive(Debug, Clone, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct NetworkSettings {
    #[serde(default)]
    pub(crate) networks: Option<BTreeMap<String, Endpoint>>,
}

#[derive(Debug, Clone, Deserialize)]
pub(crate) struct Endpoint {
    /// The network's.
    #[serde(rename = "NetworkID", default)]
    pub(crate) id: String,
    #[serde(rename = "IPAddress", default)]
    pub(crate) ip: String,
    #[serde(rename = "GlobalIPv6Address", default)]
    pub(crate) ipv6: String,
    #[serde(rename = "Gateway", default)]
    pub(crate) gateway: String,
}

#[derive(Debug, Clone, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct HostConfig {
    #[serde(default)]
    pub(crate) network_mode: String,
}

/// The ports in the response to `GET /containers/ID/json`.
pub(crate) fn exposed_ports(inspected: &Value) -> Vec<Port> {
    let port = |name: &String| {
        let (number, protocol) = name.split_once('/').unwrap_or((name, "tcp"));
        let private_port = number.parse().ok()?;
        // Docker may choose the public port at the start; only whether there is one matters.
        let public_port = inspected["HostConfig"]["PortBindings"].get(name).map(|_| private_port);
        Some(Port { private_port, public_port, protocol: protocol.to_owned() })
    };
    let exposed = inspected["Config"]["ExposedPorts"].as_object().into_iter().flat_map(|ports| ports.keys());
    exposed.filter_map(port).collect()
}
