//! Certificate verifiers built from a CA file.
//!
//! A peer is trusted if its chain leads to a listed certificate, or if its own certificate is listed. The second rule covers
//! a self-signed certificate with `CA:TRUE`, which `openssl req -x509` makes by default. A listed certificate must still be
//! within its validity period, allow the purpose, and name the server.

pub(crate) mod revocation;
mod validity;

use std::sync::{Arc, OnceLock};

use roo_route::parse::{TrustError, anchors};
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::crypto::{CryptoProvider, WebPkiSupportedAlgorithms};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::server::{ParsedCertificate, WebPkiClientVerifier};
use rustls::{CertificateError, DigitallySignedStruct, DistinguishedName, Error, RootCertStore, SignatureScheme};
use rustls_pki_types::{CertificateDer, ServerName, UnixTime};
use x509_parser::prelude::{ExtendedKeyUsage, FromDer, X509Certificate};

use revocation::{Chain, Revocations};
pub use validity::Validity;

/// Whether the system's root certificates are trusted besides the listed ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Roots {
    /// Only the listed certificates.
    Listed,
    /// The listed certificates and the system's roots.
    ListedAndSystem,
}

/// A verifier of servers, for `ClientConfig::builder().dangerous().with_custom_certificate_verifier(..)`.
///
/// # Errors
///
/// If a listed certificate does not parse, or if none is listed with [`Roots::Listed`].
pub fn server_verifier(
    listed: &[CertificateDer<'static>],
    roots: Roots,
) -> Result<Arc<dyn ServerCertVerifier>, TrustError> {
    let roots = match roots {
        Roots::Listed => Arc::new(anchors(listed)?),
        Roots::ListedAndSystem if listed.is_empty() => system_roots().clone(),
        Roots::ListedAndSystem => {
            let mut roots = anchors(listed)?;
            roots.roots.extend_from_slice(&system_roots().roots);
            Arc::new(roots)
        }
    };
    let algorithms = rustls::crypto::aws_lc_rs::default_provider().signature_verification_algorithms;
    Ok(Arc::new(ServerVerifier { listed: listed.to_vec(), roots, algorithms }))
}

/// A verifier of clients. With `optional`, clients without a certificate are let in too.
pub(crate) fn client_verifier(
    listed: Vec<CertificateDer<'static>>,
    optional: bool,
    revocations: Arc<Revocations>,
    provider: Arc<CryptoProvider>,
) -> Result<Arc<dyn ClientCertVerifier>, TrustError> {
    let mut builder = WebPkiClientVerifier::builder_with_provider(Arc::new(anchors(&listed)?), provider);
    if optional {
        builder = builder.allow_unauthenticated();
    }
    let chains = builder.build().map_err(|_| TrustError::Empty)?;
    Ok(Arc::new(ClientVerifier { listed, chains, revocations }))
}

fn system_roots() -> &'static Arc<RootCertStore> {
    static ROOTS: OnceLock<Arc<RootCertStore>> = OnceLock::new();
    ROOTS.get_or_init(|| {
        let loaded = rustls_native_certs::load_native_certs();
        for fault in &loaded.errors {
            tracing::warn!(%fault, "some of the system's trusted certificates could not be read");
        }
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(loaded.certs);
        Arc::new(roots)
    })
}

/// Checks the validity period and the extended key usage of a listed certificate.
fn check_listed<'a>(
    der: &'a CertificateDer<'_>,
    now: UnixTime,
    allows_purpose: fn(&ExtendedKeyUsage<'_>) -> bool,
) -> Result<X509Certificate<'a>, CertificateError> {
    let (_, certificate) = X509Certificate::from_der(der).map_err(|_| CertificateError::BadEncoding)?;
    let now = i64::try_from(now.as_secs()).unwrap_or(i64::MAX);
    if now < certificate.validity().not_before.timestamp() {
        return Err(CertificateError::NotValidYet);
    }
    if now > certificate.validity().not_after.timestamp() {
        return Err(CertificateError::Expired);
    }
    let usage = certificate.extended_key_usage().map_err(|_| CertificateError::BadEncoding)?;
    if usage.is_some_and(|usage| !usage.value.any && !allows_purpose(usage.value)) {
        return Err(CertificateError::InvalidPurpose);
    }
    Ok(certificate)
}

/// Whether the certificate has no subject alternative name and its common name is `name`. curl accepts that too.
fn has_only_common_name(certificate: &X509Certificate<'_>, name: &ServerName<'_>) -> bool {
    let name = name.to_str();
    let matches = |common: &str| match (common.strip_prefix("*."), name.split_once('.')) {
        (Some(parent), Some((_, rest))) => parent.eq_ignore_ascii_case(rest),
        _ => common.eq_ignore_ascii_case(&name),
    };
    matches!(certificate.subject_alternative_name(), Ok(None))
        && certificate.subject().iter_common_name().any(|common| common.as_str().is_ok_and(matches))
}

#[derive(Debug)]
struct ServerVerifier {
    listed: Vec<CertificateDer<'static>>,
    roots: Arc<RootCertStore>,
    algorithms: WebPkiSupportedAlgorithms,
}

impl ServerCertVerifier for ServerVerifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        server_name: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let parsed = ParsedCertificate::try_from(end_entity)?;
        if self.listed.iter().any(|listed| listed == end_entity) {
            if has_only_common_name(&check_listed(end_entity, now, |usage| usage.server_auth)?, server_name) {
                return Ok(ServerCertVerified::assertion());
            }
        } else {
            verify_server_cert_signed_by_trust_anchor(&parsed, &self.roots, intermediates, now, self.algorithms.all)?;
        }
        verify_server_name(&parsed, server_name)?;
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        rustls::crypto::verify_tls12_signature(message, cert, dss, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        rustls::crypto::verify_tls13_signature(message, cert, dss, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

#[derive(Debug)]
struct ClientVerifier {
    listed: Vec<CertificateDer<'static>>,
    /// Verifies certificates that are not listed, and all handshake signatures.
    chains: Arc<dyn ClientCertVerifier>,
    revocations: Arc<Revocations>,
}

impl ClientCertVerifier for ClientVerifier {
    fn client_auth_mandatory(&self) -> bool {
        self.chains.client_auth_mandatory()
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.chains.root_hint_subjects()
    }

    fn verify_client_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        if self.listed.iter().any(|listed| listed == end_entity) {
            check_listed(end_entity, now, |usage| usage.client_auth)?;
        } else {
            self.chains.verify_client_cert(end_entity, intermediates, now)?;
        }
        if self.revocations.revokes(&Chain::new(std::iter::once(end_entity).chain(intermediates))) {
            return Err(CertificateError::Revoked.into());
        }
        Ok(ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.chains.verify_tls12_signature(message, cert, dss)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.chains.verify_tls13_signature(message, cert, dss)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.chains.supported_verify_schemes()
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use rcgen::{BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair};

    use super::*;

    /// As `openssl req -x509` makes it: `CA:TRUE`, with the common name `common.example`.
    fn params(names: &[&str]) -> CertificateParams {
        let mut params = CertificateParams::new(names.iter().map(ToString::to_string).collect::<Vec<_>>()).unwrap();
        params.distinguished_name.push(DnType::CommonName, "common.example");
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params
    }

    fn self_signed(params: &CertificateParams) -> CertificateDer<'static> {
        params.self_signed(&KeyPair::generate().unwrap()).unwrap().der().clone()
    }

    fn trusts_server(listed: &CertificateDer<'static>, shown: &CertificateDer<'_>, name: &str) -> bool {
        let verifier = server_verifier(std::slice::from_ref(listed), Roots::Listed).unwrap();
        verifier.verify_server_cert(shown, &[], &name.try_into().unwrap(), &[], UnixTime::now()).is_ok()
    }

    fn trusts_client(listed: &CertificateDer<'static>, shown: &CertificateDer<'_>) -> bool {
        let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
        let verifier = client_verifier(vec![listed.clone()], false, Arc::default(), provider).unwrap();
        verifier.verify_client_cert(shown, &[], UnixTime::now()).is_ok()
    }

    #[test]
    fn a_listed_self_signed_certificate_is_trusted_for_its_names_only() {
        let own = self_signed(&params(&["a.example", "127.0.0.1"]));
        assert!(trusts_server(&own, &own, "a.example") && trusts_server(&own, &own, "127.0.0.1"));
        assert!(trusts_client(&own, &own));
        assert!(!trusts_server(&own, &own, "b.example") && !trusts_server(&own, &own, "common.example"));
        let same_names = self_signed(&params(&["a.example"]));
        assert!(!trusts_server(&own, &same_names, "a.example") && !trusts_client(&own, &same_names));
    }

    #[test]
    fn the_common_name_counts_without_alternative_names() {
        let own = self_signed(&params(&[]));
        assert!(trusts_server(&own, &own, "Common.Example") && !trusts_server(&own, &own, "a.example"));
    }

    #[test]
    fn an_issued_certificate_is_trusted_through_its_issuer_or_itself() {
        let (key, authority) = (KeyPair::generate().unwrap(), params(&[]));
        let root = authority.self_signed(&key).unwrap().der().clone();
        let issuer = Issuer::new(authority, key);
        let issue = || {
            let leaf = CertificateParams::new(["a.example".to_owned()]).unwrap();
            leaf.signed_by(&KeyPair::generate().unwrap(), &issuer).unwrap().der().clone()
        };
        let (leaf, sibling) = (issue(), issue());
        for listed in [&root, &leaf] {
            assert!(trusts_server(listed, &leaf, "a.example") && trusts_client(listed, &leaf));
            assert!(!trusts_server(listed, &leaf, "b.example"));
        }
        assert!(!trusts_server(&leaf, &sibling, "a.example") && !trusts_client(&leaf, &sibling));
    }

    #[test]
    fn validity_and_purpose_of_a_listed_certificate_are_checked() {
        let trusted = |change: fn(&mut CertificateParams)| {
            let mut params = params(&["a.example"]);
            change(&mut params);
            let own = self_signed(&params);
            (trusts_server(&own, &own, "a.example"), trusts_client(&own, &own))
        };
        assert_eq!(trusted(|params| params.not_after = rcgen::date_time_ymd(2001, 1, 1)), (false, false));
        assert_eq!(trusted(|params| params.not_before = rcgen::date_time_ymd(4000, 1, 1)), (false, false));
        assert_eq!(
            trusted(|params| params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth]),
            (false, true)
        );
        assert_eq!(
            trusted(|params| params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth]),
            (true, false)
        );
    }
}
