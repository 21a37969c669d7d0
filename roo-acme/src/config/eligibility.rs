//! Which ACME CAs a name may be ordered from.

use std::fmt;
use std::net::IpAddr;

use tokio::sync::watch;

use crate::cert::inventory::{Inventory, IssuerKind, Names};
use crate::config::authority::AcmeConfig;

/// Domains that belong to no one (RFC 6761, 6762, 8375; `.internal` is reserved by ICANN).
const RESERVED_DOMAINS: [&str; 5] = ["localhost", "test", "local", "internal", "home.arpa"];

/// The issuers that were chosen for names, and those of their current certificates.
#[derive(Clone, Default)]
pub(crate) struct Choices(Option<(watch::Receiver<Names>, watch::Receiver<Inventory>)>);

/// The CAs for one name.
pub(crate) enum Eligible {
    All,
    None,
    /// A reserved name goes only to CAs with a CA file.
    WithCaFile,
    /// A name under no public suffix also goes to a CA that has such a name itself, and to the one that has signed it before.
    /// The root of the operator's own CA may be among the system's, so that it needs no CA file.
    Private {
        former: Option<String>,
    },
}

impl Choices {
    pub(crate) fn new(wanted: watch::Receiver<Names>, have: watch::Receiver<Inventory>) -> Self {
        Self(Some((wanted, have)))
    }

    pub(crate) fn issuer(&self, name: &str) -> Option<IssuerKind> {
        self.0.as_ref()?.0.borrow().issuer(name)
    }

    pub(crate) fn is_rationed(&self, name: &str) -> bool {
        self.0.as_ref().is_some_and(|(wanted, _)| wanted.borrow().is_rationed(name))
    }

    pub(crate) fn eligible(&self, name: &str) -> Eligible {
        match self.issuer(name) {
            Some(IssuerKind::Acme) => Eligible::All,
            Some(IssuerKind::Internal) => Eligible::None,
            None if is_address(name) => Eligible::None,
            None if is_reserved(name) => Eligible::WithCaFile,
            None if has_public_suffix(name) => Eligible::All,
            None => {
                let former = self.0.as_ref().and_then(|(_, have)| Some(have.borrow().get(name)?.authority.clone()));
                Eligible::Private { former }
            }
        }
    }
}

impl Eligible {
    pub(crate) fn includes(&self, ca: &AcmeConfig) -> bool {
        match self {
            Self::All => true,
            Self::None => false,
            Self::WithCaFile => !ca.is_public(),
            Self::Private { former } => {
                !ca.is_public() || former.as_ref() == Some(&ca.directory) || has_private_host(&ca.directory)
            }
        }
    }
}

/// It is state that the configuration refers to, so it makes no two configurations differ.
impl PartialEq for Choices {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Eq for Choices {}

impl fmt::Debug for Choices {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Choices").finish_non_exhaustive()
    }
}

/// Whether a public CA can sign this name or wildcard: it is no IP address, is not reserved, and has a public suffix.
#[must_use]
pub fn is_public_name(name: &str) -> bool {
    !is_address(name) && !is_reserved(name) && has_public_suffix(name)
}

pub(crate) fn is_address(name: &str) -> bool {
    name.parse::<IpAddr>().is_ok()
}

fn is_under(name: &str, domain: &str) -> bool {
    name.strip_suffix(domain).is_some_and(|rest| rest.is_empty() || rest.ends_with('.'))
}

fn is_reserved(name: &str) -> bool {
    let name = name.strip_prefix("*.").unwrap_or(name);
    !name.contains('.') || RESERVED_DOMAINS.iter().any(|domain| is_under(name, domain))
}

/// `.example` stands for public names in documentation and tests (RFC 2606).
fn has_public_suffix(name: &str) -> bool {
    is_under(name, "example") || crate::public_suffix::suffix(name).is_some_and(|suffix| suffix.is_known())
}

fn has_private_host(url: &str) -> bool {
    let host = url.parse::<http::Uri>().ok().and_then(|url| Some(url.host()?.to_ascii_lowercase()));
    let is_private = |host: &str| !is_address(host) && (is_reserved(host) || !has_public_suffix(host));
    host.is_some_and(|host| is_private(host.trim_matches(['[', ']', '.'])))
}
