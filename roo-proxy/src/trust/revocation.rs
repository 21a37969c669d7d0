//! Certificate revocation lists (RFC 5280, section 5) for client certificates.
//!
//! A list counts after it has expired. rustls's own check is not used: it refuses the version 1 lists that `openssl ca`
//! writes by default, reads one list per CA, and skips certificates that are trusted directly.
//!
//! A list revokes only certificates that were signed with the same key as the list. But if that key belongs to a root
//! that is not in `client_tls.ca`, the list applies to every CA with the same name.

use std::collections::{BTreeMap, HashSet};
use std::sync::{Arc, Once, OnceLock};

use jiff::Timestamp;
use roo_route::parse::PemBundle;
use roo_route::parse::revocation_list::{List, Name, Signed, Signer, public_key};
use rustls_pki_types::CertificateDer;
use x509_parser::prelude::{FromDer, X509Certificate};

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
    signed: Signed,
}

impl Link {
    fn of(own: &X509Certificate<'_>) -> Link {
        let subject = own.subject().as_raw().to_vec();
        Link { serial: Serial::of(own), subject, key: public_key(own), signed: Signed::of(own) }
    }

    /// The keys of those `cas` that have issued it.
    fn issuers<'a>(&self, cas: impl Iterator<Item = &'a Link>) -> Vec<&'a [u8]> {
        cas.filter(|ca| ca.subject == self.serial.issuer && self.signed.is_by(&ca.key)).map(|ca| &ca.key[..]).collect()
    }
}

impl Chain {
    pub(crate) fn new<'a>(certificates: impl IntoIterator<Item = &'a CertificateDer<'a>>) -> Chain {
        let link = |der: &CertificateDer<'_>| Some(Link::of(&X509Certificate::from_der(der).ok()?.1));
        Chain(certificates.into_iter().map(link).collect())
    }
}

/// The lists of an intermediate CA. Only its clients have its certificate, so the handshake checks the signature.
#[derive(Debug)]
struct Intermediate {
    name: String,
    /// Each with the key that has signed it, once that is known.
    lists: Vec<(Arc<Signed>, OnceLock<Vec<u8>>)>,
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

type Serials = HashSet<Vec<u8>>;

/// The CA of a list. Two CAs may have the same name, and count their serial numbers from the same start.
#[derive(Debug)]
enum Owner {
    /// A key of the bundle.
    Key(Vec<u8>),
    /// The intermediate CA that has signed this list.
    SignerOf(Arc<Signed>),
    /// Its key cannot be known, so the list counts for every CA of that name.
    Name,
}

/// The contents of the revocation lists of one CA bundle.
#[derive(Debug, Default)]
pub(crate) struct Revocations {
    /// By the name of their CA, the revoked serial numbers of each list.
    lists: BTreeMap<Name, Vec<(Owner, Serials)>>,
    cas: Vec<Link>,
    /// The names and keys of the CAs of the bundle that are revoked themselves. Clients need not send their certificates.
    revoked_cas: Vec<(Name, Vec<u8>)>,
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
        let cas = Chain::new(&bundle.certificates).0.into_iter().flatten().collect();
        let mut all = Revocations { cas, ..Revocations::default() };
        for List { issuer, name, signer, signed, serials, expires, .. } in List::all(lists, ca)? {
            let signed = Arc::new(signed);
            let owner = match &signer {
                Signer::Verified(key) => Owner::Key(key.clone()),
                Signer::Unknown => Owner::SignerOf(signed.clone()),
                Signer::Wrong | Signer::Above => Owner::Name,
            };
            all.lists.entry(issuer.clone()).or_default().push((owner, serials));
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
        // A CA may have got another certificate for the same name and key.
        let (revoked, valid): (Vec<_>, Vec<_>) = all.cas.iter().partition(|ca| all.is_listed(ca, &[]));
        let revoked =
            revoked.into_iter().filter(|ca| valid.iter().all(|it| (&it.subject, &it.key) != (&ca.subject, &ca.key)));
        all.revoked_cas = revoked.map(|ca| (ca.subject.clone(), ca.key.clone())).collect();
        Ok(all)
    }

    /// Whether a list has the certificate's serial number, and no other CA is known to have issued the certificate.
    fn is_listed(&self, link: &Link, chain: &[Option<Link>]) -> bool {
        let lists = self.lists.get(&link.serial.issuer).into_iter().flatten();
        lists.filter(|(_, serials)| serials.contains(&link.serial.number)).any(|(owner, _)| match owner {
            Owner::Key(key) => self.may_be_by(link, key),
            Owner::SignerOf(list) => {
                let issuers = link.issuers(chain.iter().flatten());
                issuers.is_empty() || issuers.into_iter().any(|key| list.is_by(key))
            }
            Owner::Name => true,
        })
    }

    fn may_be_by(&self, link: &Link, key: &[u8]) -> bool {
        let issuers = link.issuers(self.cas.iter());
        issuers.is_empty() || issuers.contains(&key)
    }

    /// Whether a certificate of the chain, or the CA that has signed one, is revoked or may be.
    pub(crate) fn revokes(&self, chain: &Chain) -> bool {
        let is_revoked = |link: &Link| {
            self.is_listed(link, &chain.0)
                || self.revoked_cas.iter().any(|(name, key)| *name == link.serial.issuer && self.may_be_by(link, key))
                || self
                    .intermediates
                    .get(&link.subject)
                    .is_some_and(|intermediate| !intermediate.has_list_of(&link.key))
        };
        let has_serials = self.lists.values().flatten().any(|(_, serials)| !serials.is_empty());
        let has_effect = has_serials || !self.intermediates.is_empty();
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
