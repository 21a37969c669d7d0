//! The certificates of a CA file as trust anchors.

use rustls::RootCertStore;
use rustls_pki_types::CertificateDer;

/// Why certificates cannot be used as a CA file.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TrustError {
    /// Nothing is listed.
    #[error("there is no CERTIFICATE section")]
    Empty,
    /// A listed certificate does not parse.
    #[error("certificate {number} is not a valid X.509 certificate")]
    Invalid {
        /// Its position, from 1.
        number: usize,
    },
}

/// The listed certificates as trust anchors.
///
/// # Errors
///
/// If there is none, or one does not parse.
pub fn anchors(listed: &[CertificateDer<'static>]) -> Result<RootCertStore, TrustError> {
    let mut roots = RootCertStore::empty();
    for (index, certificate) in listed.iter().enumerate() {
        roots.add(certificate.clone()).map_err(|_| TrustError::Invalid { number: index + 1 })?;
    }
    if roots.is_empty() { Err(TrustError::Empty) } else { Ok(roots) }
}
