//! One certificate revocation list (RFC 5280, section 5): who has signed it, and which list it replaces.

use std::collections::HashSet;

use aws_lc_rs::signature::{RSA_PKCS1_1024_8192_SHA1_FOR_LEGACY_USE_ONLY, UnparsedPublicKey};
use jiff::Timestamp;
use x509_parser::num_bigint::BigUint;
use x509_parser::oid_registry::{
    OID_X509_EXT_AUTHORITY_KEY_IDENTIFIER, OID_X509_EXT_DELTA_CRL_INDICATOR, OID_X509_EXT_ISSUER_DISTRIBUTION_POINT,
};
use x509_parser::prelude::{CertificateRevocationList, FromDer, X509Certificate};

use crate::parse::{self, PemBundle};

/// The DER of a distinguished name.
pub type Name = Vec<u8>;

/// What the certificates of a CA bundle say about the issuer of a list.
#[derive(Debug, PartialEq, Eq)]
pub enum Signer {
    /// This public key of the bundle has signed it.
    Verified(Vec<u8>),
    /// The bundle has a CA of that name, which has not signed it.
    Wrong,
    /// The issuer is not in the bundle, but has issued one of its certificates.
    Above,
    /// The bundle does not know the issuer, which may be an intermediate CA.
    Unknown,
}

/// A parsed revocation list.
#[derive(Debug)]
pub struct List {
    pub(crate) der: Vec<u8>,
    /// The CA that has issued it.
    pub issuer: Name,
    /// The issuer as text.
    pub name: String,
    /// What the CA bundle says about the issuer.
    pub signer: Signer,
    /// Its signature.
    pub signed: Signed,
    /// The serial numbers of the revoked certificates.
    pub serials: HashSet<Vec<u8>>,
    /// When the next list is due.
    pub expires: Timestamp,
    key_id: Option<Vec<u8>>,
    /// A CA may split its certificates among distribution points, and issue delta lists.
    scope: (Option<Vec<u8>>, bool),
    /// When it was issued, and its number.
    version: (i64, Option<BigUint>),
}

/// The signed part of a list or a certificate, and its signature.
#[derive(Debug)]
pub struct Signed(Vec<u8>, Vec<u8>);

impl Signed {
    /// That of a certificate.
    pub fn of(certificate: &X509Certificate<'_>) -> Signed {
        Signed(certificate.tbs_certificate.as_ref().to_vec(), certificate.signature_value.data.to_vec())
    }

    /// Whether the signature was made with this public key.
    pub fn is_by(&self, key: &[u8]) -> bool {
        let Signed(content, signature) = self;
        let algorithms = rustls::crypto::aws_lc_rs::default_provider().signature_verification_algorithms.all;
        algorithms.iter().any(|algorithm| algorithm.verify_signature(key, content, signature).is_ok())
            || UnparsedPublicKey::new(&RSA_PKCS1_1024_8192_SHA1_FOR_LEGACY_USE_ONLY, key)
                .verify(content, signature)
                .is_ok()
    }
}

impl List {
    /// The `lists` for the certificates in `ca`. Both are PEM. The error continues a sentence about the lists.
    pub fn all(lists: &str, ca: &str) -> Result<Vec<List>, String> {
        let unreadable = |error: &dyn std::error::Error| format!("cannot be read: {error}");
        let bundle = PemBundle::parse(ca).map_err(|error| unreadable(&error))?;
        let cas: Vec<_> =
            bundle.certificates.iter().filter_map(|der| Some(X509Certificate::from_der(der).ok()?.1)).collect();
        let read = |der: &Vec<u8>| {
            let (_, list) = CertificateRevocationList::from_der(der).map_err(|error| unreadable(&error))?;
            Ok(List::new(&list, &cas))
        };
        parse::revocation_lists(lists.as_bytes()).map_err(|error| unreadable(&error))?.iter().map(read).collect()
    }

    fn new(list: &CertificateRevocationList<'_>, cas: &[X509Certificate<'_>]) -> List {
        let issuer = list.issuer().as_raw();
        let signed = Signed(list.tbs_cert_list.as_ref().to_vec(), list.signature_value.data.to_vec());
        let named: Vec<_> = cas.iter().filter(|ca| ca.subject().as_raw() == issuer).map(public_key).collect();
        let signer = match named.iter().find(|key| signed.is_by(key)) {
            Some(key) => Signer::Verified(key.clone()),
            None if !named.is_empty() => Signer::Wrong,
            None if cas.iter().any(|ca| ca.issuer().as_raw() == issuer) => Signer::Above,
            None => Signer::Unknown,
        };
        let extension = |id| list.tbs_cert_list.find_extension(id).map(|extension| extension.value.to_vec());
        let expires = list.next_update().and_then(|end| Timestamp::from_second(end.timestamp()).ok());
        List {
            der: list.as_raw().to_vec(),
            issuer: issuer.to_vec(),
            name: list.issuer().to_string(),
            signer,
            signed,
            serials: list.iter_revoked_certificates().map(|revoked| revoked.serial().to_bytes_be()).collect(),
            expires: expires.unwrap_or(Timestamp::MAX),
            key_id: extension(&OID_X509_EXT_AUTHORITY_KEY_IDENTIFIER),
            scope: (
                extension(&OID_X509_EXT_ISSUER_DISTRIBUTION_POINT),
                extension(&OID_X509_EXT_DELTA_CRL_INDICATOR).is_some(),
            ),
            version: (list.last_update().timestamp(), list.crl_number().cloned()),
        }
    }

    /// Whether it is from the same CA as `other`, for the same certificates, and no older.
    pub fn replaces(&self, other: &List) -> bool {
        let has_same_key = match (&self.signer, &other.signer) {
            (Signer::Verified(own), Signer::Verified(theirs)) => own == theirs,
            _ => self.key_id.iter().zip(&other.key_id).all(|(own, theirs)| own == theirs),
        };
        // Lists without a number may be from the same second.
        let is_newer =
            self.version > other.version || self.version == other.version && self.serials.is_superset(&other.serials);
        self.issuer == other.issuer && has_same_key && self.scope == other.scope && is_newer
    }

    /// Whether its issuer is not in the bundle.
    fn is_of_intermediate(&self) -> bool {
        self.signer == Signer::Unknown
    }
}

/// The bytes of its public key.
pub fn public_key(certificate: &X509Certificate<'_>) -> Vec<u8> {
    certificate.public_key().subject_public_key.data.to_vec()
}

/// Refuses lists that are not for these CAs, since they would revoke nobody. The list of an unknown issuer passes as an
/// intermediate's if a list of a known one comes with it, as nginx requires.
pub(crate) fn check_issuers(lists: &[List]) -> Result<(), String> {
    match lists.first().filter(|_| lists.iter().all(List::is_of_intermediate)) {
        Some(List { name, .. }) => Err(format!(
            "has a list from {name:?}, which is not in client_tls.ca: use the list of your CA. For an intermediate CA, add \
             the list of its root too, or add its certificate to client_tls.ca"
        )),
        None => Ok(()),
    }
}

/// Refuses a list that its CA has not signed.
pub(crate) fn check_signatures(lists: &[List]) -> Result<(), String> {
    match lists.iter().find(|list| list.signer == Signer::Wrong) {
        Some(List { name, .. }) => Err(format!(
            "has a list from {name:?} whose signature is not that of this CA in client_tls.ca: use the list of your CA, and \
             not that of another CA with the same name"
        )),
        None => Ok(()),
    }
}

/// Drops each list that another one replaces.
pub(crate) fn newest(lists: Vec<List>) -> Vec<List> {
    let mut kept: Vec<List> = Vec::new();
    for list in lists {
        kept.retain(|other| !list.replaces(other));
        if !kept.iter().any(|other| other.replaces(&list)) {
            kept.push(list);
        }
    }
    kept
}

/// Whether `after` lacks a revocation list of `before`, or has an older one, for a CA that it may still trust. Each is a
/// CA bundle and its lists, as PEM.
pub fn has_older_list(before: (&str, &str), after: (&str, &str)) -> bool {
    let read = |ca, lists| List::all(lists, ca).unwrap_or_default();
    let (old, new) = (read(before.0, before.1), read(after.0, after.1));
    let still_counts = |(then, now): &(&List, List)| match (&then.signer, &now.signer) {
        (_, Signer::Wrong) => false,
        (then, Signer::Unknown) => *then == Signer::Unknown,
        _ => true,
    };
    let mut counting = old.iter().zip(read(after.0, before.1)).filter(still_counts);
    counting.any(|(_, list)| !new.iter().any(|other| other.replaces(&list)))
}
