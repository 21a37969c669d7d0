//! The routes that admit strangers because Docker hides their addresses, and the words for that.

use std::net::SocketAddr;
use std::sync::Arc;

use parking_lot::Mutex;
use roo_docker::{Publication, RelayKind};
use roo_kv::Store;
use roo_proxy::{IpNet, RuleKey, Scheme};

use super::State;
use crate::input::address::network_text;
use crate::model::check::{Check, accept_command};

/// The relays in front of this node. The monitor sets them, and all clones share them.
pub(crate) type Relays = Arc<Mutex<Vec<Relay>>>;

/// One of Docker's relays, with the listeners behind it.
#[derive(Clone)]
pub(crate) struct Relay {
    pub(crate) docker: roo_docker::Relay,
    is_task: bool,
    /// Their names, such as `https` or `api`.
    listeners: Vec<&'static str>,
    store: Store,
}

impl Relay {
    pub(crate) fn all_of(
        publication: &Publication,
        listeners: &[(&'static str, SocketAddr)],
        store: &Store,
    ) -> Vec<Self> {
        let all = publication.relays().iter().map(|docker| {
            let reached = listeners.iter().filter(|(name, address)| {
                let protocol = if *name == "http3" { "udp" } else { "tcp" };
                !address.ip().is_loopback() && docker.includes(address.port(), protocol)
            });
            let listeners = reached.map(|(name, _)| *name).collect();
            Self { docker: docker.clone(), is_task: publication.is_task(), listeners, store: store.clone() }
        });
        all.collect()
    }

    pub(crate) fn source(&self) -> IpNet {
        self.docker.source()
    }

    pub(crate) fn reaches(&self, listener: &str) -> bool {
        self.listeners.contains(&listener)
    }

    fn reaches_rule(&self, rule: &RuleKey) -> bool {
        let protocol = rule.transport.map_or("tcp", |transport| transport.as_str());
        let by_own_port = rule.origin.port.is_some_and(|port| self.docker.includes(port, protocol));
        let by_listener = match rule.origin.scheme {
            Scheme::Http => self.reaches("http"),
            Scheme::Https => self.reaches("https") || self.reaches("http3"),
        };
        by_own_port || rule.transport.is_none() && by_listener
    }

    /// The relay's name in the IDs and the subjects of findings.
    pub(crate) fn name(&self) -> &'static str {
        match self.docker.kind() {
            RelayKind::Mesh => MESH,
            RelayKind::Rootless => ROOTLESS,
            RelayKind::Desktop => DESKTOP,
            _ => IPV6,
        }
    }

    /// One ID covers all lists and the warning about visitors.
    fn finding_id(&self) -> String {
        Check::Ingress.finding_id(Some(self.name()), Some(&self.store.status().node_id.to_string()))
    }

    /// What Roo cannot see from its container, as the start of a sentence. Empty if the relay certainly hides clients.
    pub(crate) fn condition(&self) -> &'static str {
        match self.docker.kind() {
            RelayKind::Mesh | RelayKind::Desktop => "",
            RelayKind::Rootless => "if Docker uses its default port forwarding, ",
            _ => "if the machine has IPv6, ",
        }
    }

    /// A clause that says which clients get which address.
    pub(crate) fn effect(&self) -> String {
        let source = network_text(self.source());
        match self.docker.kind() {
            RelayKind::Mesh => format!("the ingress routing mesh gives every client an address in {source}"),
            RelayKind::Rootless => format!("rootless Docker gives every client the address {source}"),
            RelayKind::Desktop => format!("Docker Desktop can give every client the address {source}"),
            _ => format!("Docker gives every IPv6 client the address {source}"),
        }
    }

    /// The fix for a list that covers the relay.
    pub(crate) fn list_fix(&self) -> String {
        let source = network_text(self.source());
        let narrow = if self.docker.is_mesh() { "outside" } else { "that do not contain" };
        format!("{}. Otherwise list only networks {narrow} {source}, or {}", self.test(), self.docker_fix())
    }

    /// The fix for hidden visitors.
    pub(crate) fn visitor_fix(&self) -> String {
        format!("{}. Otherwise {}", self.test(), self.docker_fix())
    }

    /// How to find out whether the relay does harm, and what to do if it does none.
    fn test(&self) -> String {
        let test = match self.docker.kind() {
            RelayKind::Mesh | RelayKind::Desktop => "if strangers cannot reach the published ports",
            RelayKind::Rootless => {
                "open a site from another machine while `roo tail` runs. If that shows the other machine's address"
            }
            _ => "run `ip -6 address show scope global` on the machine. If that prints nothing",
        };
        format!("{test}, run `{}`", accept_command(&self.finding_id()))
    }

    /// How to make Docker pass on the addresses of clients.
    fn docker_fix(&self) -> &'static str {
        match self.docker.kind() {
            RelayKind::Mesh => MESH_FIX,
            RelayKind::Rootless => {
                "change Docker's port forwarding, as \"Rootless Docker and Podman\" in docs/how-to/containers.md shows"
            }
            RelayKind::Desktop => "run Roo on Docker Engine for Linux, or behind a proxy that passes the address on",
            _ if self.is_task => {
                "recreate the network docker_gwbridge with --ipv6, as \"IPv6\" in docs/tutorials/docker-swarm.md shows"
            }
            _ => {
                "publish the ports on 0.0.0.0 only, or with Docker 27 or later set `enable_ipv6: true` on Roo's network"
            }
        }
    }
}

pub(crate) const MESH_FIX: &str = "publish the ports with `mode: host`, as Roo's stack file does";

/// The names of the relays.
pub(crate) const IPV6: &str = "ipv6";
pub(crate) const MESH: &str = "mesh";
const ROOTLESS: &str = "rootless";
const DESKTOP: &str = "desktop";

/// Whether an ID is that of a relay on one machine, which the warning about visitors shares with the errors about lists.
pub(crate) fn is_id_of_machine(id: &str) -> bool {
    [IPV6, ROOTLESS, DESKTOP].iter().any(|name| id.starts_with(&Check::Ingress.finding_id(Some(name), Some(""))))
}

impl State {
    /// The rules that admit all clients of `relay`, each with the name of the list that does.
    pub(crate) fn rules_open_to(&self, relay: &Relay, only: Option<&RuleKey>) -> Vec<(RuleKey, String)> {
        let Some(control) = &self.control else { return Vec::new() };
        let mut rules = control.rules_admitting(&self.table, only, relay.source());
        rules.retain(|(rule, _)| relay.reaches_rule(rule));
        rules.sort();
        rules
    }

    /// The same as warnings for the writer of `rule`.
    pub(super) fn relay_warnings(&self, rule: &RuleKey) -> Vec<String> {
        let relays = self.relays.lock().clone();
        let warnings = relays.iter().filter(|relay| !self.has_acceptance(&relay.finding_id())).filter_map(|relay| {
            let (_, list) = self.rules_open_to(relay, Some(rule)).pop()?;
            let condition = relay.condition();
            let effect = relay.effect();
            Some(format!("{condition}strangers pass {list} on route {rule}, because {effect}: {}", relay.list_fix()))
        });
        warnings.collect()
    }
}
