//! The routes that admit strangers because Docker hides their addresses, and the words for that.

use std::net::SocketAddr;
use std::sync::Arc;

use parking_lot::Mutex;
use roo_docker::Publication;
use roo_proxy::{IpNet, RuleKey, Scheme};

use super::State;
use crate::input::address::network_text;

/// The relays in front of this node. The monitor sets them, and all clones share them.
pub(crate) type Relays = Arc<Mutex<Vec<Relay>>>;

/// One of Docker's relays, with the listeners behind it.
#[derive(Clone)]
pub(crate) struct Relay {
    pub(crate) docker: roo_docker::Relay,
    is_task: bool,
    /// Their names, such as `https` or `api`.
    listeners: Vec<&'static str>,
}

impl Relay {
    pub(crate) fn all_of(publication: &Publication, listeners: &[(&'static str, SocketAddr)]) -> Vec<Self> {
        let all = publication.relays().iter().map(|docker| {
            let reached = listeners.iter().filter(|(name, address)| {
                let protocol = if *name == "http3" { "udp" } else { "tcp" };
                !address.ip().is_loopback() && docker.includes(address.port(), protocol)
            });
            let listeners = reached.map(|(name, _)| *name).collect();
            Self { docker: docker.clone(), is_task: publication.is_task(), listeners }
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

    /// A clause that says which clients get which address.
    pub(crate) fn effect(&self) -> String {
        let source = network_text(self.source());
        if self.docker.is_mesh() {
            format!("the ingress routing mesh gives every client an address in {source}")
        } else {
            format!("Docker gives every IPv6 client the address {source}")
        }
    }

    /// The fix for a list that covers the relay.
    pub(crate) fn list_fix(&self) -> String {
        let source = network_text(self.source());
        if self.docker.is_mesh() {
            return format!(
                "list only networks outside {source}, or {MESH_FIX}. If strangers cannot reach the ports, confirm that by also \
                 listing the mesh's single address, which `roo tail` shows"
            );
        }
        format!(
            "list only networks that do not contain {source}, or {}. If strangers cannot reach the machine over IPv6, confirm \
             that by also listing {source} itself",
            ipv6_fix(self.is_task)
        )
    }
}

pub(crate) const MESH_FIX: &str = "publish the ports with `mode: host`, as Roo's stack file does";

/// How to make Docker pass on the addresses of IPv6 clients.
pub(crate) fn ipv6_fix(is_task: bool) -> &'static str {
    if is_task {
        "recreate the network docker_gwbridge with --ipv6, as \"IPv6\" in docs/tutorials/docker-swarm.md shows"
    } else {
        "publish the ports on 0.0.0.0 only, or with Docker 27 or later set `enable_ipv6: true` on Roo's network"
    }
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
        let warnings = relays.iter().filter_map(|relay| {
            let (_, list) = self.rules_open_to(relay, Some(rule)).pop()?;
            Some(format!("strangers pass {list} on route {rule}, because {}: {}", relay.effect(), relay.list_fix()))
        });
        warnings.collect()
    }
}
