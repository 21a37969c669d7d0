//! The newest outcomes of a route's requests on one node, from which `roo` decides the route's status. Not a stable API.
//!
//! All workers write to the same atomics, without a lock. Two outcomes of the same moment may be recorded in either order.
//! Nothing here reads a clock.

mod messages;
mod outcome;
mod pages;
mod share;

use std::sync::OnceLock;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

use serde::{Deserialize, Serialize};

use self::outcome::AtomicOutcome;
pub use self::outcome::{Outcome, Rejection, RequestFailure, Visit};
use self::pages::{BrokenPages, Page};
use self::share::ErrorShare;

/// A duration, or a time on the route's clock. The time 0 means never.
pub type Millis = u64;

/// So many failures in a row make a route `failing`.
pub const FAILURES_IN_A_ROW: usize = 3;
/// A client that leaves sooner has only cancelled its request. It is less than the 10 s that many monitors wait.
pub const LONG_WAIT: Millis = 8_000;
/// While nothing fails, one success in this time is recorded. The others cost one atomic load.
const SUCCESS_INTERVAL: Millis = 10;
/// How long one late response marks a route as having long polls.
const LONG_POLL_MEMORY: Millis = 24 * 3_600_000;

/// The evidence about one version of a route.
#[derive(Default)]
pub struct Evidence {
    skips_successes_until: AtomicU64,
    last_success: AtomicU64,
    last_success_page: AtomicU64,
    /// The last success or rejection.
    last_response: AtomicU64,
    rejection: AtomicOutcome,
    has_long_polls_until: AtomicU64,
    instances_changed: AtomicU64,
    /// Most routes never have any.
    failures: OnceLock<Box<Failures>>,
}

#[derive(Default)]
struct Failures {
    in_a_row: AtomicU64,
    /// The newest first.
    times: [AtomicU64; FAILURES_IN_A_ROW],
    last: AtomicOutcome,
    /// The latest time at which one of the pages in this row of failures began to fail.
    onset: AtomicU64,
    pages: BrokenPages,
    share: ErrorShare,
}

/// [`Evidence`] at one moment. It has ages instead of times, so nodes can compare it without a common clock.
// Nodes send these types to each other, so a change needs a new topic.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Summary {
    pub success_age: Option<Millis>,
    /// Of the last success or rejection.
    pub response_age: Option<Millis>,
    pub rejection: Option<Rejection>,
    /// `None` if responses have ended all failures.
    pub failures: Option<FailureSummary>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub struct FailureSummary {
    pub last: RequestFailure,
    /// Since this node's last response.
    pub in_a_row: u64,
    /// Of the newest of those.
    pub ages: Vec<Millis>,
    /// None of the pages that have failed last has worked for this long.
    pub onset_age: Millis,
    pub has_high_share: bool,
    /// Whether failures still come at their usual rate.
    pub is_ongoing: bool,
    /// Whether an instance was replaced or has come back since the last one. That repairs no auth service.
    pub is_outdated: bool,
}

impl Summary {
    /// For a node that only counts its responses. `high_share_of` is its last failure, if a high share of them has failed.
    pub fn of_counts(success_age: Option<Millis>, high_share_of: Option<RequestFailure>) -> Summary {
        let failures = high_share_of.map(|last| FailureSummary {
            last,
            in_a_row: 0,
            ages: Vec::new(),
            onset_age: 0,
            has_high_share: true,
            is_ongoing: true,
            is_outdated: false,
        });

        Summary { success_age, response_age: success_age, rejection: None, failures }
    }
}

impl Evidence {
    /// Whether a success at this time would add nothing.
    #[inline(always)]
    pub(crate) fn skips_success(&self, now: Millis) -> bool {
        now < self.skips_successes_until.load(Relaxed)
    }

    pub fn record(&self, visit: &Visit<'_>, outcome: Outcome) {
        match outcome {
            Outcome::Success => self.record_success(visit),
            Outcome::Rejection(_) => {
                self.rejection.store(outcome);
                self.record_response(visit.ended);
            }
            Outcome::Failure(RequestFailure::Abandoned) if !self.was_response_overdue(visit) => {}
            Outcome::Failure(failure) => self.record_failure(visit, failure),
        }
    }

    /// Records that an instance was replaced or has come back. The failures so far count again only if another follows.
    pub fn record_instance_change(&self, now: Millis) {
        // The first requests of a route find its first instances, and must count.
        if self.failures.get().is_some() || self.last_response.load(Relaxed) != 0 {
            self.instances_changed.store(now, Relaxed);
        }
    }

    /// `None` before the first outcome.
    pub fn summary(&self, now: Millis) -> Option<Summary> {
        let summary = Summary {
            success_age: age(&self.last_success, now),
            response_age: age(&self.last_response, now),
            rejection: self.rejection.load().rejection(),
            failures: self.failure_summary(now),
        };
        (summary.response_age.is_some() || summary.failures.is_some()).then_some(summary)
    }

    fn record_success(&self, visit: &Visit<'_>) {
        let page = Page::of(visit.target);
        let failures = self.failures.get();

        // A frozen application also responds late when it continues.
        let ends_outage = failures.is_some_and(|it| it.in_a_row.load(Relaxed) >= FAILURES_IN_A_ROW as u64);
        if visit.is_long() && !visit.is_navigation && !ends_outage {
            self.has_long_polls_until.store(visit.ended + LONG_POLL_MEMORY, Relaxed);
        }

        if failures.is_none_or(|it| it.share.is_zero()) {
            self.skips_successes_until.store(visit.ended + SUCCESS_INTERVAL, Relaxed);
        }
        if let Some(failures) = failures {
            failures.pages.remove(page);
        }
        self.last_success.store(visit.ended, Relaxed);
        self.last_success_page.store(page.0, Relaxed);
        self.record_response(visit.ended);
    }

    fn record_response(&self, now: Millis) {
        self.last_response.store(now, Relaxed);
        if let Some(failures) = self.failures.get() {
            failures.in_a_row.store(0, Relaxed);
            failures.share.record_response(now);
        }
    }

    fn record_failure(&self, visit: &Visit<'_>, failure: RequestFailure) {
        // The request may have hung on an instance that was replaced meanwhile.
        let is_unanswered = !matches!(failure, RequestFailure::Status(_) | RequestFailure::AuthUnavailable);
        if is_unanswered && visit.began < self.instances_changed.load(Relaxed) {
            return;
        }
        self.skips_successes_until.store(0, Relaxed);

        let failures = self.failures.get_or_init(Box::default);
        let earlier = failures.in_a_row.fetch_add(1, Relaxed);
        failures.last.store(Outcome::Failure(failure));
        failures.share.record_failure(earlier, visit.ended);

        let mut time = visit.ended;
        for slot in &failures.times {
            time = slot.swap(time, Relaxed);
        }

        let broken_since = failures.pages.insert(Page::of(visit.target), visit.ended);
        if earlier == 0 {
            failures.onset.store(broken_since, Relaxed);
        } else {
            failures.onset.fetch_max(broken_since, Relaxed);
        }
    }

    /// Tells a client that gave up on a frozen application from one that cancelled a request or ended a long poll.
    fn was_response_overdue(&self, visit: &Visit<'_>) -> bool {
        let has_served_others = self.last_response.load(Relaxed) > visit.began;
        if !visit.is_long() || has_served_others {
            return false;
        }
        if visit.is_navigation {
            return true;
        }
        if visit.ended < self.has_long_polls_until.load(Relaxed) {
            return false;
        }

        // `/events` may be a long poll that has never had anything to report. It is none if it has just worked, like `/health`.
        let page = Page::of(visit.target);
        if page.0 == self.last_success_page.load(Relaxed) {
            return true;
        }

        // Otherwise only further paths that hang are evidence.
        let pages = &self.failures.get_or_init(Box::default).pages;
        let is_further_path = !pages.is_empty() && !pages.contains(page);
        pages.insert(page, visit.ended);
        is_further_path
    }

    fn failure_summary(&self, now: Millis) -> Option<FailureSummary> {
        let failures = self.failures.get()?;
        let in_a_row = failures.in_a_row.load(Relaxed);
        let has_high_share = failures.share.is_high(in_a_row);
        if in_a_row == 0 && !has_high_share {
            return None;
        }

        let last = failures.last.load().failure()?;
        let has_new_instances = self.instances_changed.load(Relaxed) > failures.times[0].load(Relaxed);
        Some(FailureSummary {
            last,
            in_a_row,
            ages: failures.times.iter().take(in_a_row as usize).filter_map(|time| age(time, now)).collect(),
            onset_age: age(&failures.onset, now)?,
            has_high_share,
            is_ongoing: failures.share.is_ongoing(now),
            is_outdated: has_new_instances && last != RequestFailure::AuthUnavailable,
        })
    }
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

fn age(time: &AtomicU64, now: Millis) -> Option<Millis> {
    let time = time.load(Relaxed);
    (time != 0).then(|| now.saturating_sub(time))
}
