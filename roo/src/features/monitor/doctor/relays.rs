//! Findings about Docker's relays: errors for the strangers that they let in, at an unlocked API or through a list that covers a
//! relay, and a warning once a visitor has come through one.
//!
//! Scripts on the Docker host arrive from a relay's address too, so Roo refuses nobody for it.

use std::sync::Arc;
use std::time::Duration;

use crate::features::monitor::accepted::Acceptances;
use crate::features::monitor::calls::Node;
use crate::features::monitor::finding::{Finding, Severity};
use crate::features::monitor::{Monitor, Selection};
use crate::features::routes::relays::{IPV6, Relay};
use crate::model::check::Check;

const ROUTES_NAMED_MAX: usize = 5;
const LOG_INTERVAL: Duration = Duration::from_secs(60);
const READY_POLL_INTERVAL: Duration = Duration::from_millis(500);

pub(super) const API_FIX: &str =
    "run `roo api lock`, or remove the port from the service's `ports` and use `docker exec`";

/// Logs each error once: at the start, or soon after it has appeared.
pub(super) async fn log_errors(monitor: Arc<Monitor>) {
    // Until then, the node may lack the API's lock and the routes.
    while !monitor.store.status().is_ready() || monitor.routes.follow().borrow().is_none() {
        tokio::time::sleep(READY_POLL_INTERVAL).await;
    }

    let mut logged = Vec::new();
    loop {
        let accepted = Acceptances::read(&monitor.store).await;
        let mut errors = monitor.relay_errors(&Selection::All);
        errors.retain(|error| !accepted.covers(error));
        for error in errors.iter().filter(|error| !logged.contains(*error)) {
            tracing::error!("{}; {}", error.message, error.fix);
        }
        logged = errors;
        tokio::time::sleep(LOG_INTERVAL).await;
    }
}

/// What a caller without a token may do while the API is not locked.
pub(super) fn open_access(needs_token: bool) -> &'static str {
    if needs_token { "read all keys and routes" } else { "change routes and administer the cluster" }
}

/// The subject is `NODE/RELAY/WHAT`. The IPv6 relay has `NODE/WHAT`, as the open alarms of 0.10.0 have.
fn ingress_finding(node: &Node, relay: &Relay, what: &str, finding: Finding) -> Finding {
    with_id(match relay.name() {
        IPV6 => finding.about(format!("{}/{what}", node.id)),
        name => finding.about(format!("{}/{name}/{what}", node.id)),
    })
}

/// Derives the ID of an [`ingress_finding`] from its subject.
pub(in crate::features::monitor) fn with_id(finding: Finding) -> Finding {
    let parts: Vec<&str> = finding.subject.iter().flat_map(|subject| subject.split('/')).collect();
    let id = match parts[..] {
        [node, _] => Check::Ingress.finding_id(Some(IPV6), Some(node)),
        [node, relay, _] => Check::Ingress.finding_id(Some(relay), Some(node)),
        _ => return finding,
    };
    finding.acceptable_as(id)
}

impl Monitor {
    /// The warning about a recent request from a relay. The routing mesh has its own warning, which needs no request.
    pub(super) fn relayed_visitor(&self) -> Option<Finding> {
        let relays = self.routes.relays().lock().clone();
        let reaches_sites =
            |relay: &&Relay| !relay.docker.is_mesh() && (relay.reaches("http") || relay.reaches("https"));
        let relay = relays.iter().find(reaches_sites).filter(|_| self.control.has_relayed_visitor())?;

        let node = Node::own(&self.store.status());
        let message = format!(
            "on {node}, {}{}, so access logs, rate limits and IP allowlists cannot tell those clients apart; a request has \
             come that way in the last hour, perhaps only from the Docker host itself",
            relay.condition(),
            relay.effect()
        );
        let finding = Finding::new(Check::Ingress, Severity::Warning, message, relay.visitor_fix());
        Some(ingress_finding(&node, relay, "visitors", finding))
    }

    pub(in crate::features::monitor) fn relay_errors(&self, selection: &Selection) -> Vec<Finding> {
        let relays = self.routes.relays().lock().clone();
        let mut errors = Vec::new();
        for relay in &relays {
            let node = Node::own(&self.store.status());
            if *selection == Selection::All {
                errors.extend(self.open_api(&node, relay));
                errors.extend(self.trusted_relay(&node, relay));
            }
            errors.extend(self.open_routes(&node, relay, selection));
        }
        errors
    }

    fn open_api(&self, node: &Node, relay: &Relay) -> Option<Finding> {
        let is_private = crate::input::address::is_private(relay.source().addr());
        if !relay.reaches("api") || !is_private || self.api_lock.is_locked() {
            return None;
        }

        let message = format!(
            "{node} publishes its API port, and {}{}, which is private: strangers can {} without a token",
            relay.condition(),
            relay.effect(),
            open_access(self.settings.needs_token)
        );
        Some(Finding::new(Check::Api, Severity::Error, message, API_FIX).about(node.id))
    }

    fn trusted_relay(&self, node: &Node, relay: &Relay) -> Option<Finding> {
        let flags = [
            self.control.trusted_proxies_cover(relay.source()).then_some("--trusted-proxies"),
            self.control.proxy_protocol_covers(relay.source()).then_some("--proxy-protocol-from"),
        ];
        let flags: Vec<&str> = flags.into_iter().flatten().collect();
        let api_ports: Vec<u16> = self.settings.addresses_of("api").iter().map(|address| address.port()).collect();
        let reaches_sites = relay.reaches("http3") || relay.docker.tcp_ports().any(|port| !api_ports.contains(&port));
        if flags.is_empty() || !reaches_sites {
            return None;
        }

        let flags = flags.join(" and ");
        let condition = relay.condition();
        let effect = relay.effect();
        let message =
            format!("{condition}strangers pass {flags} on {node} and can claim any address, because {effect}");
        let finding = Finding::new(Check::Ingress, Severity::Error, message, relay.list_fix());
        Some(ingress_finding(node, relay, "proxies", finding))
    }

    /// One finding for all routes, since one policy may cover thousands.
    fn open_routes(&self, node: &Node, relay: &Relay, selection: &Selection) -> Option<Finding> {
        let mut rules = self.routes.state().rules_open_to(relay, None);
        rules.retain(|(rule, _)| selection.includes(&rule.to_string()));
        if rules.is_empty() {
            return None;
        }

        let mut named: Vec<String> =
            rules.iter().take(ROUTES_NAMED_MAX).map(|(rule, list)| format!("{list} on route {rule}")).collect();
        if rules.len() > ROUTES_NAMED_MAX {
            named.push(format!("and the lists of {} more", rules.len() - ROUTES_NAMED_MAX));
        }
        let condition = relay.condition();
        let effect = relay.effect();
        let message = format!("on {node}, {condition}{effect}, so strangers pass {}", named.join(", "));
        let finding = Finding::new(Check::Ingress, Severity::Error, message, relay.list_fix());
        Some(ingress_finding(node, relay, "routes", finding))
    }
}
