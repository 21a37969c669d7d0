//! When the CA certificates and revocation lists of `client_tls` expire.

use std::collections::BTreeMap;

use jiff::Timestamp;
use roo_route::parse::{self, PemBundle};
use x509_parser::prelude::{ASN1Time, CertificateRevocationList, FromDer, X509Certificate, X509Name};

/// The validity period of a CA's certificate or of its revocation list.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Validity {
    /// The CA's distinguished name.
    pub ca: String,
    /// Whether it is that of a revocation list.
    pub is_revocation_list: bool,
    /// Its start.
    pub not_before: Timestamp,
    /// Its end.
    pub not_after: Timestamp,
}

impl Validity {
    /// One for each CA in the bundle `ca`, and one for each issuer of `lists`. Of several with one name, the last to expire counts.
    pub(crate) fn all(ca: &str, lists: &str) -> Vec<Validity> {
        let (ca, lists) = (PemBundle::parse(ca).unwrap_or_default(), parse::revocation_lists(lists.as_bytes()));
        let certificates = ca.certificates.iter().filter_map(|der| {
            let (_, own) = X509Certificate::from_der(der).ok()?;
            Validity::new(own.subject(), false, own.validity().not_before, own.validity().not_after)
        });
        let lists = lists.iter().flatten().filter_map(|der| {
            let (_, list) = CertificateRevocationList::from_der(der).ok()?;
            Validity::new(list.issuer(), true, list.last_update(), list.next_update()?)
        });
        let mut all: Vec<_> = certificates.chain(lists).collect();
        all.sort_by_key(|one| one.not_after);
        let by_name: BTreeMap<_, _> =
            all.into_iter().map(|one| ((one.is_revocation_list, one.ca.clone()), one)).collect();
        by_name.into_values().collect()
    }

    fn new(ca: &X509Name<'_>, is_revocation_list: bool, start: ASN1Time, end: ASN1Time) -> Option<Validity> {
        // The usual value for "never", 9999-12-31, is after `Timestamp::MAX`.
        let time = |time: ASN1Time| Timestamp::from_second(time.timestamp().min(Timestamp::MAX.as_second())).ok();
        Some(Validity { ca: ca.to_string(), is_revocation_list, not_before: time(start)?, not_after: time(end)? })
    }
}
