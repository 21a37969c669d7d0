//! Adds up the requests and checks that all nodes have seen for a route. Pure.

use roo_proxy::evidence::{FailureSummary, Millis, Rejection, RequestFailure, Share};

use super::node::Recent;

#[derive(Clone, Default)]
pub(crate) struct Outcomes {
    /// Of the last success or recovered check on any node.
    pub(crate) success_age: Option<Millis>,
    pub(crate) rejection: Option<Rejection>,
    pub(crate) last_failure: Option<RequestFailure>,
    pub(crate) share: Share,
    /// Of the node whose checks have failed for the longest time.
    pub(crate) failed_checks: Option<FailedChecks>,
    /// Whether `/` has ever worked on any node. Known only while the route has recent failures.
    pub(crate) has_root_worked: bool,
    /// The last failure on a node that has sent no report, and calls the route `failing`.
    pub(crate) failing_without_report: Option<RequestFailure>,
    /// The last request got a 5xx from an instance that was replaced or restarted since.
    pub(crate) has_outdated_errors: bool,
}

#[derive(Clone, Copy)]
pub(crate) struct FailedChecks {
    pub(crate) failure: RequestFailure,
    /// In Unix milliseconds.
    pub(crate) since: Millis,
    pub(crate) age: Millis,
}

impl Outcomes {
    /// `now` is in Unix milliseconds.
    pub(crate) fn of(recent: &Recent, now: Millis) -> Self {
        let summaries = &recent.evidence;
        let reports = &recent.reports;

        let response_age = summaries.iter().filter_map(|node| node.response_age).min().unwrap_or(Millis::MAX);
        let failures = || summaries.iter().filter_map(|node| node.failures.as_ref());
        let last_failure = reports.iter().filter_map(|report| report.last_failure).min_by_key(|(_, age)| *age);
        let failed_checks = reports.iter().filter_map(|report| report.failed_checks).max_by_key(|checks| checks.age);

        Self {
            success_age: summaries.iter().filter_map(|node| node.success_age).min(),
            rejection: summaries.iter().find_map(|node| node.rejection),
            last_failure: last_failure.map(|(failure, _)| failure).or(failures().next().map(|node| node.last)),
            share: Share::of(reports.iter().flat_map(|report| &report.minutes), now),
            failed_checks: failed_checks.map(|checks| FailedChecks {
                failure: checks.failure,
                since: now.saturating_sub(checks.age),
                age: checks.age,
            }),
            has_root_worked: reports.iter().any(|report| report.has_root_worked),
            failing_without_report: failures().find(|node| is_failing(node)).map(|node| node.last),
            has_outdated_errors: failures().any(|node| has_outdated_errors(node, response_age)),
        }
    }
}

/// By the node's own verdict.
fn is_failing(node: &FailureSummary) -> bool {
    node.has_high_share && !node.is_outdated
}

/// `response_age` is that of the last response on any node.
fn has_outdated_errors(node: &FailureSummary, response_age: Millis) -> bool {
    let has_failed_last = node.ages.iter().any(|age| *age <= response_age);
    node.is_outdated && matches!(node.last, RequestFailure::Status(_)) && has_failed_last
}
