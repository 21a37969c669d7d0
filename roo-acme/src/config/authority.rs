//! Who signs certificates.

use rustls::RootCertStore;
use rustls_pki_types::CertificateDer;
use rustls_pki_types::pem::PemObject;
use tokio::sync::watch;

use crate::cert::inventory::{Inventory, IssuerKind, Names};
use crate::config::ca_list::{Cas, ExternalAccount};
use crate::config::challenge::Challenges;
use crate::config::eligibility::Choices;
use crate::config::rate_limits::Limits;
use crate::directories::{INTERNAL, LETS_ENCRYPT_PRODUCTION, LETS_ENCRYPT_STAGING};
use crate::error::AuthorityError;
use crate::http_client::{Trust, Verifier};

/// Who signs certificates.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub enum Authority {
    /// CAs that speak ACME (RFC 8555).
    Acme(Cas),
    /// Roo's own CA, kept sealed in the vault; for private names and development.
    Internal,
    /// Nobody: no certificate is ever ordered or renewed.
    #[default]
    Off,
}

/// How to reach an ACME CA.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AcmeConfig {
    /// The directory's URL; `https` only (RFC 8555 section 6.1).
    pub directory: String,
    /// Contact for the account, without `mailto:`.
    pub email: Option<String>,
    /// PEM certificates to trust *instead of* the system's when talking to the CA.
    pub extra_roots_pem: Option<Vec<u8>>,
    /// Verifies the CA's server certificate in place of the plain check against `extra_roots_pem`.
    pub verifier: Option<Verifier>,
    /// To what the CA already knows the account is bound, where it wants that.
    pub external_account: Option<ExternalAccount>,
    /// How names are proven to it; the same for all CAs.
    pub challenges: Challenges,
    /// How much it allows.
    pub limits: Limits,
    /// The profile to order by (draft-ietf-acme-profiles); `None` = the CA's default.
    pub profile: Option<String>,
}

impl AcmeConfig {
    /// Let's Encrypt production without a contact.
    pub fn lets_encrypt() -> Self {
        Self::at(LETS_ENCRYPT_PRODUCTION)
    }

    /// The CA with this directory, without a contact, trusted by the system's roots.
    pub fn at(directory: &str) -> Self {
        Self {
            directory: directory.to_owned(),
            email: None,
            extra_roots_pem: None,
            verifier: None,
            external_account: None,
            challenges: Challenges::default(),
            limits: Limits::known(directory),
            profile: None,
        }
    }

    /// Whether others than this house use it: told by having been given no roots to trust it by.
    pub(crate) fn is_public(&self) -> bool {
        self.extra_roots_pem.is_none()
    }

    /// Finds mistakes early: the URL and the extra roots. Does not touch the network.
    pub fn check(&self) -> Result<(), AuthorityError> {
        let invalid = |reason: String| AuthorityError::Directory { url: self.directory.clone(), reason };
        let uri: http::Uri =
            self.directory.parse().map_err(|error: http::uri::InvalidUri| invalid(error.to_string()))?;
        if uri.scheme() != Some(&http::uri::Scheme::HTTPS) || uri.host().is_none() {
            return Err(invalid("it must start with https://".to_owned()));
        }
        if let Some(email) = &self.email
            && !plausible_email(email)
        {
            return Err(AuthorityError::Email { email: email.clone() });
        }
        self.extra_roots().map(drop)
    }

    /// How the CA's server is verified; `None` = by the system's roots.
    pub(crate) fn trust(&self) -> Result<Option<Trust>, AuthorityError> {
        match &self.verifier {
            Some(verifier) => Ok(Some(Trust::Verifier(verifier.clone()))),
            None => Ok(self.extra_roots()?.map(Trust::Roots)),
        }
    }

    /// The extra roots parsed; `None` = use the system's.
    fn extra_roots(&self) -> Result<Option<RootCertStore>, AuthorityError> {
        let Some(pem) = &self.extra_roots_pem else {
            return Ok(None);
        };
        let mut roots = RootCertStore::empty();
        for certificate in CertificateDer::pem_slice_iter(pem) {
            let certificate = certificate.map_err(|error| AuthorityError::Roots { reason: error.to_string() })?;
            roots.add(certificate).map_err(|error| AuthorityError::Roots { reason: error.to_string() })?;
        }
        if roots.is_empty() {
            return Err(AuthorityError::Roots { reason: "it contains no certificate".to_owned() });
        }
        Ok(Some(roots))
    }
}

impl Authority {
    /// The text that marks certificates of this authority: the URL of the preferred directory, or `internal`; `off`
    /// has none.
    pub fn id(&self) -> Option<&str> {
        match self {
            Self::Acme(cas) => Some(&cas.first().directory),
            Self::Internal => Some(INTERNAL),
            Self::Off => None,
        }
    }

    /// The ACME CA that certificates marked `id` are from, if it is one of ours.
    pub(crate) fn acme(&self, id: &str) -> Option<&AcmeConfig> {
        match self {
            Self::Acme(cas) => cas.at(id),
            _ => None,
        }
    }

    /// Who signs for `name`: itself, but for names that mean something here alone Roo's own CA takes the place of
    /// public ones, which are never told of them.
    pub(crate) fn for_name(&self, name: &str) -> &Self {
        match self {
            Self::Acme(cas) if cas.for_name(name).next().is_none() => &INTERNALLY,
            authority => authority,
        }
    }

    /// The same authority, which follows the [issuers](Names::set_issuer) of the `wanted` names, and keeps a private name
    /// at the CA from which it has a certificate. [`Issuer::new`](crate::Issuer::new) calls this itself.
    #[must_use]
    pub fn for_names(mut self, wanted: watch::Receiver<Names>, have: watch::Receiver<Inventory>) -> Self {
        if let Self::Acme(cas) = &mut self {
            cas.choices = Choices::new(wanted, have);
        }
        self
    }

    /// Whether the internal CA was chosen for `name` in place of the ACME CAs.
    pub(crate) fn is_internal_chosen(&self, name: &str) -> bool {
        matches!(self, Self::Acme(cas) if cas.choices.issuer(name) == Some(IssuerKind::Internal))
    }

    /// Whether an ACME CA validates `name`, which must then resolve to the cluster.
    pub fn validates(&self, name: &str) -> bool {
        matches!(self.for_name(name), Self::Acme(_))
    }

    /// How far its certificates are trusted, compared with others': 0 internal, 1 staging, 2 anything else.
    pub(crate) fn standing(&self) -> u8 {
        self.id().map_or(0, Self::standing_of)
    }

    /// [`Authority::standing`] from an id.
    pub(crate) fn standing_of(id: &str) -> u8 {
        match id {
            INTERNAL => 0,
            LETS_ENCRYPT_STAGING => 1,
            _ => 2,
        }
    }
}

impl From<AcmeConfig> for Authority {
    fn from(only: AcmeConfig) -> Self {
        Self::Acme(only.into())
    }
}

static INTERNALLY: Authority = Authority::Internal;

fn plausible_email(email: &str) -> bool {
    let email = email.trim();
    match email.split_once('@') {
        Some((local, domain)) => {
            !local.is_empty()
                && domain.contains('.')
                && !email.contains(|c: char| c.is_whitespace() || c.is_control() || c == ',')
                && !email.contains("mailto:")
        }
        None => false,
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use super::*;

    fn at(directory: &str) -> AcmeConfig {
        AcmeConfig { directory: directory.to_owned(), ..AcmeConfig::lets_encrypt() }
    }

    #[test]
    fn directories_are_https_urls() {
        assert!(AcmeConfig::lets_encrypt().check().is_ok());
        assert!(at("https://127.0.0.1:14000/dir").check().is_ok());
        for wrong in ["", "acme", "http://ca.example/dir", "ca.example/dir", "https:///dir", "ftp://ca.example"] {
            assert!(matches!(at(wrong).check(), Err(AuthorityError::Directory { .. })), "{wrong}");
        }
    }

    #[test]
    fn contacts_are_mail_addresses() {
        for (email, good) in [
            ("admin@shop.example", true),
            ("admin", false),
            ("@shop.example", false),
            ("admin@localhost", false),
            ("mailto:admin@shop.example", false),
            ("a@shop.example,b@shop.example", false),
        ] {
            let config = AcmeConfig { email: Some(email.to_owned()), ..AcmeConfig::lets_encrypt() };
            assert_eq!(config.check().is_ok(), good, "{email}");
        }
    }

    #[test]
    fn a_ca_file_must_hold_certificates() {
        for wrong in ["", "nonsense", "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n"] {
            let config = AcmeConfig { extra_roots_pem: Some(wrong.as_bytes().to_vec()), ..AcmeConfig::lets_encrypt() };
            assert!(matches!(config.check(), Err(AuthorityError::Roots { .. })), "{wrong:?}");
        }
    }

    #[test]
    fn private_names_are_not_told_to_a_public_ca() {
        let public = Authority::from(AcmeConfig::lets_encrypt());
        let roots = Some(Vec::new());
        let in_house = Authority::from(AcmeConfig { extra_roots_pem: roots, ..AcmeConfig::lets_encrypt() });
        for (name, private) in [
            ("shop.example", false),
            ("*.shop.example", false),
            ("nolocalhost.example", false),
            ("mytest", true),
            ("localhost", true),
            ("demo.localhost", true),
            ("*.demo.localhost", true),
            ("db.internal", true),
            ("my.home.arpa", true),
            ("nas.local", true),
            ("a.test", true),
            ("nas.lan", true),
            ("*.nas.home", true),
            ("fritz.corp", true),
            ("shop.co.za", false),
            ("shop.xn--p1ai", false),
            ("*.shop.dev", false),
            ("internal.example", false),
            ("notinternal.com", false),
        ] {
            assert_eq!(*public.for_name(name) == Authority::Internal, private, "{name}");
            assert_eq!(in_house.for_name(name), &in_house, "{name}");
            assert_eq!(Authority::Off.for_name(name), &Authority::Off, "{name}");
        }
    }

    #[test]
    fn an_address_or_a_chosen_issuer_overrides_the_name() {
        let mut wanted = Names::default();
        wanted.set_issuer("shop.example", Some(IssuerKind::Internal));
        ["nas.lan", "db.internal", "192.0.2.7"]
            .into_iter()
            .for_each(|name| wanted.set_issuer(name, Some(IssuerKind::Acme)));
        for roots in [None, Some(Vec::new())] {
            let authority = Authority::from(AcmeConfig { extra_roots_pem: roots, ..AcmeConfig::lets_encrypt() });
            let authority =
                authority.for_names(watch::channel(wanted.clone()).1, watch::channel(Inventory::default()).1);
            let names = ["shop.example", "192.0.2.8", "2001:db8::1", "nas.lan", "db.internal", "192.0.2.7"];
            assert_eq!(names.map(|name| authority.validates(name)), [false, false, false, true, true, true]);
        }
    }

    #[test]
    fn a_ca_with_a_private_name_signs_names_without_a_public_suffix() {
        for (host, signs) in [("ca.lan:9000", true), ("step-ca", true), ("ca.internal", true), ("ca.shop.com", false)] {
            assert_eq!(Authority::from(at(&format!("https://{host}/acme"))).validates("nas.lan"), signs, "{host}");
        }
    }

    #[test]
    fn certificates_are_marked_by_their_authority() {
        assert_eq!(Authority::from(AcmeConfig::lets_encrypt()).id(), Some(LETS_ENCRYPT_PRODUCTION));
        assert_eq!(Authority::Internal.id(), Some("internal"));
        assert_eq!(Authority::Off.id(), None);
    }
}
