//! Reads the TLS files for a remote Docker daemon with the parser and trust rules that all other PEM inputs use.

use std::path::Path;

use roo_docker::PemReader;
use roo_proxy::trust::{self, Roots};
use roo_route::parse::PemBundle;
use rustls::pki_types::CertificateDer;

use crate::input::text;

/// Must be called before the daemon is first contacted.
pub(crate) fn install_pem_reader() {
    PemReader {
        verifier: |path| trust::server_verifier(&certificates(path)?, Roots::Listed).map_err(|error| error.to_string()),
        certificates,
        key: |path| {
            let bundle = read(path)?;
            let reason = match bundle.has_encrypted_key() {
                true => "its private key is encrypted; decrypt it with `openssl pkey`",
                false => "it holds no private key",
            };
            bundle.keys.into_iter().next().ok_or_else(|| reason.to_owned())
        },
    }
    .install();
}

fn certificates(path: &Path) -> Result<Vec<CertificateDer<'static>>, String> {
    Some(read(path)?.certificates).filter(|found| !found.is_empty()).ok_or_else(|| "it holds no certificate".to_owned())
}

fn read(path: &Path) -> Result<PemBundle, String> {
    let bytes = text::read_bytes(path, PemBundle::BYTES_MAX).map_err(|error| error.to_string())?;
    PemBundle::parse(bytes).map_err(|error| error.to_string())
}
