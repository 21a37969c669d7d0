//! Certificate and key files named on the command line.

use std::path::Path;

use roo_acme::ImportError;
use roo_route::parse::PemBundle;

use super::Failure;
use crate::features::certs::import::private_key;
use crate::input::text;

/// A chain and its private key as canonical PEM. No `Debug`: it holds the key.
pub(super) struct PemPair {
    pub(super) chain: String,
    pub(super) key: String,
}

impl PemPair {
    /// Reads the chain from `cert` and the key from `key`, or from `cert` too. `-` is standard input. Errors name the file.
    pub(super) fn read(cert: &Path, key: Option<&Path>) -> Result<Self, Failure> {
        let bundle = read(cert)?;
        if bundle.certificates.is_empty() {
            return Err(invalid(cert, ImportError::NoCertificate));
        }
        let found = match key {
            None if !bundle.has_private_key() => {
                let text = format!("{} holds no private key; name the file that does: --key FILE", cert.display());
                return Err(Failure::Usage(text));
            }
            Some(key) if key != cert => private_key(&read(key)?),
            _ => private_key(&bundle),
        };
        Ok(Self { chain: bundle.certificates_pem(), key: found.map_err(|error| invalid(key.unwrap_or(cert), error))? })
    }
}

fn read(path: &Path) -> Result<PemBundle, Failure> {
    let bytes = text::read_bytes_or_stdin(path, PemBundle::BYTES_MAX);
    PemBundle::parse(bytes.map_err(|error| Failure::Failed(error.to_string()))?).map_err(|error| invalid(path, error))
}

fn invalid(path: &Path, error: impl std::fmt::Display) -> Failure {
    Failure::Usage(format!("{}: {error}", path.display()))
}
