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
use crate::upstream::group::Group;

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

    /// The rules that have destinations and no healthy instance, except those that are scaled on demand. Resolves no
    /// names of routes that had no request.
    pub fn routes_down(&self) -> Vec<Arc<str>> {
        let (routes, services) = (Arc::clone(&self.0.routes.load()), Arc::clone(&self.0.services.load()));
        let has_no_endpoint = |upstream: &Arc<Upstream>| match &upstream.destination.host {
            DestinationHost::Service(name) => services.endpoints(name).is_empty(),
            _ => false,
        };
        let is_route_down = |entry: &Entry| match entry.upstreams.group().clone() {
            None => entry.upstreams.list.iter().all(has_no_endpoint),
            // Renewing the group would keep the DNS refreshes of an idle route running.
            Some(group) if group.has_names() && !is_down(&group) => false,
            Some(_) => is_down(&renewed(&self.0, entry)),
        };
        let forwards = |entry: &Entry| !entry.upstreams.list.is_empty() && entry.route.settings().closed.is_none();
        let down = routes.entries().filter(|entry| forwards(entry) && is_route_down(entry) && !self.is_scaled(entry));
        down.map(|entry| entry.origin.clone()).collect()
    }

    fn is_scaled(&self, entry: &Entry) -> bool {
        entry.upstreams.list.iter().filter_map(|upstream| upstream.service()).any(|name| self.0.scaled.contains(name))
    }
}

/// Whether it has no instance yet, but waits for a DNS answer or a replacement task.
fn is_pending(group: &Group) -> bool {
    group.members.is_empty() && (group.awaits || !group.unanswered().is_empty())
}

fn is_down(group: &Group) -> bool {
    group.taking() <= group.out() && !is_pending(group)
}
