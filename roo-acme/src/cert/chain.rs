//! Whether a certificate is served without its intermediate certificate.

use std::collections::BTreeSet;
use std::sync::LazyLock;

use rustls_pki_types::CertificateDer;
use rustls_pki_types::pem::PemObject;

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
}
