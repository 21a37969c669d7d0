//! One failed attempt, as far as it matters for the next attempt.

use std::time::Duration;

use jiff::Timestamp;

use crate::config::challenge::Challenge;
use crate::error::OrderErrorKind;
use crate::schedule::attempts::Cause;

pub(super) const ERROR_BYTES_MAX: usize = 1024;

/// A failure with its circumstances: all that [`Attempts::after`](super::attempts::Attempts::after) needs.
pub(crate) struct FailedAttempt {
    pub(crate) failure: Failure,
    pub(crate) at: Timestamp,
    /// In `0.0..1.0`.
    pub(crate) jitter: f64,
    /// How long the name's certificate is still valid, if it has one.
    pub(crate) validity_left: Option<Duration>,
    /// How many challenge types the name has to try.
    pub(crate) challenge_types: usize,
    pub(crate) is_at_acme: bool,
    /// Whether the CA has not found the TXT record.
    pub(crate) has_missed_txt: bool,
    pub(crate) cause: Option<Cause>,
    pub(crate) errors: Errors,
    /// When the manual request was made that was pending as the attempt began.
    pub(crate) request: Option<Timestamp>,
}

impl FailedAttempt {
    /// An attempt that has failed before it chose a CA, and that no person has asked for.
    pub(crate) fn new(failure: Failure, at: Timestamp, jitter: f64) -> Self {
        Self {
            errors: Errors { text: one_line(&failure.error), kinds: Vec::new() },
            failure,
            at,
            jitter,
            validity_left: None,
            challenge_types: 0,
            is_at_acme: false,
            has_missed_txt: false,
            cause: None,
            request: None,
        }
    }
}

/// The errors that the user sees after an attempt, with the error to fix first.
pub(crate) struct Errors {
    pub(crate) text: String,
    /// The challenge type and the kind of each error in `text`.
    pub(crate) kinds: Vec<(Option<Challenge>, OrderErrorKind)>,
}

/// What an error says by itself.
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
    /// The directory of the CA, if the name has several CAs and the reason is the CA's own, such as an outage.
    pub(crate) ca: Option<String>,
    /// It ends a revocation.
    pub(crate) revocation: bool,
}

#[cfg(test)]
impl Failure {
    /// One that has nothing to do with challenges.
    pub(crate) fn new(error: String, kind: FailureKind, retry_at: Option<Timestamp>) -> Self {
        Self { error, kind, retry_at, challenge: None, is_validation: false, ca: None, revocation: false }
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
