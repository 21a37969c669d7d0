//! The memory of failures: how often a name failed, why, and when it may be tried again.

use std::collections::BTreeMap;
use std::time::Duration;

use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use crate::config::challenge::Challenge;
use crate::config::rate_limits::{Limit, later};
use crate::error::OrderErrorKind;
use crate::schedule::backoff::Backoff;
use crate::schedule::ca_selection::TRIES;
use crate::schedule::dns_switch::DnsState;
use crate::schedule::request::Wish;
use crate::schedule::request_result::RequestResult;
use crate::schedule::settings_change::TriedSettings;
use crate::storage::record::{self, RecordError};
use crate::storage::timestamp;

/// Failures of one name since its last success. Stored, so that a restart forgets nothing.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Attempts {
    /// Failures in a row, at least 1.
    pub failures: u32,
    /// How many of them were the authority saying no; the others did not reach it.
    pub refusals: u32,
    /// What went wrong last, and the error of each challenge type that has failed; one line, never holds a secret. At most
    /// 1 KiB for each.
    pub last_error: String,
    /// When it went wrong last.
    #[serde(with = "timestamp")]
    pub last_at: Timestamp,
    /// Not to be tried before this time.
    #[serde(with = "timestamp")]
    pub next_at: Timestamp,
    /// How many seconds later that was, at most.
    #[serde(default = "longest_wait")]
    pub(crate) wait: u64,
    /// What a person had asked for then: [`Wish::at`].
    #[serde(with = "timestamp::optional", default, skip_serializing_if = "Option::is_none")]
    pub(crate) wish: Option<Timestamp>,
    /// By which kind of challenge the name could not be proven last; the next try begins with another kind.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub challenge: Option<Challenge>,
    /// What CAs answered for reasons of their own, by directory.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub cas: BTreeMap<String, AtCa>,
    /// What went wrong last was a revocation that will not be tried again.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub revocation: bool,
    /// The cause of the last failure, where it changes the next attempt.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) cause: Option<Cause>,
    /// Set at the first failed validation, if the probe is on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) dns: Option<Box<DnsState>>,
    /// Whether the last attempt was at an ACME CA. Its backoff does not delay the internal CA.
    #[serde(default = "was_at_acme")]
    pub(crate) at_acme: bool,
    /// When the failed validations no longer count against [`FAILED_VALIDATIONS`].
    #[serde(with = "timestamp", default)]
    pub(crate) validations_until: Timestamp,
    /// How many challenge types the pending request has yet to try.
    #[serde(default)]
    pub(crate) untried: u8,
    /// The challenge type and the kind of each error in `last_error`. The error to fix comes first. Empty in older records.
    #[serde(default)]
    pub error_kinds: Vec<(Option<Challenge>, OrderErrorKind)>,
    /// While the DNS provider fails, an attempt before this time does not continue with another challenge type.
    #[serde(with = "timestamp", default)]
    pub(crate) other_types_at: Timestamp,
    /// How often the CA has not found a TXT record.
    #[serde(default)]
    pub(crate) txt_misses: u8,
    #[serde(default)]
    pub(crate) settings: TriedSettings,
    /// The failures of the request in `wish`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) request: Option<Box<RequestResult>>,
}

/// For records without the field. If that is wrong, it costs one early attempt at the internal CA.
fn was_at_acme() -> bool {
    true
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Cause {
    /// The validation failed, and one at the name's addresses may succeed after a DNS switch.
    Validation,
    /// The order made no progress at the CA or in the DNS.
    Timeout,
}

/// Failures of one name at one CA, for reasons of the CA's own.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AtCa {
    /// Failures in a row, at least 1.
    pub failures: u32,
    /// The name is not ordered there before.
    #[serde(with = "timestamp")]
    pub next_at: Timestamp,
    /// How many seconds after the failure that was.
    #[serde(default = "longest_wait")]
    pub(crate) wait: u64,
}

/// Of records that do not tell.
fn longest_wait() -> u64 {
    RETRY_AFTER_MAX.as_secs()
}

/// One failure, as far as it matters for the next try.
#[derive(Debug, Clone)]
pub(crate) struct Failure {
    pub(crate) error: String,
    pub(crate) kind: FailureKind,
    /// The authority asked not to be bothered before.
    pub(crate) retry_at: Option<Timestamp>,
    /// By which kind of challenge the name could not be proven.
    pub(crate) challenge: Option<Challenge>,
    /// Whether the CA has tried that challenge. An error of the DNS provider comes before that.
    pub(crate) is_validation: bool,
    /// How many challenge types the name has, if `challenge` is set.
    pub(crate) types: usize,
    /// The CA whose own reason it was, by its directory, if it was one's.
    pub(crate) ca: Option<String>,
    /// It ends a revocation.
    pub(crate) revocation: bool,
}

#[cfg(test)]
impl Failure {
    /// One that has nothing to do with challenges.
    pub(crate) fn new(error: String, kind: FailureKind, retry_at: Option<Timestamp>) -> Self {
        Self { error, kind, retry_at, challenge: None, is_validation: false, types: 0, ca: None, revocation: false }
    }
}

/// Who failed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum FailureKind {
    /// The authority said no: trying costs something there.
    Refused,
    /// The authority or the store did not answer: trying is free.
    Unreachable,
}

impl FailureKind {
    /// The value of the metrics' label `result`.
    pub(crate) fn label(self) -> &'static str {
        match self {
            Self::Refused => "refused",
            Self::Unreachable => "unreachable",
        }
    }
}

impl Attempts {
    /// The stored form, behind a version byte.
    pub fn encode(&self) -> Vec<u8> {
        record::encode(self)
    }

    /// Reads any stored version.
    pub fn decode(bytes: &[u8]) -> Result<Self, RecordError> {
        record::decode(bytes)
    }

    /// The same, without what no clock that is right can have written: one that was ahead must not hold the name back for
    /// longer than the failure did.
    #[must_use]
    pub fn corrected(mut self, now: Timestamp) -> Self {
        let latest = |wait| later(now, Duration::from_secs(wait));
        self.last_at = self.last_at.min(now);
        self.next_at = self.next_at.min(latest(self.wait));
        self.other_types_at = self.other_types_at.min(later(now, Backoff::REFUSED.longest()));
        for at in self.cas.values_mut() {
            at.next_at = at.next_at.min(latest(at.wait));
        }
        self
    }

    /// Whether the last failure holds back what was asked for, if anything was: it does if that was tried.
    pub(crate) fn count_for(&self, wish: Option<&Wish>) -> bool {
        wish.is_none_or(|wish| self.wish == Some(wish.at))
    }

    /// The memory after one more `failure` at `now`. `spread` in `0.0..1.0` is the jitter. `left` is how long the
    /// present certificate still holds: waits shrink with it, so that there are tries before its end.
    ///
    /// Refusals and silences wait by their own counts: a CA that was away for a day must not push a name
    /// into the long waits meant for names that the CA refuses. Each challenge type gets its first try soon.
    pub(crate) fn after(
        earlier: Option<&Self>,
        failure: &Failure,
        now: Timestamp,
        spread: f64,
        left: Option<Duration>,
    ) -> Self {
        let failures = earlier.map_or(0, |attempts| attempts.failures);
        let refusals = earlier.map_or(0, |attempts| attempts.refusals);
        let silences = failures.saturating_sub(refusals);
        let (refusals, delay) = match failure.kind {
            FailureKind::Refused => {
                let refusals = refusals.saturating_add(1);
                let backoff = if (refusals as usize) < failure.types { Backoff::UNREACHABLE } else { Backoff::REFUSED };
                // A rate limit ends when the CA says, however often it was hit.
                (refusals, backoff.delay(if failure.retry_at.is_some() { 1 } else { refusals }, spread))
            }
            FailureKind::Unreachable => {
                let silences = silences.saturating_add(1);
                (refusals, Backoff::UNREACHABLE.delay(silences, spread))
            }
        };
        let delay = left.map_or(delay, |left| delay.min((left / 8).max(SHORTENED_MIN)));
        let asked = failure.retry_at.unwrap_or(now).min(later(now, RETRY_AFTER_MAX));
        let mut validations_until = earlier.map_or(Timestamp::UNIX_EPOCH, |attempts| attempts.validations_until);
        if failure.is_validation {
            validations_until = FAILED_VALIDATIONS.spent(validations_until, now);
        }
        let next_at = later(now, delay).max(asked).max(next_validation(validations_until, now));
        // Rounded up.
        let wait = next_at.duration_since(now).as_secs().unsigned_abs() + 1;
        let mut cas = earlier.map(|attempts| attempts.cas.clone()).unwrap_or_default();
        if let Some(directory) = &failure.ca {
            let failures = cas.get(directory).map_or(0, |at| at.failures).saturating_add(1);
            // What may pass in a moment is no reason to go elsewhere, unless it happens again and again.
            let passing = failure.kind == FailureKind::Unreachable && failures < TRIES;
            let next_at = if passing { now } else { next_at };
            cas.insert(directory.clone(), AtCa { failures, next_at, wait });
        }
        Self {
            failures: failures.saturating_add(1),
            refusals,
            last_error: one_line(&failure.error),
            last_at: now,
            next_at,
            wait,
            wish: None,
            challenge: failure.challenge.or_else(|| earlier.and_then(|attempts| attempts.challenge)),
            cas,
            revocation: failure.revocation,
            cause: None,
            dns: earlier.and_then(|attempts| attempts.dns.clone()),
            at_acme: false,
            validations_until,
            untried: 0,
            error_kinds: Vec::new(),
            other_types_at: earlier.map(|attempts| attempts.other_types_at).unwrap_or_default(),
            txt_misses: earlier.map_or(0, |attempts| attempts.txt_misses),
            settings: earlier.map(|attempts| attempts.settings.clone()).unwrap_or_default(),
            request: None,
        }
    }

    /// Notes the request that was pending at this `failure`. A person may have fixed any of the name's challenge `types`, so
    /// each request tries all of them without the backoff, within the limit on failed validations.
    pub(crate) fn note_request(
        &mut self,
        wish: Option<Timestamp>,
        earlier: Option<&Self>,
        failure: &Failure,
        types: usize,
    ) {
        self.wish = wish;
        if wish.is_none() {
            return;
        }
        let all = u8::try_from(types).unwrap_or(u8::MAX);
        let untried = earlier.filter(|earlier| earlier.wish == wish).map_or(all, |earlier| earlier.untried);
        let is_of_challenge = failure.challenge.is_some();
        self.untried = untried.saturating_sub(u8::from(is_of_challenge));
        if is_of_challenge && self.untried > 0 && failure.retry_at.is_none() && failure.ca.is_none() {
            let soon = later(self.last_at, Backoff::UNREACHABLE.delay(1, 0.0));
            self.next_at = self.next_at.min(soon.max(next_validation(self.validations_until, self.last_at)));
        }
    }

    /// Until when the CA with this directory has sent the name away.
    pub(crate) fn held_until(&self, directory: &str) -> Option<Timestamp> {
        self.cas.get(directory).map(|at| at.next_at)
    }
}

#[cfg(test)]
impl Attempts {
    /// One failure that holds nothing back.
    pub(crate) fn at_the_beginning(now: Timestamp) -> Self {
        let failure = Failure::new(String::new(), FailureKind::Unreachable, None);
        Self { next_at: now, ..Self::after(None, &failure, now, 0.0, None) }
    }

    pub(crate) fn hold(&mut self, directory: &str, next_at: Timestamp) {
        self.cas.insert(directory.to_owned(), AtCa { failures: 1, next_at, wait: longest_wait() });
    }
}

/// The earliest time after a failure at which a validation stays within [`FAILED_VALIDATIONS`].
pub(super) fn next_validation(validations_until: Timestamp, failed_at: Timestamp) -> Timestamp {
    FAILED_VALIDATIONS.free_at(validations_until).min(later(failed_at, FAILED_VALIDATIONS.interval()))
}

/// Let's Encrypt's limit for one name.
const FAILED_VALIDATIONS: Limit = Limit { count: 5, window: Duration::from_hours(1) };

/// A longer `Retry-After` is cut to this: no published limit is longer than a week.
const RETRY_AFTER_MAX: Duration = Duration::from_hours(7 * 24);

/// Waits are not shortened below this: Let's Encrypt blocks a name after five failed validations an hour.
const SHORTENED_MIN: Duration = Duration::from_mins(20);

const ERROR_BYTES_MAX: usize = 1024;

/// The text as one line without control characters, cut at a character boundary.
pub(crate) fn one_line(text: &str) -> String {
    let mut line = String::new();
    for character in text.trim().chars() {
        if line.len() + character.len_utf8() > ERROR_BYTES_MAX {
            break;
        }
        line.push(if character.is_control() { ' ' } else { character });
    }
    line
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use proptest::prelude::*;

    use super::*;

    fn failure(kind: FailureKind) -> Failure {
        Failure::new("no route to host".to_owned(), kind, None)
    }

    fn seconds_until_next(attempts: &Attempts) -> i64 {
        attempts.next_at.as_second() - attempts.last_at.as_second()
    }

    #[test]
    fn an_outage_does_not_lengthen_the_waits_for_refusals() {
        let now = Timestamp::from_second(1_800_000_000).unwrap();
        let mut attempts = None;
        for _ in 0..50 {
            let failure = failure(FailureKind::Unreachable);
            attempts = Some(Attempts::after(attempts.as_ref(), &failure, now, 0.0, None));
        }
        assert_eq!(seconds_until_next(attempts.as_ref().unwrap()), 15 * 60);
        let refused = failure(FailureKind::Refused);
        let attempts = Attempts::after(attempts.as_ref(), &refused, now, 0.0, None);
        assert_eq!(seconds_until_next(&attempts), 30);
        assert_eq!((attempts.failures, attempts.refusals), (51, 1));
    }

    #[test]
    fn another_kind_of_challenge_follows_soon_but_only_once() {
        let now = Timestamp::from_second(1_800_000_000).unwrap();
        let by = |challenge| Failure { challenge: Some(challenge), types: 2, ..failure(FailureKind::Refused) };
        let first = Attempts::after(None, &by(Challenge::Http01), now, 0.0, None);
        assert_eq!((seconds_until_next(&first), first.challenge), (5, Some(Challenge::Http01)));
        let second = Attempts::after(Some(&first), &by(Challenge::TlsAlpn01), now, 0.0, None);
        assert_eq!((seconds_until_next(&second), second.challenge), (150, Some(Challenge::TlsAlpn01)));
        // What is no failure of a challenge does not forget it.
        let third = Attempts::after(Some(&second), &failure(FailureKind::Unreachable), now, 0.0, None);
        assert_eq!(third.challenge, Some(Challenge::TlsAlpn01));
        assert_eq!(Attempts::decode(&third.encode()).unwrap(), third);
    }

    #[test]
    fn a_ca_is_left_after_a_few_failures_or_at_once_when_it_refuses() {
        let now = Timestamp::from_second(1_800_000_000).unwrap();
        let (here, there) = ("https://a.example/d", "https://b.example/d");
        let at = |ca: &str, kind| Failure { ca: Some(ca.to_owned()), ..failure(kind) };
        let held = |attempts: &Attempts, ca| attempts.held_until(ca).map(|until| until.as_second() - now.as_second());
        let mut attempts = Attempts::after(None, &failure(FailureKind::Refused), now, 0.0, None);
        assert_eq!(held(&attempts, here), None, "that was the name's own fault");
        for expected in [0, 0, 20] {
            attempts = Attempts::after(Some(&attempts), &at(here, FailureKind::Unreachable), now, 0.0, None);
            assert_eq!((held(&attempts, here), held(&attempts, there)), (Some(expected), None));
        }
        attempts = Attempts::after(Some(&attempts), &at(there, FailureKind::Refused), now, 0.0, None);
        assert_eq!((held(&attempts, here), held(&attempts, there)), (Some(20), Some(150)));
        assert_eq!(Attempts::decode(&attempts.encode()).unwrap(), attempts);
    }

    #[test]
    fn a_clock_that_was_ahead_holds_nobody_back_for_longer_than_the_failure_did() {
        let at = |second: i64| Timestamp::from_second(1_800_000_000 + second).unwrap();
        let ahead = at(400 * 86_400);
        let refused = Failure { ca: Some("https://a.example/d".to_owned()), ..failure(FailureKind::Refused) };
        let written = Attempts::after(None, &refused, ahead, 0.0, None);
        let read = Attempts::decode(&written.encode()).unwrap().corrected(at(0));
        let held = read.held_until("https://a.example/d").unwrap();
        assert!(read.next_at <= at(31) && held <= at(31) && read.last_at == at(0), "{read:?}");
        // What a clock that is right has written stays, whenever it is read.
        for later in [0, 10, 1_000] {
            let written = Attempts::after(None, &refused, at(0), 0.0, None);
            assert_eq!(written.clone().corrected(at(later)), written);
        }
    }

    #[test]
    fn a_failure_holds_back_the_wish_that_was_tried_alone() {
        let at = |second: i64| Timestamp::from_second(1_800_000_000 + second).unwrap();
        let wish = |second| Wish { at: at(second), revoke: None };
        // The clock of the node that was asked may be ahead or behind.
        for asked in [-3_000, 3_000] {
            let failed = Attempts::after(None, &failure(FailureKind::Refused), at(0), 0.0, None);
            assert!(failed.count_for(None) && !failed.count_for(Some(&wish(asked))));
            let tried = Attempts { wish: Some(at(asked)), ..failed };
            assert!(tried.count_for(Some(&wish(asked))) && !tried.count_for(Some(&wish(asked + 1))));
            assert_eq!(Attempts::decode(&tried.encode()).unwrap(), tried);
        }
    }

    #[test]
    fn retry_after_is_obeyed_when_it_is_later_and_sane() {
        let now = Timestamp::from_second(1_800_000_000).unwrap();
        let mut refused = failure(FailureKind::Refused);
        for (retry_after, expected) in [(5, 30), (3600, 3600), (86_400 * 365, 86_400 * 7)] {
            refused.retry_at = Some(Timestamp::from_second(1_800_000_000 + retry_after).unwrap());
            let attempts = Attempts::after(None, &refused, now, 0.0, None);
            assert_eq!(seconds_until_next(&attempts), expected);
        }
    }

    #[test]
    fn decodes_the_first_released_format() {
        let stored = b"\x01{\"failures\":3,\"refusals\":2,\"last_error\":\"no such name\",\
            \"last_at\":\"2026-01-02T03:04:05Z\",\"next_at\":\"2026-01-02T03:16:35Z\"}";
        let attempts = Attempts::decode(stored).unwrap();
        assert_eq!((attempts.failures, attempts.refusals), (3, 2));
        assert_eq!(seconds_until_next(&attempts), 750);
        assert_eq!(Attempts::decode(&attempts.encode()).unwrap(), attempts);
    }

    proptest! {
        #[test]
        fn errors_become_one_bounded_line(error in ".{0,3000}") {
            let line = one_line(&error);
            prop_assert!(line.len() <= ERROR_BYTES_MAX);
            prop_assert!(!line.contains(char::is_control));
        }

        #[test]
        fn decoding_never_panics(bytes in proptest::collection::vec(any::<u8>(), 0..200)) {
            let _ = Attempts::decode(&bytes);
            let _ = crate::Certificate::decode(&bytes);
        }
    }
}
