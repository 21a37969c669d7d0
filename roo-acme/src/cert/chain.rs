//! Whether a certificate is served without its intermediate certificate.

use std::collections::BTreeSet;
use std::sync::LazyLock;

use rustls_pki_types::CertificateDer;
use rustls_pki_types::pem::PemObject;
use x509_parser::extensions::ParsedExtension;
use x509_parser::oid_registry::OID_PKIX_ACCESS_DESCRIPTOR_CA_ISSUERS;

use crate::cert::Certificate;
use crate::cert::links::CertificateLinks;

/// The subjects of the system's root certificates, as DER.
static SYSTEM_ROOTS: LazyLock<BTreeSet<Vec<u8>>> = LazyLock::new(|| {
    let roots = rustls_native_certs::load_native_certs().certs;
    roots.iter().filter_map(|root| Some(CertificateLinks::of(root)?.subject)).collect()
});

impl Certificate {
    /// Whether the chain has only the leaf, which is neither self-signed nor issued by a root that this system trusts.
    pub fn lacks_issuer(&self) -> bool {
        let chain: Vec<_> = CertificateDer::pem_slice_iter(self.chain_pem.as_bytes()).flatten().collect();
        let [leaf] = chain.as_slice() else { return false };

        CertificateLinks::of(leaf)
            .is_some_and(|leaf| leaf.issuer != leaf.subject && !SYSTEM_ROOTS.contains(&leaf.issuer))
    }

    /// Whether the leaf says where to download its issuer's certificate (RFC 5280 section 4.2.2.1).
    ///
    /// Public CAs add that URL, and always sign with an intermediate. A private root, such as mkcert's, usually adds no URL.
    pub fn has_issuer_url(&self) -> bool {
        let Ok(der) = CertificateDer::from_pem_slice(self.chain_pem.as_bytes()) else { return false };
        let Ok((_, leaf)) = x509_parser::parse_x509_certificate(&der) else { return false };

        leaf.extensions().iter().any(|extension| match extension.parsed_extension() {
            ParsedExtension::AuthorityInfoAccess(access) => {
                access.accessdescs.iter().any(|entry| entry.access_method == OID_PKIX_ACCESS_DESCRIPTOR_CA_ISSUERS)
            }
            _ => false,
        })
    }
}
