//! How a node's ports are exposed: the API, and the listeners behind Docker's relays. `relays` has the other findings.

use std::net::SocketAddr;

use roo_docker::{KinError, Publication};
use serde::{Deserialize, Serialize};

use super::relays::{MESH, MESH_FIX};
use super::{Report, Results};
use crate::features::monitor::Monitor;
use crate::features::monitor::calls::Node;
use crate::features::monitor::finding::{Finding, Severity};
use crate::model::check::Check;

const API_FIX: &str = "run `roo api lock`, or remove the port from the service's `ports` and use `docker exec`";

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
    /// The ports behind a relay other than the routing mesh.
    proxied_ipv6_ports: Vec<u16>,
    /// Whether no visitor has recently come through that relay. No node reads it, but 0.13.0 needs the field.
    #[serde(default)]
    is_ipv6_unused: bool,
    /// Whether Docker has listed the container's ports. `None` outside a container.
    knows_ports: Option<bool>,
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
    pub(super) async fn read(monitor: &Monitor) -> Self {
        let settings = &monitor.settings;
        let listeners = [settings.addresses_of("http"), settings.addresses_of("https")].concat();
        let ports: Vec<u16> = settings.listeners.iter().map(|(_, address)| address.port()).collect();

        let read = monitor.read_publication().await;
        let publication = read.as_ref().ok().and_then(Option::as_ref);
        Self {
            api: settings.addresses_of("api").pop(),
            api_tls: settings.api_tls,
            needs_token: settings.needs_token,
            trusts_proxies: settings.trusts_proxies(),
            listeners: listeners.iter().map(SocketAddr::port).collect(),
            swarm: Swarm::of(&read, &ports),
            proxied_ipv6_ports: publication.map(|it| relayed_ports(it, false)).unwrap_or_default(),
            is_ipv6_unused: !monitor.control.has_relayed_visitor(),
            knows_ports: roo_docker::is_in_container().then_some(publication.is_some()),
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

        let (kind, severity, message, fix) = if is_locked && (ingress || host) && !self.api_tls {
            let message = format!("{node} publishes its API port without TLS, so tokens travel unencrypted");
            ("tls", Severity::Warning, message, "set --api-tls, or remove the port from the service's `ports`")
        } else if (ingress || host) && !is_locked {
            let message =
                format!("{node} publishes its API port: its machine's private networks can {access} without a token");
            ("published", Severity::error_if(!self.needs_token), message, API_FIX)
        } else {
            return None;
        };
        Some(Finding::new(Check::Api, severity, message, fix).about(node.id).acceptable(Some(kind)))
    }

    fn proxied_listener(&self) -> Option<&u16> {
        self.listeners.iter().find(|port| self.proxied_ipv6_ports.contains(port))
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
            Finding::new(Check::Ingress, Severity::Warning, message, MESH_FIX).acceptable(Some(MESH))
        })
    }
}

impl Swarm {
    /// `ports` are those of the node's listeners.
    fn of(read: &Result<Option<Publication>, KinError>, ports: &[u16]) -> Self {
        match read {
            Ok(Some(publication)) if !publication.is_complete() => {
                Self::Unknown { reason: "Docker has not listed the ports in the routing mesh yet".to_owned() }
            }
            Ok(Some(publication)) if publication.is_task() => {
                let ingress = relayed_ports(publication, true);
                let is_in_host_mode = |port: &u16| publication.includes(*port, "tcp") && !ingress.contains(port);
                let host = ports.iter().copied().filter(is_in_host_mode).collect();
                Self::Published { ingress, host }
            }
            Err(KinError::Engine(reason)) => Self::Unknown { reason: reason.clone() },
            _ => Self::NoService,
        }
    }
}

/// The TCP ports behind the routing mesh, or else behind another relay.
fn relayed_ports(publication: &Publication, is_mesh: bool) -> Vec<u16> {
    let relays = publication.relays().iter().filter(|relay| relay.is_mesh() == is_mesh);
    relays.flat_map(roo_docker::Relay::tcp_ports).collect()
}

pub(super) fn check(reports: &[(Node, Report)], is_locked: bool, results: &mut Results) {
    for (node, Report { exposure, .. }) in reports {
        for finding in exposure.api_finding(node, is_locked).into_iter().chain(exposure.ingress_finding()) {
            // All tasks of a service report its published ports.
            if !results.findings.contains(&finding) {
                results.findings.push(finding);
            }
        }
    }
    if !is_locked {
        let summary = "the API of this node is unlocked, so private addresses need no token; `roo api lock` locks it";
        results.notes.push((Check::Api, "ok", summary.to_owned()));
    }
    note_ingress(reports, results);
}

/// The summary of the check `ingress`, for when it has no finding.
fn note_ingress(reports: &[(Node, Report)], results: &mut Results) {
    let all = || reports.iter().map(|(_, report)| &report.exposure);
    let is_checked = |it: &Exposure| match it.swarm {
        Swarm::NoService => it.knows_ports == Some(true),
        Swarm::Unknown { .. } => false,
        Swarm::Published { .. } => true,
    };

    if all().any(|it| it.proxied_listener().is_some()) {
        let summary = "Docker may hide the addresses of some clients, but no such client has come in the last hour";
        results.notes.push((Check::Ingress, "ok", summary.to_owned()));
    } else if !all().any(is_checked) {
        let reason =
            all().find_map(|it| if let Swarm::Unknown { reason } = &it.swarm { Some(reason.as_str()) } else { None });
        results.skip(Check::Ingress, reason.unwrap_or("Roo knows of no ports that Docker publishes for it"));
    }
}
