//! The ports that reach this container from outside, and those on which Docker hides the clients' addresses.

use std::net::{IpAddr, Ipv4Addr};
use std::path::Path;

use ipnet::IpNet;
use serde_json::Value;

use super::{Engine, EngineError, SERVICE_NAME};
use crate::subnets;

/// Podman creates this file in its containers.
const PODMAN_MARK: &str = "/run/.containerenv";

/// Depending on its release and its operating system, Docker Desktop connects from here or from the container's gateway.
const DESKTOP_HOST: IpAddr = IpAddr::V4(Ipv4Addr::new(192, 168, 65, 1));

/// The ports that the container or the Swarm service of this process publishes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Publication {
    service: String,
    is_task: bool,
    /// The ports of the container itself, as Docker writes them: `443/udp`.
    targets: Vec<String>,
    relays: Vec<Relay>,
}

/// A part of Docker that forwards connections from a private address of its own.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Relay {
    kind: RelayKind,
    source: IpNet,
    targets: Vec<String>,
}

/// The part of Docker that a [`Relay`] is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RelayKind {
    /// Swarm's routing mesh, which hides all clients.
    Mesh,
    /// `docker-proxy`, which hides IPv6 clients if the container has no IPv6.
    Ipv6,
    /// The port forwarding of rootless Docker. The default one hides all clients.
    Rootless,
    /// The port forwarding of rootless Podman, which connects from the container's own address.
    RootlessPodman,
    /// Docker Desktop's virtual machine, which hides all clients.
    Desktop,
    /// OrbStack's virtual machine, which hides all clients.
    OrbStack,
}

/// [`crate::possible_relays`] for a process in a container.
pub(crate) fn possible_relays() -> Vec<IpNet> {
    if subnets::has_engine_bridge() {
        return Vec::new();
    }

    let mut sources = RelayKind::Desktop.sources();
    if Path::new(PODMAN_MARK).exists() {
        sources.extend(RelayKind::RootlessPodman.sources());
    }
    sources
}

impl RelayKind {
    /// The addresses from which a relay other than the routing mesh connects.
    fn sources(self) -> Vec<IpNet> {
        let gateway = subnets::default_gateway().into_iter();
        let addresses = match self {
            RelayKind::RootlessPodman => subnets::own_addresses(),
            RelayKind::Desktop => gateway.chain([DESKTOP_HOST]).collect(),
            _ => gateway.collect(),
        };
        addresses.into_iter().map(IpNet::from).collect()
    }
}

impl Publication {
    /// The full name of the service, or the name of a standalone container.
    #[must_use]
    pub fn service(&self) -> &str {
        &self.service
    }

    /// Whether the container is a task of a Swarm service.
    #[must_use]
    pub fn is_task(&self) -> bool {
        self.is_task
    }

    /// Whether this port of the container is published for `protocol`, which is `tcp` or `udp`.
    #[must_use]
    pub fn includes(&self, port: u16, protocol: &str) -> bool {
        has_target(&self.targets, port, protocol) || self.relays.iter().any(|relay| relay.includes(port, protocol))
    }

    /// Whether no port is published at all.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.targets.is_empty() && self.relays.is_empty()
    }

    /// Whether all ports are known. A worker learns those of the routing mesh only once a task is healthy.
    #[must_use]
    pub fn is_complete(&self) -> bool {
        self.relays.iter().all(|relay| !relay.targets.is_empty())
    }

    /// The ports of the container that are published, but to which no relay forwards, neither TCP nor UDP.
    pub fn direct_ports(&self) -> impl Iterator<Item = u16> {
        let is_relayed =
            |port| self.relays.iter().any(|relay| relay.includes(port, "tcp") || relay.includes(port, "udp"));
        let ports = self.targets.iter().filter_map(|target| target.split('/').next()?.parse().ok());
        ports.filter(move |port| !is_relayed(*port))
    }

    /// The relays that hide the clients of some ports.
    #[must_use]
    pub fn relays(&self) -> &[Relay] {
        &self.relays
    }
}

impl Relay {
    /// Whether it is Swarm's routing mesh, which hides all clients.
    #[must_use]
    pub fn is_mesh(&self) -> bool {
        self.kind == RelayKind::Mesh
    }

    /// The part of Docker that it is.
    #[must_use]
    pub fn kind(&self) -> RelayKind {
        self.kind
    }

    /// Where its connections come from: the gateway's address, the container's own, or the ingress network, which has an address for each machine.
    #[must_use]
    pub fn source(&self) -> IpNet {
        self.source
    }

    /// Whether it forwards to this port of the container.
    #[must_use]
    pub fn includes(&self, port: u16, protocol: &str) -> bool {
        has_target(&self.targets, port, protocol)
    }

    /// The TCP ports of the container that it forwards to.
    pub fn tcp_ports(&self) -> impl Iterator<Item = u16> {
        tcp_ports(&self.targets)
    }
}

impl Engine {
    /// See [`crate::own_ports`]. Uses only the calls that the manual lists for a socket proxy.
    pub(crate) async fn publication(&self, container: &str) -> Result<Option<Publication>, EngineError> {
        let container = self.container_json(container).await?;
        if entries(&container["NetworkSettings"]["Networks"]).any(|(name, _)| name == "host") {
            return Ok(None);
        }

        let service = container["Config"]["Labels"][SERVICE_NAME].as_str();
        let name = container["Name"].as_str().unwrap_or_default().trim_start_matches('/');
        // The ports of `docker run -P` are not among the requested ones.
        let bound = entries(&container["NetworkSettings"]["Ports"]).filter(|(_, bindings)| bindings[0].is_object());
        let requested = entries(&container["HostConfig"]["PortBindings"]);
        let targets = requested.chain(bound).map(|(target, _)| target.clone()).collect();

        let relays = self.relays(&container, service).await?;
        Ok(Some(Publication {
            service: service.unwrap_or(name).to_owned(),
            is_task: service.is_some(),
            targets,
            relays,
        }))
    }

    /// Decides on which ports Docker hides the clients: those in the routing mesh, all ports of a rootless engine, Docker Desktop
    /// or OrbStack, and those that are published on IPv6 while the container has no IPv6.
    async fn relays(&self, container: &Value, service: Option<&str>) -> Result<Vec<Relay>, EngineError> {
        let mut relays = Vec::new();
        if let Some(service) = service {
            relays.extend(self.routing_mesh(container, service).await?);
        }

        // `docker inspect` does not show a task's addresses on `docker_gwbridge`, so the kernel is asked.
        let targets = public_targets(container, |_| true);
        if targets.is_empty() || subnets::default_gateway().is_none() {
            return Ok(relays);
        }

        let (kind, targets) = match self.port_forwarding().await? {
            Some(kind) => (kind, targets),
            None if subnets::has_ipv6_gateway() => return Ok(relays),
            None => (RelayKind::Ipv6, public_targets(container, IpAddr::is_ipv6)),
        };
        if !targets.is_empty() {
            relays.extend(kind.sources().into_iter().map(|source| Relay { kind, source, targets: targets.clone() }));
        }
        Ok(relays)
    }

    /// The relay in front of all ports of this engine. `None` also if a socket proxy forbids the call.
    async fn port_forwarding(&self) -> Result<Option<RelayKind>, EngineError> {
        let info: Value = match self.get("describe the engine", "/info").await {
            Err(EngineError::Refused { status: 400..500, .. }) => return Ok(None),
            info => info?,
        };
        let is_rootless = items(&info["SecurityOptions"]).any(|option| option == "name=rootless");
        let is_podman = info.get("BuildahVersion").is_some();

        Ok(match info["OperatingSystem"].as_str().unwrap_or_default() {
            name if name.starts_with("Docker Desktop") => Some(RelayKind::Desktop),
            name if name.starts_with("OrbStack") => Some(RelayKind::OrbStack),
            _ if is_podman => is_rootless.then_some(RelayKind::RootlessPodman),
            _ => is_rootless.then_some(RelayKind::Rootless),
        })
    }

    async fn routing_mesh(&self, container: &Value, service: &str) -> Result<Option<Relay>, EngineError> {
        let networks = entries(&container["NetworkSettings"]["Networks"]);
        let ids: Vec<&str> = networks.filter_map(|(_, network)| network["NetworkID"].as_str()).collect();
        for id in ids {
            let network: Value = self.get("inspect a network", &format!("/networks/{id}")).await?;
            let subnet = network["IPAM"]["Config"][0]["Subnet"].as_str().and_then(|text| text.parse().ok());
            if let Some(source) = subnet.filter(|_| network["Ingress"] == true) {
                return Ok(Some(Relay {
                    kind: RelayKind::Mesh,
                    source,
                    targets: self.mesh_targets(id, service).await?,
                }));
            }
        }
        Ok(None)
    }

    async fn mesh_targets(&self, network: &str, service: &str) -> Result<Vec<String>, EngineError> {
        let services: Vec<Value> = match self.get("list services", "/services").await {
            Err(EngineError::NotManager { .. }) => return self.mesh_targets_on_worker(network, service).await,
            listed => listed?,
        };

        let own = services.iter().filter(|listed| listed["Spec"]["Name"] == service);
        let ports = own.flat_map(|own| items(&own["Spec"]["EndpointSpec"]["Ports"]));
        let in_mesh = ports.filter(|port| port["PublishMode"] != "host");
        Ok(in_mesh
            .map(|port| format!("{}/{}", port["TargetPort"], port["Protocol"].as_str().unwrap_or("tcp")))
            .collect())
    }

    /// A worker lists each port as `Target: 80, Publish: 8080`, without its protocol.
    async fn mesh_targets_on_worker(&self, network: &str, service: &str) -> Result<Vec<String>, EngineError> {
        let network: Value = self.get("inspect a network", &format!("/networks/{network}?verbose=true")).await?;
        let listed = items(&network["Services"][service]["Ports"]);
        let ports = listed.filter_map(|port| port.as_str()?.strip_prefix("Target: ")?.split(',').next());
        Ok(ports.flat_map(|port| [format!("{port}/tcp"), format!("{port}/udp")]).collect())
    }
}

/// The ports that other machines can reach, at an address of the host that is `selected`.
fn public_targets(container: &Value, selected: fn(&IpAddr) -> bool) -> Vec<String> {
    let is_public = |binding: &Value| {
        // Podman writes no address for all addresses.
        let text = binding["HostIp"].as_str().map(|text| if text.is_empty() { "0.0.0.0" } else { text });
        let address = text.and_then(|text| text.parse::<IpAddr>().ok());
        address.is_some_and(|address| selected(&address) && !address.is_loopback())
    };
    let ports = entries(&container["NetworkSettings"]["Ports"]);
    ports.filter(|(_, bindings)| items(bindings).any(is_public)).map(|(target, _)| target.clone()).collect()
}

fn tcp_ports(targets: &[String]) -> impl Iterator<Item = u16> {
    targets.iter().filter_map(|target| target.strip_suffix("/tcp")?.parse().ok())
}

fn has_target(targets: &[String], port: u16, protocol: &str) -> bool {
    targets.contains(&format!("{port}/{protocol}"))
}

fn entries(object: &Value) -> impl Iterator<Item = (&String, &Value)> {
    object.as_object().into_iter().flatten()
}

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}
