//! Why a name got no certificate, and what follows for the next try.

use std::time::Duration;

use jiff::Timestamp;
use roo_util::with_sources;

use crate::acme::Fault;
use crate::cert::CertificateError;
use crate::cert::internal_ca::InternalError;
use crate::cert::keys::KeyError;
use crate::config::challenge::Challenge;
use crate::config::rate_limits::later;
use crate::dns::DnsError;
use crate::schedule::attempts::Cause;
use crate::schedule::backoff;
use crate::schedule::ca_selection::{Held, Scope};
use crate::schedule::failure::{Failure, FailureKind};
use crate::schedule::limit_scope;
use crate::storage::record::RecordError;
use crate::storage::{Item, VaultError};

/// Why a name got no certificate.
#[derive(Debug, thiserror::Error)]
pub(crate) enum IssueError {
    #[error(transparent)]
    Acme(#[from] Fault),
    /// The CA could not see the proof by this kind of challenge.
    #[error("{challenge}: {fault}")]
    Unproven { challenge: Challenge, fault: Fault },
    /// The CA has given the order up, although no challenge has failed.
    #[error("the order became invalid: {0}")]
    Invalid(Fault),
    /// The DNS did not show the proof; the CA was not asked to look.
    #[error("dns-01: {0}")]
    Dns(DnsError),
    /// No failure: the order is stored, and waits for the DNS without an order slot.
    #[error("waiting for {}", .0.why)]
    Suspended(Held),
    #[error(transparent)]
    Vault(#[from] VaultError),
    #[error("the stored {item} is not readable: {source}")]
    Record {
        item: Item,
        #[source]
        source: RecordError,
    },
    #[error("the account at the ACME CA cannot be used: {0}")]
    Account(#[source] Fault),
    #[error(transparent)]
    Internal(InternalError),
    #[error(transparent)]
    Key(#[from] KeyError),
    #[error("the CA returned an unusable certificate: {0}")]
    Certificate(#[from] CertificateError),
    #[error("the new certificate is already due for renewal: check this machine's clock")]
    BornOld,
    #[error(
        "this machine's clock is ahead of the CA's, which is at about {signed_at}: correct it; the imported certificate is kept"
    )]
    ClockAhead { signed_at: Timestamp },
    #[error(
        "the CA requested renewal of the previous certificate within a day of issuing it; if this repeats, \
         contact the CA"
    )]
    PrematureRenewal,
    #[error("the order was not complete after {} s", timeout.as_secs())]
    TooSlow { timeout: Duration },
    #[error("the certificate was not revoked: {0}")]
    NotRevoked(#[source] Fault),
    #[error("the certificate was not revoked: it was issued by {authority}, and this node has no account there")]
    NoAccountThere { authority: String },
    #[error(
        "the certificate {serial} was not revoked: it was already replaced by {present}; repeat the request to \
         revoke that one"
    )]
    Replaced { serial: String, present: String },
    #[error("lost the issuer lock")]
    ClaimLost,
    #[error("issuing stopped unexpectedly; this is a bug in Roo")]
    Panicked,
}

/// The claim is lost; nothing more may be written.
#[derive(Debug)]
pub(crate) struct ClaimLost;

impl IssueError {
    /// Whether the node may not go on writing.
    pub(crate) fn is_claim_lost(&self) -> bool {
        matches!(self, Self::ClaimLost | Self::Vault(VaultError::ClaimLost { .. }))
    }

    /// Whether the order behind it will never bring a certificate: the next try needs a new one.
    pub(crate) fn ends_order(&self) -> bool {
        match self {
            Self::Acme(fault) => match fault {
                Fault::Refused { .. }
                | Fault::Unwilling { .. }
                | Fault::OrderGone { .. }
                | Fault::AccountGone { .. }
                | Fault::NotOffered { .. } => true,
                Fault::Unreachable { .. }
                | Fault::Unavailable { .. }
                | Fault::Limited { .. }
                | Fault::Slow { .. }
                | Fault::Silent
                | Fault::Profile { .. }
                | Fault::NeedsContact
                | Fault::Setup(_) => false,
            },
            Self::Unproven { .. } | Self::Invalid(_) | Self::Key(_) | Self::Certificate(_) => true,
            Self::ClockAhead { .. } => true,
            _ => false,
        }
    }

    pub(crate) fn failure_cause(&self) -> Option<Cause> {
        match self {
            Self::Unproven { fault: Fault::Refused { .. }, .. } => Some(Cause::Validation),
            Self::Acme(Fault::Slow { .. }) | Self::TooSlow { .. } | Self::Dns(DnsError::NotVisible { .. }) => {
                Some(Cause::Timeout)
            }
            _ => None,
        }
    }

    /// Whether the CA asks to slow down.
    pub(crate) fn is_limit(&self) -> bool {
        matches!(self, Self::Acme(Fault::Limited { .. }))
    }

    /// Whether a revocation that failed so would fail for ever.
    pub(crate) fn ends_revocation(&self) -> bool {
        match self {
            Self::NotRevoked(fault) => {
                matches!(fault, Fault::Refused { .. } | Fault::Unwilling { .. } | Fault::NotOffered { .. })
            }
            Self::NoAccountThere { .. } | Self::Replaced { .. } => true,
            _ => false,
        }
    }

    /// Which names the rate limit applies to that an order for `name` has hit, if it has hit one.
    pub(crate) fn limit_scope(&self, name: &str) -> Option<Scope> {
        match self {
            Self::Acme(Fault::Limited { reason, .. }) => Some(limit_scope::scope(reason, name)),
            _ => None,
        }
    }

    /// Whether all names would meet at this CA now what `name` has met.
    pub(crate) fn concerns_all_names(&self, name: &str) -> bool {
        match self {
            Self::Acme(Fault::Limited { .. }) => self.limit_scope(name) == Some(Scope::All),
            Self::Acme(fault) => matches!(
                fault,
                Fault::Unreachable { .. }
                    | Fault::Unavailable { .. }
                    | Fault::Profile { .. }
                    | Fault::NeedsContact
                    | Fault::Setup(_)
            ),
            Self::Account(_) => true,
            _ => false,
        }
    }

    /// Whether no name can be worked on now.
    pub(crate) fn is_of_store(&self) -> bool {
        matches!(self, Self::Vault(VaultError::Unavailable { .. }))
    }

    /// Whether another CA might well issue what this one does not.
    pub(crate) fn is_of_ca(&self) -> bool {
        match self {
            Self::Acme(fault) | Self::Unproven { fault, .. } => matches!(
                fault,
                Fault::Unreachable { .. }
                    | Fault::Unavailable { .. }
                    | Fault::Slow { .. }
                    | Fault::Limited { .. }
                    | Fault::Unwilling { .. }
                    | Fault::Profile { .. }
                    | Fault::NotOffered { .. }
                    | Fault::NeedsContact
                    | Fault::Setup(_)
            ),
            // What else takes time, the DNS, has bounds of its own.
            Self::Account(_) | Self::Invalid(_) | Self::TooSlow { .. } => true,
            _ => false,
        }
    }

    /// For the memory of failures; it happened at `now`.
    pub(crate) fn failure(&self, now: Timestamp) -> Failure {
        let (kind, retry_at) = match self {
            Self::Acme(fault)
            | Self::Account(fault)
            | Self::NotRevoked(fault)
            | Self::Invalid(fault)
            | Self::Unproven { fault, .. } => kind_of(fault, now),
            Self::Dns(_) | Self::Vault(_) | Self::TooSlow { .. } => (FailureKind::Unreachable, None),
            _ => (FailureKind::Refused, None),
        };
        let (challenge, is_validation) = match self {
            Self::Unproven { challenge, .. } => (Some(*challenge), true),
            Self::Dns(_) => (Some(Challenge::Dns01), false),
            _ => (None, false),
        };
        let revocation = self.ends_revocation();
        Failure { error: with_sources(self), kind, retry_at, challenge, is_validation, ca: None, revocation }
    }
}

impl From<ClaimLost> for IssueError {
    fn from(ClaimLost: ClaimLost) -> Self {
        Self::ClaimLost
    }
}

impl From<InternalError> for IssueError {
    fn from(error: InternalError) -> Self {
        match error {
            InternalError::Vault(error) => Self::Vault(error),
            other => Self::Internal(other),
        }
    }
}

fn kind_of(fault: &Fault, now: Timestamp) -> (FailureKind, Option<Timestamp>) {
    let asked = fault.retry_after();
    let longest = backoff::UNREACHABLE.longest;
    let at = |wait| later(now, wait);
    match fault {
        // A short limit is waited out; the delays after refusals would soon be far longer than it.
        Fault::Limited { .. } if asked.is_some_and(|asked| asked <= longest) => {
            (FailureKind::Unreachable, asked.map(at))
        }
        Fault::Limited { .. } => (FailureKind::Refused, asked.map(at)),
        // Nothing was ordered with a profile that the CA has not.
        Fault::Unreachable { .. }
        | Fault::Unavailable { .. }
        | Fault::Slow { .. }
        | Fault::AccountGone { .. }
        | Fault::OrderGone { .. }
        | Fault::Profile { .. }
        | Fault::Silent => (FailureKind::Unreachable, asked.map(|asked| at(asked.min(longest)))),
        Fault::Refused { .. }
        | Fault::Unwilling { .. }
        | Fault::NotOffered { .. }
        | Fault::NeedsContact
        | Fault::Setup(_) => (FailureKind::Refused, None),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn acme(fault: Fault) -> IssueError {
        IssueError::Acme(fault)
    }

    fn reason<T: From<String>>() -> T {
        "because".to_owned().into()
    }

    #[test]
    fn an_order_survives_what_may_pass() {
        let limited = Fault::Limited { reason: reason(), retry_after: None };
        for passing in [
            acme(Fault::Unreachable { reason: reason() }),
            acme(limited),
            acme(Fault::Slow { retry_in: None }),
            IssueError::Vault(VaultError::unavailable("no quorum")),
            IssueError::TooSlow { timeout: Duration::from_secs(1) },
        ] {
            assert!(!passing.ends_order(), "{passing}");
        }
        for ending in [
            acme(Fault::Refused { reason: reason() }),
            acme(Fault::OrderGone { reason: reason() }),
            IssueError::Certificate(CertificateError::KeyMismatch),
        ] {
            assert!(ending.ends_order(), "{ending}");
        }
    }

    #[test]
    fn another_ca_is_asked_for_what_is_this_ones_own_reason() {
        let unproven = |fault| IssueError::Unproven { challenge: Challenge::Http01, fault };
        for (error, expected) in [
            (acme(Fault::Unreachable { reason: reason() }), true),
            (acme(Fault::Limited { reason: reason(), retry_after: None }), true),
            (unproven(Fault::Unwilling { reason: reason() }), true),
            (IssueError::Account(Fault::Refused { reason: reason() }), true),
            (unproven(Fault::Refused { reason: reason() }), false),
            (acme(Fault::Slow { retry_in: None }), true),
            (IssueError::TooSlow { timeout: Duration::from_secs(1) }, true),
            (IssueError::Vault(VaultError::unavailable("no quorum")), false),
        ] {
            assert_eq!(error.is_of_ca(), expected, "{error}");
        }
    }

    #[test]
    fn retry_after_of_a_slow_order_is_capped() {
        let slow = acme(Fault::Slow { retry_in: Some(Duration::from_hours(24)) });
        assert_eq!(slow.failure(Timestamp::UNIX_EPOCH).retry_at.map(Timestamp::as_second), Some(15 * 60));
    }

    #[test]
    fn only_a_no_of_the_authority_counts_as_refusal() {
        let kind = |error: IssueError| error.failure(Timestamp::UNIX_EPOCH).kind;
        let refused = acme(Fault::Refused { reason: reason() });
        assert_eq!(kind(refused), FailureKind::Refused);
        let unreachable = acme(Fault::Unreachable { reason: reason() });
        assert_eq!(kind(unreachable), FailureKind::Unreachable);
        let store = IssueError::Vault(VaultError::unavailable("no quorum"));
        assert_eq!(store.failure(Timestamp::UNIX_EPOCH).error, "the store is not available: no quorum");
        assert_eq!(kind(store), FailureKind::Unreachable);
    }
}
