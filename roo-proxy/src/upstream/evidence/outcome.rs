//! What one request says about its route.

use std::sync::atomic::AtomicU16;
use std::sync::atomic::Ordering::Relaxed;

use serde::{Deserialize, Serialize};

use super::Millis;
use crate::message::failure::Failure;
use crate::upstream::instance::Cause;

/// When a request or a check began, and when its outcome was known.
#[derive(Clone, Copy)]
pub struct RequestTimes {
    pub(super) began: Millis,
    pub(super) ended: Millis,
}

impl RequestTimes {
    pub fn new(began: Millis, ended: Millis) -> RequestTimes {
        RequestTimes { began, ended }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    Success,
    Rejection(Rejection),
    Failure(RequestFailure),
}

/// A response that is no failure, but does not show that the site works.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Rejection {
    BadRequest,
    NotFound,
    RedirectToItself,
    /// The forward auth service responded with 400 or 404.
    AuthService,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RequestFailure {
    /// The upstream's own 5xx.
    Status(u16),
    /// The client left before the response head. That causes a check, and is not counted.
    Abandoned,
    Timeout,
    /// The response is missing or truncated.
    Reset,
    InvalidResponse,
    /// There was no instance, or none accepted a connection.
    Unconnected,
    NotStarted,
    AuthUnavailable,
    /// The client got an expired response from the cache instead.
    HiddenByCache,
}

impl Outcome {
    /// Of an upstream's response. `None` if it only refuses an unusual method, as scanners send them.
    pub(crate) fn of_status(status: u16, method: &str) -> Option<Outcome> {
        match status {
            400 => Some(Outcome::Rejection(Rejection::BadRequest)),
            404 => Some(Outcome::Rejection(Rejection::NotFound)),
            501 if method != "GET" => None,
            500.. => Some(Outcome::Failure(RequestFailure::Status(status))),
            _ => Some(Outcome::Success),
        }
    }

    /// Of a response with this error code. `None` for Roo's own refusals.
    pub(crate) fn of_error(code: &str, status: u16) -> Option<Outcome> {
        let failure = match code {
            "auth-denied" if matches!(status, 400 | 404) => return Some(Outcome::Rejection(Rejection::AuthService)),
            "auth-unavailable" => RequestFailure::AuthUnavailable,
            "service-not-started" => RequestFailure::NotStarted,
            "upstream-status" if status < 500 => RequestFailure::HiddenByCache,
            "upstream-status" => RequestFailure::Status(status),
            "upstream-timeout" => RequestFailure::Timeout,
            "upstream-reset" => RequestFailure::Reset,
            "upstream-invalid-response" => RequestFailure::InvalidResponse,
            "no-upstream"
            | "no-healthy-upstream"
            | "upstream-unresolved"
            | "upstream-forbidden"
            | "upstream-refused"
            | "upstream-tls" => RequestFailure::Unconnected,
            _ => return None,
        };
        Some(Outcome::Failure(failure))
    }

    /// Of a response whose body has failed. A status stands for a gRPC server error.
    pub(crate) fn of_failed_body(cause: Cause, method: &str) -> Option<Outcome> {
        match cause {
            Cause::Status(status) => Outcome::of_status(status, method),
            Cause::Unanswered(Failure::Timeout) => Some(Outcome::Failure(RequestFailure::Timeout)),
            Cause::Unanswered(_) | Cause::Unconnected(_) | Cause::Slow => Some(Outcome::Failure(RequestFailure::Reset)),
        }
    }

    pub fn failure(self) -> Option<RequestFailure> {
        if let Outcome::Failure(failure) = self { Some(failure) } else { None }
    }

    pub(super) fn rejection(self) -> Option<Rejection> {
        if let Outcome::Rejection(rejection) = self { Some(rejection) } else { None }
    }
}

/// Holds a status of 500 or more, or else an index of [`WITHOUT_STATUS`].
#[derive(Default)]
pub(super) struct AtomicOutcome(AtomicU16);

const WITHOUT_STATUS: [Outcome; 13] = [
    Outcome::Success,
    Outcome::Rejection(Rejection::BadRequest),
    Outcome::Rejection(Rejection::NotFound),
    Outcome::Rejection(Rejection::RedirectToItself),
    Outcome::Rejection(Rejection::AuthService),
    Outcome::Failure(RequestFailure::Abandoned),
    Outcome::Failure(RequestFailure::Timeout),
    Outcome::Failure(RequestFailure::Reset),
    Outcome::Failure(RequestFailure::InvalidResponse),
    Outcome::Failure(RequestFailure::Unconnected),
    Outcome::Failure(RequestFailure::NotStarted),
    Outcome::Failure(RequestFailure::AuthUnavailable),
    Outcome::Failure(RequestFailure::HiddenByCache),
];

impl AtomicOutcome {
    pub(super) fn store(&self, outcome: Outcome) {
        let number = match outcome {
            Outcome::Failure(RequestFailure::Status(status)) => status,
            _ => WITHOUT_STATUS.iter().position(|known| *known == outcome).unwrap_or_default() as u16,
        };
        debug_assert_eq!(Self::decode(number), outcome);
        self.0.store(number, Relaxed);
    }

    pub(super) fn load(&self) -> Outcome {
        Self::decode(self.0.load(Relaxed))
    }

    fn decode(number: u16) -> Outcome {
        let listed = WITHOUT_STATUS.get(usize::from(number)).copied();
        listed.unwrap_or(Outcome::Failure(RequestFailure::Status(number)))
    }
}
