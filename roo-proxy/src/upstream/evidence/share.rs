//! The share of a route's recent requests that have failed.
//!
//! *Recent* requests are those of the last five minutes. If those are fewer than 100, earlier minutes are added until there are
//! 100, up to an hour.
//!
//! A *clean run* ends an outage sooner. It has successes in three different minutes since the last failure, and so many that
//! eight of them would have failed at the outage's rate. For example, if half of the requests have failed, it needs 16 successes.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::Millis;

pub(super) const MINUTE: Millis = 60_000;
const RECENT_MINUTES_MIN: usize = 5;
pub(super) const RECENT_MINUTES_MAX: usize = 60;
const RECENT_REQUESTS_MIN: u64 = 100;

const FAILED_PERCENT_MAX: u64 = 5;
const DEGRADED_FAILURES_MIN: u64 = 3;
const FAILING_FAILURES_MIN: u64 = 5;
const FAILING_MINUTES_MIN: usize = 3;

const CLEAN_MINUTES_MIN: usize = 3;
const CLEAN_EXPECTED_FAILURES_MIN: u64 = 8;

/// The requests of one minute on one node. The successes after the node's last failure have a `Minute` of their own.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Minute {
    /// Of the minute's last failure, or of its last success if it has no failure.
    pub age: Millis,
    pub successes: u32,
    pub failures: u32,
}

/// The recent requests of a route.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Share {
    pub requests: u64,
    pub failures: u64,
    /// In how many different minutes over 5 % of the requests have failed.
    pub failed_minutes: usize,
    /// Older requests are not recent.
    pub age_max: Millis,
    /// Whether these are only the requests of a clean run.
    pub(super) is_clean_run: bool,
}

impl Share {
    /// `minutes` may come from several nodes. Minutes begin at the full minutes of the clock that `now` is from.
    pub fn of<'a>(minutes: impl IntoIterator<Item = &'a Minute>, now: Millis) -> Share {
        let minutes: Vec<Minute> = minutes.into_iter().copied().collect();
        let share = Share::of_recent(&minutes, now);
        share.clean_run(&minutes, now).unwrap_or(share)
    }

    fn of_recent(minutes: &[Minute], now: Millis) -> Share {
        let mut newest_first = [(0, 0); RECENT_MINUTES_MAX];
        for minute in minutes {
            if let Some((successes, failures)) = newest_first.get_mut(minutes_ago(minute.age, now)) {
                *successes += u64::from(minute.successes);
                *failures += u64::from(minute.failures);
            }
        }

        let mut share = Share::default();
        for (index, (successes, failures)) in newest_first.into_iter().enumerate() {
            if index >= RECENT_MINUTES_MIN && share.requests >= RECENT_REQUESTS_MIN {
                break;
            }
            share.requests += successes + failures;
            share.failures += failures;
            share.failed_minutes += usize::from(is_high_share(failures, successes + failures));
            share.age_max = now % MINUTE + index as Millis * MINUTE;
        }
        share
    }

    /// The requests since the last failure, if this share shows an outage and those requests have ended it.
    fn clean_run(&self, minutes: &[Minute], now: Millis) -> Option<Share> {
        if !self.is_degraded() {
            return None;
        }

        let failure_ages = minutes.iter().filter(|it| it.failures > 0 && it.age <= self.age_max).map(|it| it.age);
        let last_failure_age = failure_ages.clone().min()?;
        let first_minute = minutes_ago(failure_ages.max()?, now);

        let mut outage_requests = 0;
        let mut run_requests = 0;
        let mut run_minutes = BTreeSet::new();
        for minute in minutes {
            if minute.age < last_failure_age {
                run_requests += u64::from(minute.successes);
                run_minutes.insert(minutes_ago(minute.age, now));
            } else if minutes_ago(minute.age, now) <= first_minute {
                outage_requests += u64::from(minute.successes) + u64::from(minute.failures);
            }
        }

        let expected_failures = run_requests.saturating_mul(self.failures) / outage_requests;
        if run_minutes.len() < CLEAN_MINUTES_MIN || expected_failures < CLEAN_EXPECTED_FAILURES_MIN {
            return None;
        }
        Some(Share { requests: run_requests, age_max: last_failure_age - 1, is_clean_run: true, ..Share::default() })
    }

    pub fn is_degraded(&self) -> bool {
        self.failures >= DEGRADED_FAILURES_MIN && is_high_share(self.failures, self.requests)
    }

    pub fn is_failing(&self) -> bool {
        self.is_degraded() && self.failures >= FAILING_FAILURES_MIN && self.failed_minutes >= FAILING_MINUTES_MIN
    }
}

/// Whether more requests have failed than on a busy site that always has a few errors.
pub(super) fn is_high_share(failures: u64, requests: u64) -> bool {
    failures * 100 > requests * FAILED_PERCENT_MAX
}

/// Zero for the current minute.
fn minutes_ago(age: Millis, now: Millis) -> usize {
    let rest_of_minute = MINUTE - 1 - now % MINUTE;
    (age.saturating_add(rest_of_minute) / MINUTE) as usize
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each item has the age in minutes, the successes and the failures.
    fn share(minutes: &[(Millis, u32, u32)]) -> Share {
        let to_minute = |&(age, successes, failures)| Minute { age: age * MINUTE, successes, failures };
        Share::of(&Vec::from_iter(minutes.iter().map(to_minute)), 100 * MINUTE + 30_000)
    }

    #[test]
    fn recent_requests_are_five_minutes_or_a_hundred_requests_within_an_hour() {
        assert_eq!(share(&[(0, 500, 0), (4, 500, 0), (5, 500, 0)]).requests, 1000);
        assert_eq!(share(&[(0, 50, 0), (20, 49, 0), (30, 10, 0), (40, 10, 0)]).requests, 109);
        assert_eq!(share(&[(0, 1, 0), (59, 1, 0), (60, 1, 0)]).requests, 2);
    }

    #[test]
    fn a_clean_run_needs_three_minutes_and_eight_expected_failures() {
        // Half of the outage's requests fail. The successes before it do not lower that rate.
        let outage = [(10, 2, 2), (11, 2, 2), (12, 2, 2), (13, 30, 0)];
        for (run, failures) in [
            (&[(0, 6, 0), (1, 5, 0), (2, 5, 0)][..], 0),
            (&[(0, 5, 0), (1, 5, 0), (2, 5, 0)], 6),
            (&[(0, 10, 0), (1, 10, 0), (1, 10, 0)], 6),
            (&[(0, 10, 0), (1, 10, 0), (2, 10, 1)], 7),
        ] {
            assert_eq!(share(&[run, &outage].concat()).failures, failures, "{run:?}");
        }
    }

    #[test]
    fn the_share_is_degraded_from_three_failures_and_failing_from_five_in_three_minutes() {
        for (minutes, is_degraded, is_failing) in [
            (&[(0, 0, 2)][..], false, false),
            (&[(0, 0, 3)], true, false),
            (&[(0, 57, 3)], false, false),
            (&[(0, 0, 50), (1, 0, 50), (1, 0, 50)], true, false),
            (&[(0, 0, 2), (1, 0, 1), (50, 0, 1)], true, false),
            (&[(0, 37, 2), (1, 0, 2), (50, 57, 1)], true, false),
            (&[(0, 37, 2), (1, 37, 2), (50, 18, 1)], true, true),
            (&[(0, 95, 2), (1, 0, 2), (2, 0, 1)], false, false),
            // A short outage between two minutes with the site's usual errors.
            (&[(0, 297, 3), (1, 175, 125), (2, 297, 3)], true, false),
            (&[(0, 95, 5), (1, 175, 125), (2, 94, 6)], true, false),
            (&[(0, 94, 6), (1, 175, 125), (2, 94, 6)], true, true),
        ] {
            let share = share(minutes);
            assert_eq!((share.is_degraded(), share.is_failing()), (is_degraded, is_failing), "{minutes:?}");
        }
    }
}
