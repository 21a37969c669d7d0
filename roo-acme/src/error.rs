//! Configuration errors, the kinds of failed orders, and the formatting of error chains.

use serde::{Deserialize, Serialize};

use crate::directories::LETS_ENCRYPT_PRODUCTION;

/// A mistake in the configuration of an authority.
#[derive(Debug, thiserror::Error)]
pub enum AuthorityError {
    /// The directory's URL is unusable.
    #[error("the ACME directory {url:?} is not usable: {reason} (for instance {LETS_ENCRYPT_PRODUCTION})")]
    Directory {
        /// As configured.
        url: String,
        /// What is wrong with it.
        reason: String,
    },
    /// The contact is no mail address.
    #[error("the ACME contact {email:?} is not an email address: expected a value such as name@example.org")]
    Email {
        /// As configured.
        email: String,
    },
    /// The file with the CA's roots is unusable.
    #[error("the ACME CA file is not usable: {reason}; give PEM certificates")]
    Roots {
        /// What is wrong with it.
        reason: String,
    },
    /// The CA takes accounts of those only who are known to it (RFC 8555 section 7.3.4).
    #[error("the ACME CA {url} requires external account binding (EAB): pass its credentials with --acme-eab KID:HMAC")]
    ExternalAccount {
        /// The directory.
        url: String,
    },
    /// There is no system trust store.
    #[error(
        "no trusted root certificates on this system, so the ACME CA cannot be verified: install ca-certificates, set SSL_CERT_FILE, or give the CA's file ({reason})"
    )]
    NoSystemRoots {
        /// What the search met.
        reason: String,
    },
}

/// Why an order has failed, as far as that decides the fix.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum OrderErrorKind {
    /// The DNS provider refuses the credentials.
    DnsCredentials,
    /// The DNS provider does not have the name's zone.
    DnsZone,
    /// The DNS provider did not write the TXT record for another reason, such as an outage.
    DnsProvider,
    /// This node's resolver fails, or does not know the name's zone.
    Resolver,
    /// The DNS provider has accepted the TXT record, but the zone's name servers do not return it.
    TxtNotPublished,
    /// The CA did not find the TXT record.
    TxtMissed,
    /// A CAA record forbids the CA.
    Caa,
    /// The CA cannot look up the name.
    NameLookup,
    /// The CA got a wrong challenge response from the name's address.
    WrongResponse,
    /// The CA cannot connect to the name's address.
    Connection,
    /// The CA requires external account binding, or refuses its credentials.
    ExternalAccount,
    /// The CA requires a contact address, or refuses the configured address.
    Contact,
    /// The CA does not offer the configured profile.
    Profile,
    /// The CA gave no usable response.
    CaUnreachable,
    /// The CA reports a rate limit.
    RateLimit,
    /// Any other error, or a kind that only a later release knows.
    #[default]
    #[serde(other)]
    Other,
}

impl OrderErrorKind {
    /// Whether the TXT record was not written, for a reason that may soon pass. A zone that the provider lacks is no such
    /// reason: many names are in other providers' zones for good.
    pub(crate) fn is_provider_outage(self) -> bool {
        matches!(self, Self::DnsCredentials | Self::DnsProvider | Self::Resolver)
    }
}
