//! Certificate revocation lists (RFC 5280, section 5) for client certificates.
//!
//! A list counts after it has expired. rustls's own check is not used: it refuses the version 1 lists that `openssl ca`
//! writes by default, reads one list per CA, and skips certificates that are trusted directly.

use std::collections::{BTreeMap, HashSet};
use std::sync::{Once, OnceLock};

use jiff::Timestamp;
use rustls_pki_types::CertificateDer;
use x509_parser::prelude::{FromDer, X509Certificate};

use super::list::{List, Name, Signed, Signer, public_key};
use crate::parse::PemBundle;

/// Identifies a certificate as a revocation list does.
#[derive(Debug, PartialEq, Eq, Hash)]
struct Serial {
    issuer: Name,
    number: Vec<u8>,
}

impl Serial {
    fn of(certificate: &X509Certificate<'_>) -> Serial {
        Serial { issuer: certificate.issuer().as_raw().to_vec(), number: certificate.serial.to_bytes_be() }
    }
}

/// The certificates that a client has sent. `None` stands for one that does not parse.
#[derive(Debug)]
pub(crate) struct Chain(Vec<Option<Link>>);

#[derive(Debug)]
struct Link {
    serial: Serial,
    subject: Name,
    key: Vec<u8>,
}

impl Chain {
    pub(crate) fn new<'a>(certificates: impl IntoIterator<Item = &'a CertificateDer<'a>>) -> Chain {
        let link = |der: &CertificateDer<'_>| {
            let (_, own) = X509Certificate::from_der(der).ok()?;
            Some(Link { serial: Serial::of(&own), subject: own.subject().as_raw().to_vec(), key: public_key(&own) })
        };
        Chain(certificates.into_iter().map(link).collect())
    }
}

/// The lists of an intermediate CA. Only its clients have its certificate, so the handshake checks the signature.
#[derive(Debug)]
struct Intermediate {
    name: String,
    /// Each with the key that has signed it, once that is known.
    lists: Vec<(Signed, OnceLock<Vec<u8>>)>,
    logged: Once,
}

impl Intermediate {
    /// Whether the CA with this key has signed one of the lists. Otherwise nobody knows whom it has revoked.
    fn has_list_of(&self, key: &[u8]) -> bool {
        let is_signed = self.lists.iter().any(|(list, signer)| match signer.get() {
            Some(signer) => signer == key,
            None => list.is_by(key) && signer.get_or_init(|| key.to_vec()) == key,
        });
        if !is_signed {
            self.logged.call_once(|| {
                tracing::warn!(
                    issuer = self.name,
                    "refusing the clients of an intermediate CA, because its revocation list is that of another CA with \
                     the same name; set client_tls.crl to its own list"
                );
            });
        }
        is_signed
    }
}

/// The contents of the revocation lists of one CA bundle.
#[derive(Debug, Default)]
pub(crate) struct Revocations {
    serials: HashSet<Serial>,
    /// CAs of the bundle that are revoked themselves. Clients need not send their certificates.
    revoked_cas: HashSet<Name>,
    /// By issuer, when its newest list expires.
    ends: BTreeMap<String, Timestamp>,
    /// The issuers of lists with a wrong signature. Earlier releases stored those, and they can only refuse clients.
    wrongly_signed: Vec<String>,
    intermediates: BTreeMap<Name, Intermediate>,
}

impl Revocations {
    /// Reads the `lists` for the certificates in `ca`. Both are PEM.
    ///
    /// # Errors
    ///
    /// If either does not parse. The text continues a sentence about the lists.
    pub(crate) fn new(lists: &str, ca: &str) -> Result<Revocations, String> {
        let bundle = PemBundle::parse(ca).map_err(|error| format!("cannot be read: {error}"))?;
        let cas: Vec<_> =
            bundle.certificates.iter().filter_map(|der| Some(X509Certificate::from_der(der).ok()?.1)).collect();
        let mut all = Revocations::default();
        for List { issuer, name, signer, signed, serials, expires, .. } in List::all(lists, ca)? {
            all.serials.extend(serials.into_iter().map(|number| Serial { issuer: issuer.clone(), number }));
            let newest = all.ends.entry(name.clone()).or_insert(Timestamp::MIN);
            *newest = expires.max(*newest);
            match signer {
                Signer::Wrong => all.wrongly_signed.push(name),
                Signer::Unknown => {
                    let new = || Intermediate { name, lists: Vec::new(), logged: Once::new() };
                    all.intermediates.entry(issuer).or_insert_with(new).lists.push((signed, OnceLock::new()));
                }
                Signer::Verified(_) | Signer::Above => {}
            }
        }
        // A CA may have got another certificate with the same name.
        let (revoked, valid): (Vec<_>, Vec<_>) = cas.iter().partition(|ca| all.serials.contains(&Serial::of(ca)));
        let subjects = revoked.into_iter().map(|ca| ca.subject().as_raw());
        let subjects = subjects.filter(|subject| valid.iter().all(|ca| ca.subject().as_raw() != *subject));
        all.revoked_cas = subjects.map(<[u8]>::to_vec).collect();
        Ok(all)
    }

    /// Whether a certificate of the chain, or the CA that has signed one, is revoked or may be.
    pub(crate) fn revokes(&self, chain: &Chain) -> bool {
        let is_revoked = |Link { serial, subject, key }: &Link| {
            self.serials.contains(serial)
                || self.revoked_cas.contains(&serial.issuer)
                || self.intermediates.get(subject).is_some_and(|intermediate| !intermediate.has_list_of(key))
        };
        let has_effect = !self.serials.is_empty() || !self.intermediates.is_empty();
        has_effect && chain.0.iter().any(|own| own.as_ref().is_none_or(is_revoked))
    }

    pub(crate) fn wrongly_signed(&self) -> impl Iterator<Item = &str> {
        self.wrongly_signed.iter().map(String::as_str)
    }

    /// The issuers whose newest list has expired, and when it did.
    pub(crate) fn expired(&self, now: Timestamp) -> impl Iterator<Item = (&str, Timestamp)> {
        self.ends.iter().filter(move |(_, end)| **end < now).map(|(issuer, end)| (issuer.as_str(), *end))
    }
}
