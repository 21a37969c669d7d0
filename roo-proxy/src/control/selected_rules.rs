//! Selects the rules that a report is about, so that its cost does not grow with the other rules.

use std::fmt;
use std::sync::Arc;

use roo_route::{DestinationHost, RuleKey};
use tokio::time::Instant;

use super::Control;
use crate::router::Entry;
use crate::services::ServiceTable;
use crate::upstream::Upstream;
use crate::upstream::candidate::CandidateFlag;
use crate::worker::admission::rules::ClientRule;

/// Some rules of the served table.
#[derive(Clone, Default)]
pub struct SelectedRules(Vec<Arc<Entry>>);

/// The rules that may have a problem, kept from one call of [`Control::problem_candidates`] to the next.
#[derive(Debug, Default)]
pub struct ProblemCandidates {
    rules: SelectedRules,
    /// At the last search of the whole table.
    versions: Option<Versions>,
}

/// No further rule can have a problem until one of these changes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Versions {
    routes: u64,
    services: u64,
    raised_flags: u64,
}

impl SelectedRules {
    /// How many rules it has.
    pub fn count(&self) -> usize {
        self.0.len()
    }

    /// Keeps the rules whose key `is_kept` accepts.
    pub fn retain(&mut self, is_kept: impl Fn(&str) -> bool) {
        self.0.retain(|entry| is_kept(&entry.origin));
    }

    pub(super) fn entries(&self) -> impl Iterator<Item = &Arc<Entry>> {
        self.0.iter()
    }
}

impl fmt::Debug for SelectedRules {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.entries().map(|entry| &entry.origin)).finish()
    }
}

impl Control {
    /// Selects every rule.
    pub fn all_rules(&self) -> SelectedRules {
        SelectedRules(self.0.routes.load_full().entries().cloned().collect())
    }

    /// Selects those of `keys` that are served.
    pub fn named_rules(&self, keys: impl IntoIterator<Item = RuleKey>) -> SelectedRules {
        let routes = self.0.routes.load_full();
        SelectedRules(keys.into_iter().filter_map(|key| routes.entry(&key).cloned()).collect())
    }

    /// Selects every rule that has a problem, and some that have none. It searches the whole table only after the routes or
    /// the services have changed, or a healthy rule has had a failure.
    pub fn problem_candidates(&self, known: &mut ProblemCandidates) -> SelectedRules {
        let services = self.0.services.load_full();
        let versions = Versions {
            routes: self.0.routes.version(),
            services: services.generation(),
            raised_flags: CandidateFlag::raised_count(),
        };
        if known.versions.replace(versions) != Some(versions) {
            known.rules = self.all_rules();
            tracing::debug!(rules = known.rules.count(), "searching all rules for problems");
        }

        let now = Instant::now();
        known.rules.0.retain(|entry| {
            entry.upstreams.evidence.candidate.update(|| {
                can_fail_unnoticed(entry) || has_failed_requests(entry, now) || may_lack_instances(entry, &services)
            })
        });
        known.rules.0.shrink_to_fit();
        known.rules.clone()
    }
}

/// Whether it depends on something whose failure does not raise its flag: a health check, a standby, files or a list.
fn can_fail_unnoticed(entry: &Entry) -> bool {
    let route = &entry.route;
    let has_files = route.files().is_some() || route.directories().next().is_some();
    entry.upstreams.is_checked || entry.standby.is_some() || has_files || !ClientRule::all_of(route).is_empty()
}

fn has_failed_requests(entry: &Entry, now: Instant) -> bool {
    let evidence = &entry.upstreams.evidence;
    let now = entry.upstreams.clock(now);
    evidence.has_recent_failures(now) || evidence.summary(now).is_some_and(|summary| summary.failures.is_some())
}

fn may_lack_instances(entry: &Entry, services: &ServiceTable) -> bool {
    let has_no_endpoint = |upstream: &Arc<Upstream>| match &upstream.destination.host {
        DestinationHost::Service(name) => services.endpoints(name).is_empty(),
        _ => false,
    };
    match entry.upstreams.group().as_deref() {
        None => entry.upstreams.list.iter().any(has_no_endpoint),
        // Asking whether a group with names is current would keep the DNS refreshes of an idle route running.
        Some(group) => !group.is_healthy() || !group.has_names() && !group.is_current(|| services.generation()),
    }
}
