//! The health of routes, as this proxy sees it.

use std::collections::HashMap;
use std::sync::Arc;

use tokio::time::Instant;

use super::Control;
use super::explain::renewed;
use super::inspect::{UpstreamView, upstream};
use crate::route::destination::DestinationHost;
use crate::route::key::RuleKey;
use crate::router::Entry;
use crate::upstream::Upstream;
use crate::upstream::group::{Group, Member};

/// The instances of one route.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct RouteHealth {
    /// Their `idle` connections are not counted.
    pub instances: Vec<UpstreamView>,
    /// Whether the states rest on requests, health checks or the service catalog. Otherwise instances are assumed to be up.
    pub is_known: bool,
    /// Whether it leads to a service that is scaled on demand.
    pub is_scaled: bool,
}

impl Control {
    /// The health of a rule; `None` if there is no such rule. Does not wait for names to resolve.
    pub fn route_health(&self, rule: &RuleKey) -> Option<RouteHealth> {
        let entry = Arc::clone(self.0.routes.load().entry(rule)?);
        let (upstreams, group, now) = (&entry.upstreams, renewed(&self.0, &entry), Instant::now());
        let is_in_catalog = !group.has_names() && upstreams.list.iter().all(|upstream| upstream.service().is_some());
        let has_evidence = upstreams.turn() > 0 || upstreams.tracks_health() || is_in_catalog;
        Some(RouteHealth {
            instances: group.members.iter().map(|member| upstream(&entry, member, &HashMap::new(), now)).collect(),
            is_known: (has_evidence || group.members.is_empty()) && !is_pending(&group),
            is_scaled: self.is_scaled(&entry),
        })
    }

    /// The rules with an unhealthy instance or without any, each with whether it has no healthy one. Leaves out those that
    /// are scaled on demand, and resolves no names of routes that had no request.
    pub fn unhealthy_routes(&self) -> Vec<(Arc<str>, bool)> {
        let (routes, services) = (Arc::clone(&self.0.routes.load()), Arc::clone(&self.0.services.load()));
        let has_no_endpoint = |upstream: &Arc<Upstream>| match &upstream.destination.host {
            DestinationHost::Service(name) => services.endpoints(name).is_empty(),
            _ => false,
        };
        let unhealthy = |entry: &Arc<Entry>| {
            let is_down = match entry.upstreams.group().clone() {
                None => entry.upstreams.list.iter().all(has_no_endpoint).then_some(true)?,
                // Renewing the group would keep the DNS refreshes of an idle route running.
                Some(group) if group.has_names() && failure(&group).is_none() => return None,
                Some(_) => failure(&renewed(&self.0, entry))?,
            };
            (!self.is_scaled(entry)).then(|| (entry.origin.clone(), is_down))
        };
        let forwards =
            |entry: &&Arc<Entry>| !entry.upstreams.list.is_empty() && entry.route.settings().closed.is_none();
        routes.entries().filter(forwards).filter_map(unhealthy).collect()
    }

    fn is_scaled(&self, entry: &Entry) -> bool {
        entry.upstreams.list.iter().filter_map(|upstream| upstream.service()).any(|name| self.0.scaled.contains(name))
    }
}

/// Whether it has no instance yet, but waits for a DNS answer or a replacement task.
fn is_pending(group: &Group) -> bool {
    group.members.is_empty() && (group.awaits || !group.unanswered().is_empty())
}

/// `None` if all instances are healthy; otherwise whether none is.
fn failure(group: &Group) -> Option<bool> {
    let is_down = group.taking() <= group.out() && !is_pending(group);
    (is_down || group.out() > 0 || group.members.iter().any(Member::is_unhealthy)).then_some(is_down)
}
