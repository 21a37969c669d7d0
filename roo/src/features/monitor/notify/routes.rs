//! When the notification about a route is sent, and when it is resolved. Pure; times are Unix milliseconds.

use std::collections::BTreeMap;

use roo_proxy::evidence::Millis;
use serde::{Deserialize, Serialize};

use crate::features::monitor::finding::Finding;
use crate::features::monitor::status::{Check, Status};

/// Pages that stay broken, while others work, are reported again after this time.
const REPEAT_AFTER: Millis = 24 * 3_600_000;
/// Keeps the stored value small.
const ALARMS_MAX: usize = 1000;

/// The rule that a finding is about.
pub(super) fn rule_of(finding: &Finding) -> Option<&str> {
    let is_of_route = [Check::Route, Check::Instances, Check::Errors].iter().any(|it| it.as_str() == finding.check);
    finding.subject.as_deref().filter(|_| is_of_route)
}

/// When each rule was last reported as `failing`.
#[derive(Debug, Default, Clone, PartialEq, Serialize, Deserialize)]
pub(super) struct ErrorAlarms(BTreeMap<String, Millis>);

impl ErrorAlarms {
    pub(super) fn record(&mut self, finding: &Finding, now: Millis) {
        if let Some(rule) = rule_of(finding).filter(|_| finding.check == Check::Errors.as_str()) {
            self.0.insert(rule.to_owned(), now);
        }
        if self.0.len() > ALARMS_MAX {
            let oldest = self.0.values().min().copied();
            self.0.retain(|_, time| Some(*time) != oldest);
        }
    }

    /// Whether the finding is only about pages that have not worked since they were reported, less than a day ago.
    pub(super) fn is_repetition(&self, finding: &Finding, status: &Status, now: Millis) -> bool {
        let Some(failures) = &status.facts.outcomes.failures else { return false };
        let alarm_age = self.age(status, now);
        finding.check == Check::Errors.as_str() && alarm_age < REPEAT_AFTER && alarm_age < failures.onset_age
    }

    /// Whether newer evidence has ended an open problem. An edit or a restart of Roo only removes the old evidence.
    pub(super) fn is_resolved(&self, open: &Finding, status: &Status, now: Millis) -> bool {
        if status.verdict.state.is_outage() {
            false
        } else if status.facts.has_zero_share {
            // As for a removed rule, no request can succeed any more.
            true
        } else if open.check == Check::Errors.as_str() {
            status.facts.outcomes.success_age.is_some_and(|age| age <= self.age(status, now))
        } else {
            open.check == Check::Route.as_str() || !status.is_untested()
        }
    }

    /// The maximum if it is unknown, or the clock was set back.
    fn age(&self, status: &Status, now: Millis) -> Millis {
        self.0.get(&status.facts.rule).and_then(|time| now.checked_sub(*time)).unwrap_or(Millis::MAX)
    }
}
