//! How a node's ports are exposed: the API, and the listeners behind Swarm's ingress routing mesh.

use std::net::SocketAddr;

use roo_docker::KinError;
use serde::{Deserialize, Serialize};

use super::{Report, Results, Settings};
use crate::features::monitor::calls::Node;
use crate::features::monitor::finding::{Finding, Severity};
use crate::input::address::is_private;

/// The settings of one node.
#[derive(Serialize, Deserialize)]
pub(super) struct Exposure {
    api: Option<SocketAddr>,
    api_tls: bool,
    needs_token: bool,
    trusts_proxies: bool,
    /// The ports of the HTTP and HTTPS listeners.
    listeners: Vec<u16>,
    swarm: Swarm,
    /// See [`roo_docker::proxied_ipv6_ports`].
    #[serde(default)]
    proxied_ipv6_ports: Vec<u16>,
}

/// What the node knows about its own Swarm service.
#[derive(Serialize, Deserialize)]
enum Swarm {
    NoService,
    Unknown {
        reason: String,
    },
    /// The container ports that are published through the routing mesh, and in host mode.
    Published {
        ingress: Vec<u16>,
        host: Vec<u16>,
    },
}

impl Exposure {
    pub(super) async fn read(settings: &Settings) -> Self {
        let listeners = [settings.addresses_of("http"), settings.addresses_of("https")].concat();
        let proxied_ipv6_ports = async {
            let docker = settings.docker.as_ref()?;
            roo_docker::proxied_ipv6_ports(docker.host.as_deref(), docker.tls.as_ref()).await.ok()
        };
        let (swarm, proxied_ipv6_ports) = tokio::join!(Swarm::read(settings), proxied_ipv6_ports);
        Self {
            api: settings.addresses_of("api").pop(),
            api_tls: settings.api_tls,
            needs_token: settings.needs_token,
            trusts_proxies: settings.trusts_proxies,
            listeners: listeners.iter().map(SocketAddr::port).collect(),
            swarm,
            proxied_ipv6_ports: proxied_ipv6_ports.unwrap_or_default(),
        }
    }

    fn api_finding(&self, node: &Node, is_locked: bool) -> Option<Finding> {
        let api = self.api.filter(|api| !api.ip().is_loopback())?;
        let access =
            if self.needs_token { "read all keys and routes" } else { "change routes and administer the cluster" };
        let (ingress, host) = match &self.swarm {
            Swarm::Published { ingress, host } => (ingress.contains(&api.port()), host.contains(&api.port())),
            _ => (false, false),
        };
        let unpublish = "run `roo api lock`, or remove the port from the service's `ports` and use `docker exec`";
        let own_ip = if api.ip().is_unspecified() { node.address.parse::<SocketAddr>().ok() } else { Some(api) };
        let is_public = own_ip.is_some_and(|own| !own.ip().is_unspecified() && !is_private(own.ip()));

        let (severity, message, fix) = if is_locked && (ingress || host) && !self.api_tls {
            let message = format!("{node} publishes its API port without TLS, so tokens travel unencrypted");
            (Severity::Warning, message, "set --api-tls, or remove the port from the service's `ports`")
        } else if ingress && !is_locked {
            let message = format!(
                "the API port {} is published through the ingress routing mesh, where every client has a private address: \
                 anybody can {access} without a token",
                api.port()
            );
            return Some(Finding::new("api", Severity::Error, message, unpublish));
        } else if host && !is_locked {
            let message =
                format!("{node} publishes its API port: its machine's private networks can {access} without a token");
            (Severity::error_if(!self.needs_token), message, unpublish)
        } else if !self.needs_token && !is_locked {
            let message =
                format!("the API of {node} listens on {api}, and any private address can {access} without a token");
            (Severity::Warning, message, "run `roo api lock`, or listen on loopback: --api 127.0.0.1:6299")
        } else if is_public && !self.api_tls {
            let message =
                format!("the API of {node} listens on a public address without TLS, so tokens travel unencrypted");
            (Severity::Warning, message, "set --api-tls, or give --api a private address")
        } else {
            return None;
        };
        Some(Finding::new("api", severity, message, fix).about(node.id))
    }

    fn ipv6_finding(&self) -> Option<Finding> {
        let port = self.listeners.iter().find(|port| self.proxied_ipv6_ports.contains(port))?;
        let message = format!(
            "port {port} is published on IPv6, but Roo's container has no IPv6 address, so access logs, rate limits and IP \
             allowlists see all IPv6 clients as the private address of the network's gateway"
        );
        let fix = "publish the ports on 0.0.0.0 only, or set `enable_ipv6: true` on Roo's network";
        Some(Finding::new("ingress", Severity::Warning, message, fix))
    }

    fn ingress_finding(&self) -> Option<Finding> {
        let Swarm::Published { ingress, .. } = &self.swarm else { return None };
        let hidden: Vec<String> =
            ingress.iter().filter(|port| self.listeners.contains(port)).map(u16::to_string).collect();
        (!hidden.is_empty() && !self.trusts_proxies).then(|| {
            let message = format!(
                "the ingress routing mesh replaces the client address on port {}, so access logs, rate limits and IP \
                 allowlists see only the mesh's private address",
                hidden.join(" and ")
            );
            Finding::new(
                "ingress",
                Severity::Warning,
                message,
                "publish the ports with `mode: host`, as Roo's stack file does",
            )
        })
    }
}

impl Swarm {
    async fn read(settings: &Settings) -> Self {
        let Some(docker) = &settings.docker else { return Self::NoService };
        match roo_docker::published_ports(docker.host.as_deref(), docker.tls.as_ref()).await {
            Ok(Some(ports)) => {
                let of =
                    |mode: bool| ports.iter().filter(|port| port.is_ingress == mode).map(|port| port.target).collect();
                Self::Published { ingress: of(true), host: of(false) }
            }
            Ok(None) => Self::Unknown { reason: "no node that answered runs on a Swarm manager".to_owned() },
            Err(KinError::Engine(reason)) => Self::Unknown { reason },
            Err(_) => Self::NoService,
        }
    }
}

pub(super) fn check(reports: &[(Node, Report)], is_locked: bool, results: &mut Results) {
    for (node, Report { exposure, .. }) in reports {
        for finding in [exposure.api_finding(node, is_locked), exposure.ingress_finding(), exposure.ipv6_finding()]
            .into_iter()
            .flatten()
        {
            // All tasks of a service report its published ports.
            if !results.findings.contains(&finding) {
                results.findings.push(finding);
            }
        }
    }
    if is_locked {
        results.notes.push(("api", "ok", "the API is locked".to_owned()));
    } else if reports.iter().any(|(_, report)| report.exposure.api.is_some_and(|api| !api.ip().is_loopback())) {
        results.notes.push((
            "api",
            "ok",
            "private addresses can read every key until you run `roo api lock`".to_owned(),
        ));
    }
    let swarms = || reports.iter().map(|(_, report)| &report.exposure.swarm);
    let hides_ipv6 = reports.iter().any(|(_, report)| report.exposure.ipv6_finding().is_some());
    if !hides_ipv6 && !swarms().any(|swarm| matches!(swarm, Swarm::Published { .. })) {
        let reason =
            swarms().find_map(|swarm| if let Swarm::Unknown { reason } = swarm { Some(reason.as_str()) } else { None });
        results.skip("ingress", reason.unwrap_or("Roo does not run as a Swarm service"));
    }
}
