//! What nodes send each other about a route. They send ages instead of times, and so need no common clock.
// A change of these types needs a new topic.

use serde::{Deserialize, Serialize};

use super::{FailedChecks, Millis, Minute, Rejection, RequestFailure};

/// The little that each node sends about every route.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Summary {
    /// Of the last success or recovered check.
    pub success_age: Option<Millis>,
    /// Of the last success or rejection.
    pub response_age: Option<Millis>,
    pub rejection: Option<Rejection>,
    /// `None` without recent failures.
    pub failures: Option<FailureSummary>,
}

/// Says that the [`Report`]s of all nodes are needed.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct FailureSummary {
    pub last: RequestFailure,
    /// 1 if this node's last request has failed, and otherwise 0.
    pub in_a_row: u64,
    /// The age of that failure.
    pub ages: Vec<Millis>,
    /// Always zero. It holds a place in a positional message.
    pub onset_age: Millis,
    /// Whether the route is `failing` by this node's requests and checks alone.
    pub has_high_share: bool,
    /// Always true. It holds a place in a positional message.
    pub is_ongoing: bool,
    /// Whether an instance was replaced or has come back since the last failure.
    pub is_outdated: bool,
}

/// One node's requests and checks, for a route that has recent failures on any node.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Report {
    pub minutes: Vec<Minute>,
    /// With its age.
    pub last_failure: Option<(RequestFailure, Millis)>,
    pub failed_checks: Option<FailedChecks>,
    pub(super) success_age: Option<Millis>,
    /// Of the last time at which `/` worked again after failed checks.
    pub(super) recovery_age: Option<Millis>,
    /// Whether `/` has ever worked, for a visitor or a check.
    pub has_root_worked: bool,
}

impl Summary {
    /// Makes all ages longer.
    pub fn add_age(&mut self, elapsed: Millis) {
        let of_failures = self.failures.iter_mut().flat_map(|it| it.ages.iter_mut().chain([&mut it.onset_age]));
        for age in of_failures.chain(&mut self.success_age).chain(&mut self.response_age) {
            *age = age.saturating_add(elapsed);
        }
    }
}

impl FailureSummary {
    pub(super) fn of(last: RequestFailure) -> FailureSummary {
        FailureSummary {
            last,
            in_a_row: 0,
            ages: Vec::new(),
            onset_age: 0,
            has_high_share: false,
            is_ongoing: true,
            is_outdated: false,
        }
    }
}
