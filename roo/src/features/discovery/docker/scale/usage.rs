//! Adds up the usage reports of the nodes.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use roo_kv::NodeId;
use tokio::time::Instant;

use super::scaler_status::{Report, Status};

/// A node that does not respond may be serving requests, so it prevents scaling down for this long.
const SILENCE_MAX: Duration = Duration::from_secs(30);

/// The usage of one service in one round, over all nodes.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Usage {
    /// Without held requests.
    pub(super) in_flight: u64,
    pub(super) monitors: u64,
    /// It, or a service of its group, is in use or was since the previous round.
    pub(super) is_used: bool,
    pub(super) is_slow: bool,
}

pub(super) struct Round {
    pub(super) services: BTreeMap<String, Usage>,
    /// Whether enough nodes have responded to scale down.
    pub(super) is_complete: bool,
}

/// What the previous rounds have reported.
#[derive(Default)]
pub(super) struct Meter {
    /// The counters of uses and of slow picks.
    totals: BTreeMap<NodeId, BTreeMap<String, (u64, u64)>>,
    silent_since: BTreeMap<NodeId, Instant>,
}

impl Meter {
    /// `reports` has an entry for each member; `known` are the services of all scalers.
    pub(super) fn add_up(&mut self, reports: &[(NodeId, Option<Report>)], known: &BTreeMap<String, Status>) -> Round {
        self.totals.retain(|node, _| reports.iter().any(|(member, _)| member == node));
        self.silent_since.retain(|node, _| reports.iter().any(|(member, report)| member == node && report.is_none()));

        let mut services: BTreeMap<String, Usage> = BTreeMap::new();
        for (node, report) in reports {
            let Some(report) = report else {
                self.silent_since.entry(*node).or_insert_with(Instant::now);
                continue;
            };

            let totals = report.iter().map(|(name, usage)| (name.clone(), (usage.total, usage.slow_total))).collect();
            let before = self.totals.insert(*node, totals).unwrap_or_default();
            for (name, usage) in report {
                let (total, slow_total) = before.get(name).copied().unwrap_or((usage.total, usage.slow_total));
                let sum = services.entry(name.clone()).or_default();
                sum.in_flight += usage.in_flight.saturating_sub(usage.held);
                sum.monitors += usage.monitors;
                sum.is_used |= usage.in_flight > 0 || usage.total > total;
                sum.is_slow |= usage.slow_total > slow_total;
            }
        }

        let group = |name: &String| known.get(name).and_then(|status| status.group.as_deref());
        let used: BTreeSet<&str> =
            services.iter().filter(|(_, usage)| usage.is_used).filter_map(|(name, _)| group(name)).collect();
        for (name, usage) in &mut services {
            usage.is_used |= group(name).is_some_and(|group| used.contains(group));
        }

        // A node that is cut off sees no use either, and must not stop what the others serve.
        let has_majority = 2 * self.silent_since.len() < reports.len();
        let is_complete = has_majority && self.silent_since.values().all(|since| since.elapsed() >= SILENCE_MAX);
        Round { services, is_complete }
    }
}
