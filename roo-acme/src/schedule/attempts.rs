//! The stored record of a name's failures: how often the name failed, why, and when it may be tried again.
//!
//! [`next_attempt`](super::next_attempt) computes the record after a failure.

use std::collections::BTreeMap;
use std::time::Duration;

use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use crate::config::challenge::Challenge;
use crate::config::rate_limits::later;
use crate::error::OrderErrorKind;
use crate::schedule::backoff;
use crate::schedule::dns_switch::DnsState;
use crate::schedule::request::Wish;
use crate::schedule::request_result::RequestResult;
use crate::schedule::settings_change::TriedSettings;
use crate::storage::record::{self, RecordError};
use crate::storage::timestamp;

/// A longer `Retry-After` is cut to this: no published limit is longer than a week.
pub(super) const RETRY_AFTER_MAX: Duration = Duration::from_hours(7 * 24);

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
    /// The seconds from `last_at` to `next_at`, rounded up. It bounds the wait if the clock was wrong.
    #[serde(default = "longest_wait")]
    pub(crate) wait: u64,
    /// The [`Wish::at`] of the manual request that was pending in the last attempt.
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
    /// When the failed validations no longer count against the CA's limit.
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
    /// The ACME and DNS settings that have failed.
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

/// For records without the field `wait`.
fn longest_wait() -> u64 {
    RETRY_AFTER_MAX.as_secs()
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

    /// The record with times that are possible at `now`. If the writer's clock was ahead, the name must not wait for longer
    /// than the failure asked for.
    #[must_use]
    pub fn corrected(mut self, now: Timestamp) -> Self {
        let latest = |wait| later(now, Duration::from_secs(wait));
        self.last_at = self.last_at.min(now);
        self.next_at = self.next_at.min(latest(self.wait));
        self.other_types_at = self.other_types_at.min(later(now, backoff::REFUSED.longest));
        for at in self.cas.values_mut() {
            at.next_at = at.next_at.min(latest(at.wait));
        }
        self
    }

    /// Whether the backoff applies while `wish` is pending. A manual request that has not been tried skips the backoff.
    pub(crate) fn count_for(&self, wish: Option<&Wish>) -> bool {
        wish.is_none_or(|wish| self.wish == Some(wish.at))
    }

    /// Until when the CA with this directory has sent the name away.
    pub(crate) fn held_until(&self, directory: &str) -> Option<Timestamp> {
        self.cas.get(directory).map(|at| at.next_at)
    }
}

#[cfg(test)]
impl Attempts {
    /// After a failure without jitter, in an attempt that has no other circumstances.
    pub(crate) fn after_failure(earlier: Option<&Self>, failure: &super::failure::Failure, now: Timestamp) -> Self {
        Self::after(earlier, &super::failure::FailedAttempt::new(failure.clone(), now, 0.0))
    }

    /// One failure that holds nothing back.
    pub(crate) fn at_the_beginning(now: Timestamp) -> Self {
        use super::failure::{Failure, FailureKind};

        let failure = Failure::new(String::new(), FailureKind::Unreachable, None);
        Self { next_at: now, ..Self::after_failure(None, &failure, now) }
    }

    pub(crate) fn hold(&mut self, directory: &str, next_at: Timestamp) {
        self.cas.insert(directory.to_owned(), AtCa { failures: 1, next_at, wait: longest_wait() });
    }
}
