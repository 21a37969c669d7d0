//! What requests and checks have shown about a route on one node. `roo` decides the route's status from it.
//!
//! - A failed request, or a visitor who leaves without a response, makes the route *suspect*. That causes one *check*: `GET /`.
//! - Checks go on while they fail. Two failed checks in a row make the route `failing`.
//! - After a visitor has merely left, only a timeout fails a check: the `/` of a healthy API may well respond with 500.
//! - A passing check ends that, and so does a visitor's successful `GET /`. This *recovery* forgets the requests so far,
//!   unless a relapse follows.
//! - If `/` has never worked, any success after the last suspicion ends the failed checks too. One more check then
//!   tells whether that is a recovery.
//! - Successes and failures are counted by minute, for their [`Share`].
//!
//! Requests write to atomics. They move those into the `History` only if its lock is free, so no request waits. Nothing here
//! reads a clock.

mod checks;
mod messages;
mod minutes;
mod outcome;
mod report;
mod share;
#[cfg(test)]
mod tests;

use std::sync::OnceLock;
use std::sync::atomic::Ordering::{Relaxed, SeqCst};
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64};

use http::uri::Authority;
use parking_lot::{Mutex, MutexGuard};

use self::checks::Checks;
pub use self::checks::FailedChecks;
use self::minutes::Minutes;
use self::outcome::AtomicOutcome;
pub use self::outcome::{Outcome, Rejection, RequestFailure, RequestTimes};
pub use self::report::{FailureSummary, Report, Summary};
pub use self::share::{Minute, Share};
use super::candidate::CandidateFlag;

/// A duration, or a time on the route's clock. The time 0 means never.
pub type Millis = u64;

/// While nothing fails, the time of one success in this interval is recorded. The others are only counted.
const SUCCESS_INTERVAL: Millis = 10;

/// The evidence about one version of a route.
#[derive(Default)]
pub struct Evidence {
    only_counts_until: AtomicU64,
    /// The requests that the history does not have yet.
    new_successes: AtomicU32,
    new_failures: AtomicU32,

    last_success: AtomicU64,
    /// The last success or rejection.
    last_response: AtomicU64,
    /// The last time that `/` worked, for a visitor or a check.
    last_root_success: AtomicU64,
    last_failure: AtomicU64,
    /// The last failure, or the last visitor who left.
    last_suspicion: AtomicU64,
    instances_changed: AtomicU64,
    rejection: AtomicOutcome,
    failure: AtomicOutcome,

    /// Whether `/` has worked for an earlier version of the route.
    had_working_root: AtomicBool,
    /// Whether a check was asked for since the last one began.
    is_suspect: AtomicBool,
    /// Whether a task makes the checks.
    has_checker: AtomicBool,
    /// A route without requests has none.
    history: OnceLock<Box<Mutex<History>>>,
    pub(crate) candidate: CandidateFlag,
}

#[derive(Default)]
struct History {
    minutes: Minutes,
    checks: Checks,
    last_recovery: Millis,
    /// Whether the next passing check is a recovery, although this version of the route has no failed checks.
    awaits_recovery: bool,
    /// Whether a request has failed since the last check began.
    has_new_failure: bool,
    /// Whether a failed request has caused the current checks, and not only a visitor who left.
    follows_failure: bool,
    /// On any node.
    has_root_worked: bool,
    last_success_on_any_node: Millis,
    /// The `Host` of the checks, if the route's host is a pattern.
    working_host: Option<Authority>,
}

impl History {
    fn has_failures(&mut self, now: Millis) -> bool {
        if self.minutes.has_failures() {
            self.minutes.forget_old(now);
        }
        self.minutes.has_failures()
    }

    fn add_failures(&mut self, count: u32, time: Millis) {
        self.has_new_failure = true;
        self.minutes.add_failures(count, time);
        if self.minutes.can_relapse() && self.minutes.is_relapse(&self.minutes.to_ages(time), time) {
            self.undo_recovery();
        }
    }

    fn recover(&mut self, time: Millis) {
        self.last_recovery = time;
        self.minutes.set_aside_until(time);
    }

    fn undo_recovery(&mut self) {
        self.last_recovery = 0;
        self.minutes.undo_recovery();
    }

    fn add_failed_check(&mut self, failure: RequestFailure, began: Millis) {
        if failure == RequestFailure::Timeout || self.follows_failure || self.has_new_failure {
            self.checks.add_failure(failure, began);
        } else {
            self.checks.end_failures(Millis::MAX);
            self.awaits_recovery = false;
        }
    }
}

impl Evidence {
    /// Counts a success, if its time would add nothing. Otherwise call [`Evidence::record_request`].
    #[inline(always)]
    pub(crate) fn count_success(&self, now: Millis) -> bool {
        let only_counts = now < self.only_counts_until.load(Relaxed);
        if only_counts {
            self.new_successes.fetch_add(1, Relaxed);
        }
        only_counts
    }

    /// `is_root` is set if the upstream got the same request as from a check.
    pub fn record_request(&self, outcome: Outcome, is_root: bool, times: RequestTimes) {
        match outcome {
            Outcome::Success if self.count_success(times.ended) => {}
            Outcome::Success => self.record_success(is_root, times.ended),
            Outcome::Rejection(_) => {
                self.rejection.store(outcome);
                self.last_response.fetch_max(times.ended, Relaxed);
            }
            Outcome::Failure(failure) => self.record_failure(failure, times),
        }
    }

    /// Keeps the host of a successful `GET /` for the checks. No other request proves that the application knows the host:
    /// it may serve `/robots.txt` for any host, and still fail at `/`.
    pub(crate) fn record_working_host(&self, host: &[u8]) {
        let Some(mut history) = self.history.get_or_init(Box::default).try_lock() else { return };
        if history.working_host.as_ref().is_none_or(|known| known.as_str().as_bytes() != host) {
            history.working_host = Authority::try_from(host).ok();
        }
    }

    /// Records that an instance was replaced or has come back. The counts and the checks start afresh.
    pub(crate) fn record_instance_change(&self, now: Millis) {
        // The first requests of a route find its first instances, and must count.
        if self.last_suspicion.load(Relaxed) == 0 && self.last_response.load(Relaxed) == 0 {
            return;
        }

        let mut history = self.history();
        self.instances_changed.store(now, Relaxed);
        self.is_suspect.store(false, SeqCst);
        history.checks = Checks::default();
        history.has_new_failure = false;
        if !self.has_auth_failed_last() {
            history.minutes = Minutes::default();
        }
    }

    /// Whether `/` has worked on this node, for this or an earlier version of the route.
    pub(crate) fn has_root_ever_worked(&self) -> bool {
        self.last_root_success.load(Relaxed) != 0 || self.had_working_root.load(Relaxed)
    }

    /// Takes over the only fact that outlives an edit of the route.
    pub(crate) fn inherit(&self, earlier: &Evidence) {
        self.had_working_root.fetch_or(earlier.has_root_ever_worked(), Relaxed);
    }

    /// Other instances do not repair the auth service.
    fn has_auth_failed_last(&self) -> bool {
        self.failure.load() == Outcome::Failure(RequestFailure::AuthUnavailable)
    }

    fn record_success(&self, is_root: bool, now: Millis) {
        self.try_update_history();

        self.only_counts_until.store(now + SUCCESS_INTERVAL, Relaxed);
        self.last_success.fetch_max(now, Relaxed);
        self.last_response.fetch_max(now, Relaxed);
        if is_root {
            self.last_root_success.fetch_max(now, Relaxed);
        }
        self.new_successes.fetch_add(1, Relaxed);
    }

    fn record_failure(&self, failure: RequestFailure, times: RequestTimes) {
        // The request may have hung on an instance that was replaced meanwhile.
        let is_unanswered = !matches!(failure, RequestFailure::Status(_) | RequestFailure::AuthUnavailable);
        if is_unanswered && times.began < self.instances_changed.load(Relaxed) {
            return;
        }
        self.try_update_history();

        self.only_counts_until.store(0, Relaxed);
        self.last_suspicion.fetch_max(times.ended, Relaxed);
        if failure != RequestFailure::Abandoned {
            self.failure.store(Outcome::Failure(failure));
            self.last_failure.fetch_max(times.ended, Relaxed);
            self.new_failures.fetch_add(1, Relaxed);
            self.candidate.raise();
        }
        self.is_suspect.store(true, SeqCst);
    }

    /// Locks the history, and brings it up to date.
    fn history(&self) -> MutexGuard<'_, History> {
        let mut history = self.history.get_or_init(Box::default).lock();
        self.update(&mut history);
        history
    }

    /// Call it before a time changes, since the new requests are counted in the minute of the last one.
    fn try_update_history(&self) {
        if let Some(mut history) = self.history.get_or_init(Box::default).try_lock() {
            self.update(&mut history);
        }
    }

    fn update(&self, history: &mut History) {
        let last_success = self.last_success.load(Relaxed);
        if let count @ 1.. = self.new_successes.swap(0, Relaxed) {
            history.minutes.add_successes(count, last_success);
        }
        if let count @ 1.. = self.new_failures.swap(0, Relaxed) {
            history.add_failures(count, self.last_failure.load(Relaxed));
        }
        history.last_success_on_any_node = history.last_success_on_any_node.max(last_success);

        let last_root_success = self.last_root_success.load(Relaxed);
        history.has_root_worked |= last_root_success != 0;
        if history.checks.end_failures(last_root_success) {
            history.recover(last_root_success);
            history.checks.restart_pauses();
        }

        let has_succeeded_last = history.last_success_on_any_node > self.last_suspicion.load(Relaxed);
        if !history.has_root_worked && has_succeeded_last && history.checks.end_failures(Millis::MAX) {
            history.awaits_recovery = true;
            self.is_suspect.store(true, SeqCst);
        }
    }
}

/// For the task that makes the checks.
impl Evidence {
    /// The earliest time for the next check. `None` if the route needs no check.
    pub fn next_check(&self) -> Option<Millis> {
        self.history.get()?;
        let history = self.history();
        (self.is_suspect.load(SeqCst) || history.checks.has_last_failed()).then_some(history.checks.next)
    }

    pub(crate) fn working_host(&self) -> Option<Authority> {
        self.history.get()?.lock().working_host.clone()
    }

    pub fn begin_check(&self) {
        let mut history = self.history();
        self.is_suspect.store(false, SeqCst);

        history.follows_failure &= history.checks.has_last_failed();
        history.follows_failure |= std::mem::take(&mut history.has_new_failure);
    }

    /// Records the result of a check.
    pub fn record_check(&self, result: Result<(), RequestFailure>, times: RequestTimes) {
        let mut history = self.history();
        if times.began < self.instances_changed.load(Relaxed) {
            return;
        }

        match result {
            Ok(()) => {
                self.last_root_success.fetch_max(times.ended, Relaxed);
                if std::mem::take(&mut history.awaits_recovery) {
                    history.recover(times.ended);
                }
            }
            // A visitor has got `/` meanwhile.
            Err(_) if times.began < self.last_root_success.load(Relaxed) => {}
            Err(failure) => {
                history.add_failed_check(failure, times.began);
                self.candidate.raise();
            }
        }
        self.update(&mut history);
        history.checks.pause_after(result.is_ok(), times.ended);
    }

    /// Records that no check could be made, for example because the service sleeps.
    pub(crate) fn postpone_check(&self, now: Millis) {
        self.history().checks.postpone(now);
    }

    /// Asks for a check whose pass is a recovery. It is for an alarm about failed checks, which an edit, a deployment or a
    /// restart has made the node forget. If `/` has worked before that alarm, no other path can end the failed checks.
    pub fn await_recovery(&self, has_root_worked: bool) {
        let mut history = self.history();
        history.awaits_recovery = true;
        history.has_new_failure = true;
        history.has_root_worked |= has_root_worked;
        self.is_suspect.store(true, SeqCst);
    }

    /// Whether the caller must start the task, because the route is suspect and has no task yet.
    pub(crate) fn claim_checker(&self) -> bool {
        self.is_suspect.load(SeqCst) && !self.has_checker.load(SeqCst) && !self.has_checker.swap(true, SeqCst)
    }

    /// Call [`Evidence::claim_checker`] afterwards: a request may have failed just now.
    pub(crate) fn release_checker(&self) {
        self.has_checker.store(false, SeqCst);
    }
}

/// For the exchange between nodes.
impl Evidence {
    /// `None` before the first outcome.
    pub fn summary(&self, now: Millis) -> Option<Summary> {
        let mut summary = Summary {
            success_age: age(self.last_success.load(Relaxed), now),
            response_age: age(self.last_response.load(Relaxed), now),
            rejection: self.rejection.load().rejection(),
            failures: None,
        };

        if self.history.get().is_some() {
            let mut history = self.history();
            summary.success_age = age(self.last_success.load(Relaxed).max(history.last_recovery), now);
            summary.failures = self.failure_summary(&mut history, now);
        }
        let has_outcome = summary.success_age.or(summary.response_age).is_some() || summary.failures.is_some();
        has_outcome.then_some(summary)
    }

    pub fn report(&self, now: Millis) -> Report {
        if self.history.get().is_none() {
            return Report::default();
        }

        let history = self.history();
        Report {
            minutes: history.minutes.to_ages(now),
            last_failure: self.failure.load().failure().zip(age(self.last_failure.load(Relaxed), now)),
            failed_checks: history.checks.failing(now),
            success_age: age(self.last_success.load(Relaxed), now),
            recovery_age: age(history.last_recovery, now),
            has_root_worked: history.has_root_worked,
        }
    }

    /// Whether there is anything that [`Evidence::learn`] could end or bring back.
    pub fn has_recent_failures(&self, now: Millis) -> bool {
        if self.history.get().is_none() {
            return false;
        }

        let mut history = self.history();
        history.minutes.expire_recovery(now);
        history.has_failures(now) || history.minutes.can_relapse() || history.checks.has_last_failed()
    }

    /// Takes over what the `reports` of all nodes say against this node's failures. So those do not count again when another
    /// node restarts and loses its successes. `share` is that of the reports.
    pub fn learn(&self, reports: &[Report], share: &Share, now: Millis) {
        let mut history = self.history();

        history.minutes.forget_before(now.saturating_sub(share.age_max));
        if let Some(recovery_age) = reports.iter().filter_map(|report| report.recovery_age).min() {
            history.minutes.set_aside_until(now.saturating_sub(recovery_age));
        }
        if history.minutes.is_relapse(reports.iter().flat_map(|report| &report.minutes), now) {
            history.undo_recovery();
        }

        history.has_root_worked |= reports.iter().any(|report| report.has_root_worked);
        if let Some(success_age) = reports.iter().filter_map(|report| report.success_age).min() {
            history.last_success_on_any_node = history.last_success_on_any_node.max(now.saturating_sub(success_age));
        }
    }

    fn failure_summary(&self, history: &mut History, now: Millis) -> Option<FailureSummary> {
        let failed_checks = history.checks.failing(now);
        let last_failure = self.last_failure.load(Relaxed);
        let has_failed_last = last_failure > self.last_response.load(Relaxed).max(history.last_recovery);
        if failed_checks.is_none() && !has_failed_last && !history.has_failures(now) {
            return None;
        }

        let last = failed_checks.map(|checks| checks.failure).or(self.failure.load().failure())?;
        let has_new_instances = self.instances_changed.load(Relaxed) > last_failure;
        Some(FailureSummary {
            in_a_row: has_failed_last.into(),
            ages: Vec::from_iter(age(last_failure, now).filter(|_| has_failed_last)),
            has_high_share: failed_checks.is_some() || Share::of(&history.minutes.to_ages(now), now).is_failing(),
            is_outdated: failed_checks.is_none() && has_new_instances && !self.has_auth_failed_last(),
            ..FailureSummary::of(last)
        })
    }
}

fn age(time: Millis, now: Millis) -> Option<Millis> {
    (time != 0).then(|| now.saturating_sub(time))
}
