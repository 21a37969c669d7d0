//! When the alarm about a route is resolved. Pure; times are Unix milliseconds.

use std::collections::BTreeMap;

use roo_proxy::evidence::Millis;
use serde::{Deserialize, Serialize};

use crate::features::monitor::finding::Finding;
use crate::features::monitor::status::Status;
use crate::model::check::{About, Check};

const DAY: Millis = 24 * 3_600_000;
/// How many times as long "Resolved" waits after the first, the second and any further alarm within a day.
const WAIT_FACTORS: [u32; 3] = [1, 10, 100];
/// Keeps the stored value small.
const ROUTES_MAX: usize = 1000;

/// The rule that a finding is about.
pub(super) fn rule_of(finding: &Finding) -> Option<&str> {
    finding.subject.as_deref().filter(|_| finding.row().about == About::Route)
}

/// The latest alarms of each rule.
#[derive(Debug, Default, Clone, PartialEq, Serialize, Deserialize)]
pub(super) struct RouteAlarms(BTreeMap<String, Alarms>);

/// It is stored, so new fields need a default.
#[derive(Debug, Default, Clone, PartialEq, Serialize, Deserialize)]
#[serde(default)]
struct Alarms {
    /// The last alarm, and those in the day before it. Oldest first.
    times: Vec<Millis>,
    /// Whether `/` had worked before. The nodes that have seen this may restart during the outage.
    has_root_worked: bool,
}

impl RouteAlarms {
    pub(super) fn record(&mut self, rule: &str, now: Millis) {
        let times = &mut self.0.entry(rule.to_owned()).or_default().times;
        times.retain(|time| now.abs_diff(*time) < DAY);
        if times.len() >= WAIT_FACTORS.len() {
            times.remove(0);
        }
        times.push(now);

        if self.0.len() > ROUTES_MAX {
            let oldest = self.0.iter().min_by_key(|(_, alarms)| alarms.times.last()).map(|(rule, _)| rule.clone());
            self.0.remove(&oldest.unwrap_or_default());
        }
    }

    pub(super) fn forget(&mut self, rule: &str) {
        self.0.remove(rule);
    }

    /// How many times as long as usual "Resolved" waits.
    pub(super) fn wait_factor(&self, rule: &str) -> u32 {
        let count = self.0.get(rule).map_or(0, |alarms| alarms.times.len());
        WAIT_FACTORS[count.clamp(1, WAIT_FACTORS.len()) - 1]
    }

    pub(super) fn last_alarm(&self, rule: &str) -> Option<Millis> {
        self.0.get(rule)?.times.last().copied()
    }

    pub(super) fn has_root_worked(&self, rule: &str) -> bool {
        self.0.get(rule).is_some_and(|alarms| alarms.has_root_worked)
    }

    /// Remembers what the checks of a `failing` route have shown.
    pub(super) fn record_checks(&mut self, rule: &str, status: &Status) {
        let outcomes = &status.facts.outcomes;
        if let Some(alarms) = self.0.get_mut(rule) {
            alarms.has_root_worked = outcomes.has_root_worked;
        }
    }
}

/// Whether newer evidence has ended an open problem. An edit or a restart of Roo only removes the old evidence. `failing_age` is
/// the time since the route was last seen `failing`.
pub(super) fn is_resolved(open: &Finding, status: &Status, failing_age: Millis, is_connectable: bool) -> bool {
    let outcomes = &status.facts.outcomes;
    if status.verdict.state.is_outage() || open.check == Check::Instances && status.is_on_standby() {
        false
    } else if status.facts.has_zero_share {
        // As for a removed rule, no request can succeed any more.
        true
    } else if open.check == Check::Errors {
        !outcomes.share.is_degraded() && outcomes.success_age.is_some_and(|age| age <= failing_age)
    } else {
        open.check == Check::Route || is_connectable || !status.is_untested()
    }
}
