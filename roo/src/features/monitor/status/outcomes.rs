//! Puts the outcomes that all nodes have seen for a route into one order. Pure.

use roo_proxy::evidence::{FAILURES_IN_A_ROW, FailureSummary, Millis, Rejection, RequestFailure, Summary};

#[derive(Clone, Default)]
pub(crate) struct Outcomes {
    /// Of the last success on any node.
    pub(crate) success_age: Option<Millis>,
    pub(crate) rejection: Option<Rejection>,
    /// The failures that no newer evidence has ended.
    pub(crate) failures: Option<Failures>,
    /// The last request got a 5xx from an instance that was replaced or restarted since.
    pub(crate) has_outdated_errors: bool,
}

#[derive(Clone)]
pub(crate) struct Failures {
    pub(crate) last: RequestFailure,
    /// Since the last response on any node.
    pub(crate) in_a_row: u64,
    pub(crate) has_high_share: bool,
    /// None of the failing pages has worked for this long.
    pub(crate) onset_age: Millis,
}

impl Outcomes {
    pub(crate) fn of(nodes: &[Summary]) -> Self {
        let response_age = nodes.iter().filter_map(|node| node.response_age).min().unwrap_or(Millis::MAX);
        let mut outcomes = Self {
            success_age: nodes.iter().filter_map(|node| node.success_age).min(),
            rejection: nodes.iter().find_map(|node| node.rejection),
            ..Self::default()
        };

        let mut newest_first: Vec<&FailureSummary> = nodes.iter().filter_map(|node| node.failures.as_ref()).collect();
        newest_first.sort_by_key(|node| node.ages.first().copied().unwrap_or(Millis::MAX));
        for node in newest_first {
            let Some(failures) = Failures::since_response(node, response_age) else { continue };
            match &mut outcomes.failures {
                _ if node.is_outdated => {
                    outcomes.has_outdated_errors |=
                        failures.in_a_row > 0 && matches!(node.last, RequestFailure::Status(_));
                }
                Some(newer) => newer.add(&failures),
                None => outcomes.failures = Some(failures),
            }
        }
        outcomes
    }
}

impl Failures {
    pub(super) fn has_enough_in_a_row(&self) -> bool {
        self.in_a_row >= FAILURES_IN_A_ROW as u64
    }

    /// What the cluster's last response leaves of one node's failures.
    fn since_response(node: &FailureSummary, response_age: Millis) -> Option<Self> {
        let newer = node.ages.iter().filter(|age| **age <= response_age).count();
        let in_a_row = if newer == node.ages.len() { node.in_a_row } else { newer as u64 };
        let has_high_share = node.has_high_share && (node.is_ongoing || in_a_row > 0);

        let failures = Self { last: node.last, in_a_row, has_high_share, onset_age: node.onset_age };
        (in_a_row > 0 || has_high_share).then_some(failures)
    }

    fn add(&mut self, older: &Self) {
        self.in_a_row = self.in_a_row.saturating_add(older.in_a_row);
        self.has_high_share |= older.has_high_share;
        self.onset_age = self.onset_age.min(older.onset_age);
    }
}
