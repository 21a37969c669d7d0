//! Classifies the error of an order, so that advice does not depend on the wording of a message.

use crate::acme::Fault;
use crate::config::authority::AcmeConfig;
use crate::config::challenge::Challenge;
use crate::error::{AuthorityError, OrderErrorKind as Kind};
use crate::issuer::error::IssueError;

impl IssueError {
    /// `ca` is the CA of the order that has failed.
    pub(crate) fn kind(&self, ca: Option<&AcmeConfig>) -> Kind {
        let has_eab = ca.is_some_and(|config| config.external_account.is_some());

        match self {
            Self::Dns(error) => error.kind(),
            Self::Unproven { challenge, fault } => of_validation(*challenge, fault),
            Self::Account(fault @ (Fault::Refused { .. } | Fault::Unwilling { .. }))
                if has_eab && of_request(fault) == Kind::Other =>
            {
                Kind::ExternalAccount
            }
            Self::Account(fault) | Self::Acme(fault) | Self::Invalid(fault) => of_request(fault),
            _ => Kind::Other,
        }
    }
}

/// By the problem types of RFC 8555 section 6.7.
fn of_validation(challenge: Challenge, fault: &Fault) -> Kind {
    let Fault::Refused { reason } = fault else { return of_request(fault) };

    match (challenge, reason.problem_type.as_deref()) {
        // Let's Encrypt reports NXDOMAIN as `dns`, and an empty or outdated answer as `unauthorized`.
        (Challenge::Dns01, Some("dns" | "unauthorized" | "incorrectResponse")) => Kind::TxtMissed,
        (Challenge::Dns01, _) => Kind::Other,
        (_, Some("dns")) => Kind::NameLookup,
        (_, Some("connection")) => Kind::Connection,
        (_, Some("unauthorized" | "incorrectResponse" | "tls")) => Kind::WrongResponse,
        _ => Kind::Other,
    }
}

fn of_request(fault: &Fault) -> Kind {
    match fault {
        Fault::Unreachable { .. } => Kind::CaUnreachable,
        Fault::Limited { .. } => Kind::RateLimit,
        Fault::Profile { .. } => Kind::Profile,
        Fault::NeedsContact => Kind::Contact,
        Fault::Setup(AuthorityError::ExternalAccount { .. }) => Kind::ExternalAccount,
        _ if fault.is_of_type("caa") => Kind::Caa,
        _ if fault.is_of_type("dns") => Kind::NameLookup,
        _ if fault.is_of_type("invalidContact") || fault.is_of_type("unsupportedContact") => Kind::Contact,
        _ => Kind::Other,
    }
}
