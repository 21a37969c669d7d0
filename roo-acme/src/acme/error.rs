//! What can go wrong between us and the CA, sorted by what follows from it.

use std::time::Duration;

use instant_acme::{Error, Problem};
use roo_util::with_sources;

use super::http::HttpError;
use crate::error::AuthorityError;

/// A failed exchange with the CA.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Fault {
    /// No usable answer: network, TLS, time, or a server in trouble. Nothing is known to have happened.
    #[error("the request to the ACME CA failed: {reason}")]
    Unreachable { reason: String },
    /// The CA has an outage and says when to retry.
    #[error("the request to the ACME CA failed: {reason}")]
    Unavailable { reason: String, retry_after: Duration },
    /// The CA asks us to slow down.
    #[error("the ACME CA reports a rate limit: {reason}")]
    Limited { reason: String, retry_after: Option<Duration> },
    /// The CA said no.
    #[error("the ACME CA refused: {reason}")]
    Refused { reason: Refusal },
    /// The CA said no for a reason of its own; another one may well issue.
    #[error("the ACME CA refused: {reason}")]
    Unwilling { reason: Refusal },
    /// The CA does not know the order, or will never complete it.
    #[error("the order no longer exists at the ACME CA: {reason}")]
    OrderGone { reason: String },
    /// The CA does not know our account, or has deactivated it.
    #[error("the ACME CA no longer accepts the account: {reason}")]
    AccountGone { reason: String },
    /// The CA did not come to a decision in time; the order goes on.
    #[error("timed out waiting for the ACME CA")]
    Slow { retry_in: Option<Duration> },
    /// The CA does not know the profile.
    #[error("the ACME CA has no profile {wanted:?}, it offers {offered}: change --acme-profile")]
    Profile { wanted: String, offered: String },
    /// The CA does not tell when to renew.
    #[error("the ACME CA does not support renewal information (ARI)")]
    Silent,
    /// The CA offers no challenge that we can answer.
    #[error(
        "the ACME CA offers the challenges {offered:?} for this name, but only {wanted:?} are enabled; see \
         --acme-challenge"
    )]
    NotOffered { wanted: Vec<String>, offered: Vec<String> },
    /// A CA may spend one-time EAB credentials on a registration that it refuses for lack of a contact.
    #[error(
        "--acme-eab needs a contact address: set --acme-email. The EAB credentials were not sent, since they may work only once"
    )]
    NeedsContact,
    /// We are set up wrongly.
    #[error(transparent)]
    Setup(#[from] AuthorityError),
}

/// Why the CA has refused a request.
#[derive(Debug, Clone, thiserror::Error)]
#[error("{text}")]
pub(crate) struct Refusal {
    /// The problem type without its URN prefix, such as `caa`, if the CA has sent one.
    pub(crate) problem_type: Option<String>,
    pub(crate) text: String,
}

impl Refusal {
    pub(crate) fn with_hint(&self, hint: &str) -> Self {
        Self { problem_type: self.problem_type.clone(), text: format!("{} ({hint})", self.text) }
    }
}

impl From<String> for Refusal {
    fn from(text: String) -> Self {
        Self { problem_type: None, text }
    }
}

impl Fault {
    /// A refusal without a problem type.
    pub(crate) fn refused(text: impl Into<String>) -> Self {
        Self::Refused { reason: Refusal::from(text.into()) }
    }

    /// Whether the CA refused with a problem of this type (RFC 8555 section 6.7).
    pub(crate) fn is_of_type(&self, kind: &str) -> bool {
        matches!(self, Self::Refused { reason } | Self::Unwilling { reason } if reason.problem_type.as_deref() == Some(kind))
    }

    /// The delay that the CA has asked for.
    pub(crate) fn retry_after(&self) -> Option<Duration> {
        match self {
            Self::Unavailable { retry_after, .. } => Some(*retry_after),
            Self::Limited { retry_after, .. } | Self::Slow { retry_in: retry_after } => *retry_after,
            _ => None,
        }
    }
}

impl From<Error> for Fault {
    fn from(error: Error) -> Self {
        match error {
            Error::Api(problem) => Self::from(&problem),
            Error::Timeout(retry_at) => Self::Slow { retry_in: retry_at.map(from_now) },
            Error::Other(inner) => match inner.downcast::<HttpError>() {
                Ok(http) => Self::from(*http),
                Err(other) => unreachable(&*other),
            },
            Error::Json(error) => Self::Unreachable {
                reason: format!("its response is not ACME ({error}); is this the directory's URL?"),
            },
            other => unreachable(&other),
        }
    }
}

impl From<HttpError> for Fault {
    fn from(error: HttpError) -> Self {
        let reason = with_sources(&error);
        match error {
            HttpError::Busy { limited: true, retry_after, .. } => Self::Limited { reason, retry_after },
            HttpError::Busy { retry_after: Some(retry_after), .. } => Self::Unavailable { reason, retry_after },
            _ => Self::Unreachable { reason },
        }
    }
}

impl From<&Problem> for Fault {
    /// Sorts by the error types of RFC 8555 section 6.7.
    fn from(problem: &Problem) -> Self {
        let reason = describe(problem);
        let kind = problem.r#type.as_deref().unwrap_or_default();
        let kind = kind.strip_prefix(URN).unwrap_or(kind);
        let refusal = Refusal { problem_type: Some(kind.to_owned()), text: reason.clone() };

        match kind {
            "rateLimited" => Self::Limited { reason, retry_after: None },
            "accountDoesNotExist" => Self::AccountGone { reason },
            "serverInternal" | "badNonce" => Self::Unreachable { reason },
            "caa" | "rejectedIdentifier" | "externalAccountRequired" => Self::Unwilling { reason: refusal },
            _ => Self::Refused { reason: refusal },
        }
    }
}

/// ZeroSSL sends empty problems.
pub(super) fn has_reason(problem: &Problem) -> bool {
    [&problem.r#type, &problem.detail].into_iter().flatten().any(|text| !text.is_empty())
        || !problem.subproblems.is_empty()
}

pub(super) const NO_REASON: &str =
    "it gave no reason; check the name's DNS and CAA records with `roo doctor`, and the CA's status page";

/// The problem in one line: what, the CA's words, and the same for each part.
fn describe(problem: &Problem) -> String {
    if !has_reason(problem) {
        return NO_REASON.to_owned();
    }
    let kind = problem.r#type.as_deref().unwrap_or("problem");
    let mut text = kind.strip_prefix(URN).unwrap_or(kind).to_owned();
    if let Some(detail) = &problem.detail {
        text.push_str(": ");
        text.push_str(detail);
    }
    for part in &problem.subproblems {
        text.push_str("; ");
        text.push_str(part.detail.as_deref().unwrap_or("no detail"));
    }
    text
}

fn unreachable(error: &dyn std::error::Error) -> Fault {
    Fault::Unreachable { reason: with_sources(error) }
}

/// The library reports a point on the monotonic clock.
fn from_now(instant: std::time::Instant) -> Duration {
    instant.saturating_duration_since(std::time::Instant::now())
}

const URN: &str = "urn:ietf:params:acme:error:";

#[cfg(test)]
mod tests {
    use super::*;

    fn fault(kind: &str) -> Fault {
        Fault::from(Error::Api(Problem {
            r#type: Some(format!("{URN}{kind}")),
            detail: Some("because".to_owned()),
            status: Some(400),
            subproblems: Vec::new(),
        }))
    }

    #[test]
    fn problems_are_sorted_by_what_follows() {
        assert!(matches!(fault("rateLimited"), Fault::Limited { .. }));
        assert!(matches!(fault("serverInternal"), Fault::Unreachable { .. }));
        assert!(matches!(fault("accountDoesNotExist"), Fault::AccountGone { .. }));
        for (kind, own) in [("dns", false), ("caa", true), ("rejectedIdentifier", true), ("unheardOf", false)] {
            let fault = fault(kind);
            assert_eq!(matches!(fault, Fault::Unwilling { .. }), own);
            assert_eq!(matches!(fault, Fault::Refused { .. }), !own);
            assert_eq!(fault.to_string(), format!("the ACME CA refused: {kind}: because"));
        }
    }

    #[test]
    fn an_empty_problem_gets_advice() {
        let empty: Problem = serde_json::from_str("{}").expect("a problem");
        assert!(Fault::from(&empty).to_string().ends_with(NO_REASON));
    }

    #[test]
    fn an_outage_is_no_rate_limit_even_with_retry_after() {
        let busy = |limited, retry_after| {
            Fault::from(Error::Other(Box::new(HttpError::Busy {
                status: 503,
                detail: String::new(),
                limited,
                retry_after,
            })))
        };
        let later = Duration::from_secs(60);
        assert!(matches!(busy(false, None), Fault::Unreachable { .. }));
        assert!(matches!(busy(false, Some(later)), Fault::Unavailable { retry_after, .. } if retry_after == later));
        assert!(matches!(busy(true, None), Fault::Limited { .. }));
    }
}
