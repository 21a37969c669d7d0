//! The record of a name after a failed attempt, and with it the time of the next attempt: pure decisions.

use std::collections::BTreeMap;
use std::time::Duration;

use jiff::Timestamp;

use crate::config::rate_limits::{Limit, later};
use crate::schedule::attempts::{AtCa, Attempts, RETRY_AFTER_MAX};
use crate::schedule::backoff;
use crate::schedule::ca_selection::TRIES;
use crate::schedule::failure::{FailedAttempt, Failure, FailureKind};

/// Let's Encrypt's limit for one name.
const FAILED_VALIDATIONS: Limit = Limit { count: 5, window: Duration::from_hours(1) };

/// Waits are not shortened below this: Let's Encrypt blocks a name after five failed validations an hour.
const SHORTENED_MIN: Duration = Duration::from_mins(20);

impl Attempts {
    /// The record after `attempt`. `earlier` is the record before it, if the name has failed since its last success.
    pub(crate) fn after(earlier: Option<&Self>, attempt: &FailedAttempt) -> Self {
        let failure = &attempt.failure;
        let now = attempt.at;
        let failures = earlier.map_or(0, |earlier| earlier.failures).saturating_add(1);
        let is_refusal = failure.kind == FailureKind::Refused;
        let refusals = earlier.map_or(0, |earlier| earlier.refusals).saturating_add(is_refusal.into());

        let mut validations_until = earlier.map_or(Timestamp::UNIX_EPOCH, |earlier| earlier.validations_until);
        if failure.is_validation {
            validations_until = FAILED_VALIDATIONS.spent(validations_until, now);
        }

        let asked_by_ca = failure.retry_at.unwrap_or(now).min(later(now, RETRY_AFTER_MAX));
        let after_backoff = later(now, backoff(attempt, failures, refusals));
        let next_at = after_backoff.max(asked_by_ca).max(next_validation(validations_until, now));
        // Rounded up.
        let wait = next_at.duration_since(now).as_secs().unsigned_abs() + 1;

        // The counts of a manual request go on only while the same request is pending.
        let of_same_request = earlier.filter(|earlier| earlier.wish == attempt.request);
        let request_result = || of_same_request.and_then(|earlier| earlier.request.clone()).unwrap_or_default();

        Self {
            failures,
            refusals,
            last_error: attempt.errors.text.clone(),
            last_at: now,
            next_at,
            wait,
            wish: attempt.request,
            challenge: failure.challenge.or_else(|| earlier?.challenge),
            cas: failures_by_ca(earlier, attempt, next_at, wait),
            revocation: failure.revocation,
            cause: attempt.cause,
            dns: earlier.and_then(|earlier| earlier.dns.clone()),
            at_acme: attempt.is_at_acme,
            validations_until,
            untried: untried_types(of_same_request, attempt),
            error_kinds: attempt.errors.kinds.clone(),
            other_types_at: earlier.map(|earlier| earlier.other_types_at).unwrap_or_default(),
            txt_misses: earlier.map_or(0, |earlier| earlier.txt_misses).saturating_add(attempt.has_missed_txt.into()),
            settings: earlier.map(|earlier| earlier.settings.clone()).unwrap_or_default(),
            request: attempt.request.map(|_| request_result()),
        }
    }

    /// A person may have fixed any of the name's challenge types. So after this `failure`, a manual request tries its
    /// remaining types without the backoff, within the limit on failed validations.
    pub(crate) fn hurry_untried_types(&mut self, failure: &Failure) {
        let is_held_by_ca = failure.retry_at.is_some() || failure.ca.is_some();
        if failure.challenge.is_some() && self.untried > 0 && !is_held_by_ca {
            let soon = later(self.last_at, backoff::UNREACHABLE.delay(1, 0.0));
            self.next_at = self.next_at.min(soon.max(next_validation(self.validations_until, self.last_at)));
        }
    }
}

/// The wait after `attempt`, which both counts include.
fn backoff(attempt: &FailedAttempt, failures: u32, refusals: u32) -> Duration {
    let failure = &attempt.failure;
    let delay = match failure.kind {
        // By its own count, or a day's outage of the CA would lead to the long waits for names that the CA refuses.
        FailureKind::Unreachable => {
            backoff::UNREACHABLE.delay(failures.saturating_sub(refusals).max(1), attempt.jitter)
        }
        FailureKind::Refused => {
            // Each challenge type gets its first attempt soon.
            let has_untried_type = failure.challenge.is_some() && (refusals as usize) < attempt.challenge_types;
            let backoff = if has_untried_type { backoff::UNREACHABLE } else { backoff::REFUSED };
            // A rate limit ends when the CA says, however often it was hit.
            backoff.delay(if failure.retry_at.is_some() { 1 } else { refusals }, attempt.jitter)
        }
    };

    // The waits shrink with the certificate's remaining time, so that several attempts fit in before it expires.
    attempt.validity_left.map_or(delay, |left| delay.min((left / 8).max(SHORTENED_MIN)))
}

fn failures_by_ca(
    earlier: Option<&Attempts>,
    attempt: &FailedAttempt,
    next_at: Timestamp,
    wait: u64,
) -> BTreeMap<String, AtCa> {
    let mut cas = earlier.map(|earlier| earlier.cas.clone()).unwrap_or_default();
    if let Some(directory) = &attempt.failure.ca {
        let failures = cas.get(directory).map_or(0, |at| at.failures).saturating_add(1);
        // An outage may end in a moment. The name moves to another CA only after several failures.
        let stays = attempt.failure.kind == FailureKind::Unreachable && failures < TRIES;
        let next_at = if stays { attempt.at } else { next_at };
        cas.insert(directory.clone(), AtCa { failures, next_at, wait });
    }
    cas
}

/// How many challenge types the manual request has yet to try. Zero without a request.
fn untried_types(of_same_request: Option<&Attempts>, attempt: &FailedAttempt) -> u8 {
    if attempt.request.is_none() {
        return 0;
    }
    let all = u8::try_from(attempt.challenge_types).unwrap_or(u8::MAX);
    let untried = of_same_request.map_or(all, |earlier| earlier.untried);
    untried.saturating_sub(attempt.failure.challenge.is_some().into())
}

/// The earliest time after a failure at which a validation stays within [`FAILED_VALIDATIONS`].
pub(super) fn next_validation(validations_until: Timestamp, failed_at: Timestamp) -> Timestamp {
    FAILED_VALIDATIONS.free_at(validations_until).min(later(failed_at, FAILED_VALIDATIONS.interval()))
}
