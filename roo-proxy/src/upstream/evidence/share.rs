//! Whether more than 5 % of the requests keep failing, between others that succeed.
//!
//! This is a cumulative sum (CUSUM): a failure adds 19 and a response subtracts 1, so the sum grows only above 5 %.

use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};

use super::{FAILURES_IN_A_ROW, Millis};

const FAILURE_WEIGHT: u64 = 19;
/// The share is high from so many failures beyond 5 %, until the sum is zero again. At 3 %, chance hardly ever gets there.
const EXCESS_FAILURES: u64 = 15;
const SUM_MAX: u64 = 2 * EXCESS_FAILURES * FAILURE_WEIGHT;

/// Failures that are further apart do not add up to a high share.
const GAP_MAX: Millis = 60_000;
/// Failures have stopped after so many times their mean interval, within the two limits.
const PAUSE_INTERVALS: u64 = 10;
const PAUSE_MIN: Millis = 1_000;
const PAUSE_MAX: Millis = 300_000;

#[derive(Default)]
pub(super) struct ErrorShare {
    sum: AtomicU64,
    is_high: AtomicBool,
    /// The failures since the sum was zero, and the times of the first and the last.
    count: AtomicU64,
    first: AtomicU64,
    last: AtomicU64,
}

impl ErrorShare {
    /// `earlier` failures came directly before this one.
    pub(super) fn record_failure(&self, earlier: u64, now: Millis) {
        if earlier == 0 && self.has_stopped(now) {
            self.reset();
        }
        if self.count.fetch_add(1, Relaxed) == 0 {
            self.first.store(now, Relaxed);
        }
        self.last.store(now, Relaxed);

        // Only the start of an outage counts, so that the first success ends it.
        if earlier < FAILURES_IN_A_ROW as u64 && self.sum.load(Relaxed) < SUM_MAX {
            let sum = self.sum.fetch_add(FAILURE_WEIGHT, Relaxed) + FAILURE_WEIGHT;
            self.is_high.fetch_or(sum >= EXCESS_FAILURES * FAILURE_WEIGHT, Relaxed);
        }
    }

    pub(super) fn record_response(&self, now: Millis) {
        let Ok(before) = self.sum.fetch_update(Relaxed, Relaxed, |sum| sum.checked_sub(1)) else { return };
        if before == 1 || self.has_stopped(now) {
            self.reset();
        }
    }

    pub(super) fn is_zero(&self) -> bool {
        self.sum.load(Relaxed) == 0
    }

    /// Many failures in a row on this node are a share of the cluster's requests, if other nodes serve theirs.
    pub(super) fn is_high(&self, in_a_row: u64) -> bool {
        self.is_high.load(Relaxed) || in_a_row >= EXCESS_FAILURES
    }

    pub(super) fn is_ongoing(&self, now: Millis) -> bool {
        let last = self.last.load(Relaxed);
        let mean_interval = last.saturating_sub(self.first.load(Relaxed)) / self.count.load(Relaxed).max(1);
        now <= last + (PAUSE_INTERVALS * mean_interval).clamp(PAUSE_MIN, PAUSE_MAX)
    }

    fn has_stopped(&self, now: Millis) -> bool {
        if self.is_high.load(Relaxed) { !self.is_ongoing(now) } else { now > self.last.load(Relaxed) + GAP_MAX }
    }

    fn reset(&self) {
        self.sum.store(0, Relaxed);
        self.count.store(0, Relaxed);
        self.is_high.store(false, Relaxed);
    }
}
