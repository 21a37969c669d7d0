//! The results of one node's checks of a route, and when the next check may begin.

use serde::{Deserialize, Serialize};

use super::{Millis, RequestFailure};

/// So many failed checks in a row make a route `failing`.
const FAILED_CHECKS_MIN: u32 = 2;

/// The pause after a check doubles while the result stays the same.
const PAUSE_MIN: Millis = 2_000;
const FAILING_PAUSE_MAX: Millis = 10_000;
const PASSING_PAUSE_MAX: Millis = 60_000;

/// Checks that make a route `failing`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FailedChecks {
    pub failure: RequestFailure,
    /// Of the first check that has failed in this way.
    pub age: Millis,
}

#[derive(Default)]
pub(super) struct Checks {
    /// The earliest time for the next check.
    pub(super) next: Millis,
    pause: Millis,
    has_last_passed: bool,
    failed: Option<FailedRow>,
}

/// Checks that have failed in a row. The times are those at which checks began.
#[derive(Clone, Copy)]
struct FailedRow {
    count: u32,
    failure: RequestFailure,
    since: Millis,
    last: Millis,
}

impl Checks {
    pub(super) fn add_failure(&mut self, failure: RequestFailure, began: Millis) {
        let count = self.failed.map_or(1, |row| row.count.saturating_add(1));
        let since = self.failed.filter(|row| row.failure == failure).map_or(began, |row| row.since);
        self.failed = Some(FailedRow { count, failure, since, last: began });
    }

    /// Ends the failed checks that began before `time`. Returns whether they had made the route `failing`.
    pub(super) fn end_failures(&mut self, time: Millis) -> bool {
        self.failed.take_if(|row| row.last <= time).is_some_and(|row| row.count >= FAILED_CHECKS_MIN)
    }

    pub(super) fn pause_after(&mut self, has_passed: bool, now: Millis) {
        let pause_max = if has_passed { PASSING_PAUSE_MAX } else { FAILING_PAUSE_MAX };
        let doubled = if has_passed == self.has_last_passed { 2 * self.pause } else { 0 };

        self.pause = doubled.clamp(PAUSE_MIN, pause_max);
        self.has_last_passed = has_passed;
        self.next = now + self.pause;
    }

    /// For a check that could not be made.
    pub(super) fn postpone(&mut self, now: Millis) {
        self.next = now + FAILING_PAUSE_MAX;
    }

    /// The next result is followed by the shortest pause.
    pub(super) fn restart_pauses(&mut self) {
        self.pause = 0;
    }

    pub(super) fn has_last_failed(&self) -> bool {
        self.failed.is_some()
    }

    /// `None` unless the route is `failing`.
    pub(super) fn failing(&self, now: Millis) -> Option<FailedChecks> {
        let row = self.failed.filter(|row| row.count >= FAILED_CHECKS_MIN)?;
        Some(FailedChecks { failure: row.failure, age: now.saturating_sub(row.since) })
    }
}
