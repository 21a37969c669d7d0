//! Why a TLS handshake with an upstream failed. rustls prints most of its errors as Rust identifiers.

use std::io;

use rustls::{AlertDescription, CertificateError, PeerIncompatible};

#[derive(Clone, Debug, thiserror::Error)]
pub(crate) enum TlsError {
    /// The route's own `tls` settings cannot be used.
    #[error("{0}")]
    Settings(String),
    #[error("the upstream's response is not TLS")]
    NotTls,
    #[error("the upstream's certificate is self-signed, or not signed by a trusted CA")]
    Untrusted,
    #[error("the upstream's certificate is for another name")]
    WrongName,
    #[error("the upstream does not know the server name (SNI)")]
    UnknownName,
    #[error("the upstream's certificate has expired")]
    Expired,
    #[error("the upstream's certificate is not valid yet")]
    NotValidYet,
    #[error("the upstream's certificate is X.509 version 1, which only tls.insecure accepts")]
    Version1,
    #[error("the upstream's certificate is malformed, has an unsupported key, or is not for servers")]
    UnusableCertificate,
    #[error("the upstream requires a client certificate, or has refused Roo's")]
    ClientCertificate,
    #[error(
        "the upstream has no cipher suite in common with Roo, which needs ECDHE with AES-GCM or ChaCha20, or it \
         requires a client certificate (tls.client_certificate)"
    )]
    NoCommonCipher,
    #[error("the upstream has no TLS version in common with Roo, which needs 1.2 or 1.3")]
    NoCommonVersion,
    #[error("the upstream does not support the route's HTTP version")]
    NoCommonProtocol,
    #[error("the upstream sent TLS alert {0}")]
    Alert(u8),
    #[error("the upstream sent an unexpected TLS message")]
    UnexpectedMessage,
}

impl TlsError {
    pub(crate) fn of(error: &io::Error) -> TlsError {
        match error.get_ref().and_then(|error| error.downcast_ref()) {
            Some(rustls::Error::InvalidMessage(_)) => TlsError::NotTls,
            Some(rustls::Error::InvalidCertificate(error)) => TlsError::of_certificate(error),
            Some(rustls::Error::AlertReceived(alert)) => TlsError::of_alert(*alert),
            Some(rustls::Error::PeerIncompatible(PeerIncompatible::ServerDoesNotSupportTls12Or13)) => {
                TlsError::NoCommonVersion
            }
            _ => TlsError::UnexpectedMessage,
        }
    }

    fn of_certificate(error: &CertificateError) -> TlsError {
        match error {
            CertificateError::UnknownIssuer | CertificateError::BadSignature => TlsError::Untrusted,
            CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. } => TlsError::WrongName,
            CertificateError::Expired | CertificateError::ExpiredContext { .. } => TlsError::Expired,
            CertificateError::NotValidYet | CertificateError::NotValidYetContext { .. } => TlsError::NotValidYet,
            // rustls has no variants for these two errors of webpki.
            CertificateError::Other(other) if other.to_string().contains("CaUsedAsEndEntity") => TlsError::Untrusted,
            CertificateError::Other(other) if other.to_string().contains("UnsupportedCertVersion") => {
                TlsError::Version1
            }
            _ => TlsError::UnusableCertificate,
        }
    }

    fn of_alert(alert: AlertDescription) -> TlsError {
        match alert {
            AlertDescription::HandshakeFailure | AlertDescription::InsufficientSecurity => TlsError::NoCommonCipher,
            AlertDescription::ProtocolVersion => TlsError::NoCommonVersion,
            AlertDescription::NoApplicationProtocol => TlsError::NoCommonProtocol,
            AlertDescription::UnrecognisedName => TlsError::UnknownName,
            AlertDescription::CertificateRequired
            | AlertDescription::BadCertificate
            | AlertDescription::CertificateExpired
            | AlertDescription::UnknownCA => TlsError::ClientCertificate,
            other => TlsError::Alert(other.into()),
        }
    }
}
