//! CA files, and TLS to a node's API.

use std::path::Path;
use std::sync::Arc;

use roo_kv::Secret;
use roo_proxy::trust::{self, Roots};
use roo_route::parse::PemBundle;
use rustls::ClientConfig;
use rustls::client::danger::ServerCertVerifier;
use tokio_rustls::TlsConnector;

use crate::api::api_ca::{self, ApiCa};
use crate::error::Failure;
use crate::input;

pub(crate) type Verifier = Arc<dyn ServerCertVerifier>;

/// Reads a file with at least one certificate.
fn read_ca_file(path: &Path) -> Result<PemBundle, Failure> {
    let bytes = input::text::read_bytes(path, PemBundle::BYTES_MAX);
    let bytes = bytes
        .map_err(|error| Failure::Usage(format!("cannot read the CA file {}: {}", path.display(), error.cause)))?;
    parse_ca_file(path, &bytes)
}

/// The content of a file that must have at least one certificate.
pub(crate) fn parse_ca_file(path: &Path, bytes: &[u8]) -> Result<PemBundle, Failure> {
    let bundle = PemBundle::parse(bytes).map_err(|error| invalid_ca_file(path, error))?;
    match (bundle.certificates.is_empty(), bundle.has_private_key()) {
        (true, true) => {
            Err(invalid_ca_file(path, "it holds a private key but no certificate; use the CA's certificate"))
        }
        (true, false) => Err(invalid_ca_file(path, "it holds no certificate; use the CA's certificate in PEM format")),
        (false, _) => Ok(bundle),
    }
}

fn invalid_ca_file(path: &Path, cause: impl std::fmt::Display) -> Failure {
    Failure::Usage(format!("cannot use the CA file {}: {cause}", path.display()))
}

/// Trusts the certificates in a file.
pub(crate) fn trust_file(path: &Path) -> Result<Verifier, Failure> {
    let bundle = read_ca_file(path)?;
    trust::server_verifier(&bundle.certificates, Roots::Listed).map_err(|error| invalid_ca_file(path, error))
}

/// Whether a file has the CA of a cluster's API port.
pub(crate) fn has_api_ca(path: &Path) -> Result<bool, Failure> {
    Ok(read_ca_file(path)?.certificates.iter().any(api_ca::is_root))
}

/// Trusts the system's roots.
pub(crate) fn trust_system() -> Result<Verifier, Failure> {
    trust::server_verifier(&[], Roots::ListedAndSystem).map_err(|error| Failure::Failed(error.to_string()))
}

/// Trusts the API CAs that are derived from `secrets`.
pub(crate) fn trust_secrets(secrets: &[Secret]) -> Result<Verifier, Failure> {
    if secrets.is_empty() {
        return Err(Failure::Usage(
            "there is no CA to verify the node's certificate with; give --ca-file with the output of `roo ca api`, \
             --secret, or the --data-dir of a local node"
                .to_owned(),
        ));
    }
    let roots: Result<Vec<_>, _> = secrets.iter().map(|secret| ApiCa::of(secret).map(|ca| ca.root().clone())).collect();
    let roots = roots.map_err(|error| Failure::Failed(error.to_string()))?;
    trust::server_verifier(&roots, Roots::Listed).map_err(|error| Failure::Failed(error.to_string()))
}

pub(crate) fn connector(verifier: Verifier) -> Result<TlsConnector, Failure> {
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let config = ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .map_err(|error| Failure::Failed(format!("cannot set up TLS: {error}")))?
        .dangerous()
        .with_custom_certificate_verifier(verifier)
        .with_no_client_auth();
    Ok(TlsConnector::from(Arc::new(config)))
}
