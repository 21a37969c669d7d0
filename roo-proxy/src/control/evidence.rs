//! What requests and connections have shown about routes and addresses, and how old that is.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use roo_route::RuleKey;
use tokio::sync::oneshot;
use tokio::time::Instant;

use super::Control;
use super::explain::renewed;
use super::selected_rules::SelectedRules;
use crate::router::{Entry, RouteTable};
use crate::upstream::address::Address;
use crate::upstream::evidence::{Millis, Report, RequestFailure, Share, Summary};
use crate::upstream::group::Member;
use crate::upstream::health::Readiness;
use crate::worker::probes::ProbeRequest;

impl Control {
    /// From now on, the proxy requests `/` from the upstream of a route whose request has failed or was left by its client.
    #[doc(hidden)]
    pub fn enable_route_checks(&self) {
        self.0.probes.checks_routes.store(true, Relaxed);
    }

    /// Checks a rule once more. If that check passes, it counts as a recovery.
    #[doc(hidden)]
    pub fn check_for_recovery(&self, rule: &RuleKey, has_root_worked: bool) {
        if let Some(entry) = self.0.routes.load().entry(rule) {
            entry.upstreams.evidence.await_recovery(has_root_worked);
            self.0.probes.check(entry);
        }
    }

    /// Requests `/` from an instance of a rule now. The result does not change the route's status. `None` if the rule
    /// cannot be checked, for example because its service sleeps.
    #[doc(hidden)]
    pub async fn check_root(&self, rule: &RuleKey) -> Option<Result<(), RequestFailure>> {
        let entry = self.0.routes.load().entry(rule).filter(|entry| entry.may_probe()).cloned()?;
        let (reply, result) = oneshot::channel();
        self.0.probes.send(ProbeRequest::CheckOnce(entry, reply));
        result.await.ok()?
    }

    /// Whether `/` of a rule has worked on this node, also before the rule was edited.
    #[doc(hidden)]
    pub fn has_root_ever_worked(&self, rule: &RuleKey) -> bool {
        self.0.routes.load().entry(rule).is_some_and(|entry| entry.upstreams.evidence.has_root_ever_worked())
    }

    /// Call it before `routes` replaces the served table.
    pub(super) fn inherit_evidence(&self, routes: &RouteTable) {
        let served = self.0.routes.load();
        for entry in routes.changed_entries(served.version()) {
            if let Some(earlier) = entry.key.as_ref().and_then(|key| served.entry(key)) {
                entry.upstreams.evidence.inherit(&earlier.upstreams.evidence);
            }
        }
    }

    /// The rules with recent failures, or whose last check has failed.
    #[doc(hidden)]
    pub fn routes_with_failures(&self) -> Vec<Arc<str>> {
        let routes = Arc::clone(&self.0.routes.load());
        let now = Instant::now();
        let has_failures =
            |entry: &&Arc<Entry>| entry.upstreams.evidence.has_recent_failures(entry.upstreams.clock(now));
        routes.entries().filter(has_failures).map(|entry| entry.origin.clone()).collect()
    }

    /// The recent requests and the checks of a rule.
    #[doc(hidden)]
    pub fn route_report(&self, rule: &RuleKey) -> Option<Report> {
        let routes = self.0.routes.load();
        let upstreams = &routes.entry(rule)?.upstreams;
        Some(upstreams.evidence.report(upstreams.clock(Instant::now())))
    }

    /// See [`Evidence::learn`](crate::upstream::evidence::Evidence::learn).
    #[doc(hidden)]
    pub fn learn_route_reports(&self, rule: &RuleKey, reports: &[Report], share: &Share) {
        if let Some(entry) = self.0.routes.load().entry(rule) {
            entry.upstreams.evidence.learn(reports, share, entry.upstreams.clock(Instant::now()));
        }
    }

    /// The newest outcomes of each rule that has had a request since its last edit.
    #[doc(hidden)]
    pub fn route_evidence(&self, rules: &SelectedRules) -> Vec<(Arc<str>, Summary)> {
        let now = Instant::now();
        rules.entries().filter_map(|entry| Some((entry.origin.clone(), self.evidence_of(entry, now)?))).collect()
    }

    /// The rules whose unhealthy instances all wait for a request to try them again, with the age of the last failure.
    #[doc(hidden)]
    pub fn expired_ejections(&self, rules: &SelectedRules) -> Vec<(Arc<str>, Millis)> {
        let now = Instant::now();
        rules.entries().filter_map(|entry| Some((entry.origin.clone(), expired_ejection_age(entry, now)?))).collect()
    }

    /// The addresses that accept no connection or fail a health check. Each leaves the set without a request.
    pub fn unhealthy_addresses(&self) -> BTreeSet<SocketAddr> {
        let routes = Arc::clone(&self.0.routes.load());
        let dispatched = self.0.dispatch.entries();
        let routed = routes.entries_and_standbys().map(|entry| (entry, entry.may_connect()));
        let now = Instant::now();

        let mut addresses = BTreeSet::new();
        for (entry, is_probed) in routed.chain(dispatched.iter().map(|entry| (entry, false))) {
            for member in entry.upstreams.group().iter().flat_map(|group| &group.members) {
                if let Address::Ip(address) = member.instance.address
                    && is_address_unhealthy(member, is_probed, now)
                {
                    addresses.insert(address);
                }
            }
        }
        addresses
    }

    fn evidence_of(&self, entry: &Entry, now: Instant) -> Option<Summary> {
        let upstreams = &entry.upstreams;
        let summary = upstreams.evidence.summary(upstreams.clock(now))?;
        if summary.failures.is_none() || upstreams.group().is_none() {
            return Some(summary);
        }

        // Without visitors, nothing else would notice that the failing instances were replaced.
        renewed(&self.0, entry);
        upstreams.evidence.summary(upstreams.clock(now))
    }
}

fn expired_ejection_age(entry: &Entry, now: Instant) -> Option<Millis> {
    let group = entry.upstreams.group();
    let mut ages = Vec::new();
    for member in group.as_deref()?.members.iter().filter(|member| member.is_wanted()) {
        if member.is_unhealthy() || member.instance.readiness.fails_probe() || has_current_ejection(member, now) {
            return None;
        }
        if member.instance.is_out() {
            ages.push(member.instance.failure_age(now));
        }
    }
    ages.into_iter().min()
}

fn is_address_unhealthy(member: &Member, is_probed: bool, now: Instant) -> bool {
    if !member.is_wanted() {
        return false;
    }
    let instance = &member.instance;
    let is_current = instance.is_unreachable(now) && (is_probed || has_current_ejection(member, now));
    let is_unreachable = is_current && instance.connect_error.lock().as_ref().is_some_and(|it| it.is_of_address());
    is_unreachable || member.readiness == Readiness::Unhealthy
}

fn has_current_ejection(member: &Member, now: Instant) -> bool {
    member.instance.is_out() && member.instance.out(now).is_some_and(|out| !out.left.is_zero())
}
