//! The health of routes, as this proxy sees it.

use std::collections::HashMap;
use std::sync::Arc;

use roo_route::{DestinationHost, RuleKey, ShellWord};
use tokio::time::Instant;

use super::Control;
use super::explain::renewed;
use super::inspect::{UpstreamView, upstream};
use super::selected_rules::SelectedRules;
use crate::router::Entry;
use crate::upstream::Upstream;
use crate::upstream::group::{Group, Member};
use crate::upstream::instance::Instance;
use crate::worker::admission::rules::ClientRule;

/// The instances of one route.
#[derive(Clone, Debug)]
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
        Some(self.health_of(&entry))
    }

    /// The instances of a rule's standby, each with whether it has responded or passed a health check.
    pub fn standby_instances(&self, rule: &RuleKey) -> Vec<(UpstreamView, bool)> {
        let standby = self.0.routes.load().entry(rule).and_then(|entry| entry.standby.clone());
        let Some(standby) = standby else { return Vec::new() };

        let instances = self.health_of(&standby).instances;
        let addresses: Vec<String> = contacted(&standby).iter().map(|instance| instance.address.to_string()).collect();
        let with_contact = |instance: UpstreamView| {
            let is_contacted = addresses.contains(&instance.address);
            (instance, is_contacted)
        };
        instances.into_iter().map(with_contact).collect()
    }

    fn health_of(&self, entry: &Entry) -> RouteHealth {
        let upstreams = &entry.upstreams;
        let group = renewed(&self.0, entry);
        let now = Instant::now();

        let is_in_catalog = !group.has_names() && upstreams.list.iter().all(|upstream| upstream.service().is_some());
        let has_evidence = upstreams.requests() > 0
            || upstreams.tracks_health()
            || is_in_catalog
            || group.members.iter().any(|member| member.instance.readiness.fails_probe());
        RouteHealth {
            instances: group.members.iter().map(|member| upstream(entry, member, &HashMap::new(), now)).collect(),
            is_known: (has_evidence || group.members.is_empty()) && !is_pending(&group),
            is_scaled: self.is_scaled(entry),
        }
    }

    /// The rules with an unhealthy instance or without any, each with whether it has no healthy one. Leaves out those that
    /// are scaled on demand, and resolves no names of routes that had no request.
    pub fn unhealthy_routes(&self, rules: &SelectedRules) -> Vec<(Arc<str>, bool)> {
        let unhealthy = |entry: &Arc<Entry>| Some((entry.origin.clone(), self.failure_of(entry)?));
        let forwards =
            |entry: &&Arc<Entry>| !entry.upstreams.list.is_empty() && entry.route.settings().closed.is_none();
        rules.entries().filter(forwards).filter_map(unhealthy).collect()
    }

    /// `None` if all instances of the entry are healthy, or are scaled on demand; otherwise whether none is healthy.
    pub(super) fn failure_of(&self, entry: &Entry) -> Option<bool> {
        let has_no_endpoint = |upstream: &Arc<Upstream>| match &upstream.destination.host {
            DestinationHost::Service(name) => self.0.services.load().endpoints(name).is_empty(),
            _ => false,
        };
        let is_down = match entry.upstreams.group().clone() {
            None => entry.upstreams.list.iter().all(has_no_endpoint).then_some(true)?,
            // Renewing the group would keep the DNS refreshes of an idle route running.
            Some(group) if group.has_names() && failure(entry, &group).is_none() => return None,
            Some(_) => failure(entry, &renewed(&self.0, entry))?,
        };
        (!self.is_scaled(entry)).then_some(is_down)
    }

    /// The rules with an instance that has responded to a request, passed a health check, or accepts connections again.
    pub fn contacted_routes(&self, rules: &SelectedRules) -> Vec<Arc<str>> {
        rules.entries().filter(|entry| !contacted(entry).is_empty()).map(|entry| entry.origin.clone()).collect()
    }

    /// The addresses of a rule's instances that have responded to a request or passed a health check.
    pub fn contacted_instances(&self, rule: &RuleKey) -> Vec<String> {
        let routes = Arc::clone(&self.0.routes.load());
        let instances = routes.entry(rule).map(|entry| contacted(entry)).unwrap_or_default();
        instances.iter().map(|instance| instance.address.to_string()).collect()
    }

    /// The rules that lack an address list, the country database or their files, each with the cause and the fix.
    pub fn unavailable_routes(&self, rules: &SelectedRules) -> Vec<(Arc<str>, String, String)> {
        let missing_files = |entry: &Entry| {
            let files = entry.route.files().filter(|files| !self.has_files(files))?;
            Some(match files.site() {
                Some(name) => {
                    (format!("the site {name} is not published"), format!("`roo site publish {} DIR`", ShellWord(name)))
                }
                None => (format!("{files} is not below --file-roots"), "add the directory to --file-roots".to_owned()),
            })
        };
        let unavailable = |entry: &Arc<Entry>| {
            let client_rules = ClientRule::all_of(&entry.route);
            let missing = client_rules.iter().find_map(|rule| rule.missing_data(&self.0.admission));
            let (cause, fix) = missing.or_else(|| missing_files(entry))?;
            Some((entry.origin.clone(), cause, fix))
        };
        rules.entries().filter_map(unavailable).collect()
    }

    pub(super) fn is_scaled(&self, entry: &Entry) -> bool {
        entry.upstreams.list.iter().filter_map(|upstream| upstream.service()).any(|name| self.0.scaled.contains(name))
    }
}

fn contacted(entry: &Entry) -> Vec<Arc<Instance>> {
    let group = entry.upstreams.group();
    let instances = group.iter().flat_map(|group| &group.members).map(|member| &member.instance);
    instances.filter(|instance| instance.is_contacted() || instance.readiness.has_recovered()).cloned().collect()
}

/// Whether it has no instance yet, but waits for a DNS answer or a replacement task.
fn is_pending(group: &Group) -> bool {
    group.members.is_empty() && (group.awaits || !group.unanswered().is_empty())
}

/// Whether the first lookups of `to` or of the standby have ended without an answer, on a route with a standby. On other
/// routes the failed requests report that, but here the other side serves them.
pub(super) fn has_failed_lookups(entry: &Entry, group: &Group) -> bool {
    if entry.standby.is_none() && !entry.is_standby() || group.awaits {
        return false;
    }
    let names = group.unanswered();
    !names.is_empty() && names.iter().all(|name| !name.is_awaited() && name.addresses().is_none())
}

/// `None` if all instances are healthy; otherwise whether none is.
fn failure(entry: &Entry, group: &Group) -> Option<bool> {
    let fails =
        |member: &&Member| member.takes() && (member.instance.is_out() || member.instance.readiness.fails_probe());
    let failing = group.members.iter().filter(fails).count();
    let is_starting =
        group.members.iter().any(|it| it.is_wanted() && it.instance.is_starting_replacement(Instant::now()));
    let is_waiting = is_pending(group) && !has_failed_lookups(entry, group);
    let is_down = group.taking() <= failing && !is_waiting && !is_starting;
    (is_down || failing > 0 || group.members.iter().any(Member::is_unhealthy)).then_some(is_down)
}
