//! Certificates that people bring: checked, sealed, and stored under each name they are for.

use std::path::Path;
use std::str::FromStr;

use roo_acme::{Certificate, ImportError, Managed};
use roo_kv::{Compare, Op, Revision, SealError, Store, TXN_BYTES_MAX, Txn, TxnOutcome};
use roo_route::HostPattern;
use roo_route::parse::{PemBundle, PemError};

use crate::input::{quote, text};
use crate::store::vault::Vault;
use crate::store::{clock, keys};

/// Certificates in one chain file. A system's bundle of roots has about 150.
const CHAIN_MAX: usize = 256;

/// A certificate that somebody brings.
pub(crate) struct Import {
    pub(crate) chain_pem: String,
    pub(crate) key_pem: String,
    /// Also if it has ended.
    pub(crate) force: bool,
    pub(crate) managed: Managed,
    /// The directory of the CA that it is from, if that is known.
    pub(crate) authority: Option<String>,
}

/// Why a certificate was not taken.
#[derive(Debug, thiserror::Error)]
pub(crate) enum NotImported {
    #[error(transparent)]
    Unfit(#[from] ImportError),
    #[error("the {part} cannot be read: {error}")]
    Pem { part: &'static str, error: PemError },
    #[error("the file has {count} certificates, and the limit is {CHAIN_MAX}; give only the chain of this key")]
    LongChain { count: usize },
    #[error("cannot use the certificate and key: {0}")]
    Unusable(#[from] roo_proxy::CertificateError),
    #[error("it is for {names:?}, and none of these is a host name or a wildcard")]
    NoHost { names: Vec<String> },
    #[error("cannot encrypt it: {0}")]
    Seal(#[from] SealError),
    #[error(transparent)]
    Store(#[from] roo_kv::Error),
}

/// A certificate that can be stored, and the names under which.
pub(crate) struct Checked {
    pub(crate) certificate: Certificate,
    pub(crate) names: Vec<String>,
}

/// Reads and checks it.
pub(crate) fn check(import: Import) -> Result<Checked, NotImported> {
    let (chain, key_pem) = parse_pair(&import.chain_pem, &import.key_pem)?;
    let mut certificate = Certificate::import(&chain.certificates_pem(), &key_pem)?;
    if !import.force {
        certificate.check_life(clock::now())?;
    }
    roo_proxy::certified_key(&certificate.chain_pem, &certificate.key_pem)?;
    certificate.managed = import.managed;
    certificate.authority = import.authority.unwrap_or(certificate.authority);
    let hosts = certificate.names.iter().filter_map(|name| HostPattern::from_str(name).ok());
    let names: Vec<String> = hosts.map(|host| host.to_string()).collect();
    match names.is_empty() {
        true => Err(NotImported::NoHost { names: certificate.names }),
        false => Ok(Checked { certificate, names }),
    }
}

/// The fix for [`incomplete_chain`].
pub(crate) const INCOMPLETE_CHAIN_FIX: &str = "append the issuer's certificate to the certificate file, or use fullchain.pem, \
    and import it again. If a private root has signed the certificate directly, clients that trust the root \
    already work, and appending the root ends this warning";

/// A warning if `certificate` would be served without its intermediate.
pub(crate) fn incomplete_chain(certificate: &Certificate) -> Option<String> {
    let name = certificate.names.first().filter(|_| certificate.lacks_issuer())?;
    Some(format!(
        "the chain of {name} has no intermediate certificate, so clients that do not know its issuer {} fail with \
         \"unable to get local issuer certificate\"",
        quote(&certificate.issuer)
    ))
}

/// The certificates in `chain`, at least one, and the private key in `key` as canonical PEM.
pub(crate) fn parse_pair(chain: &str, key: &str) -> Result<(PemBundle, String), NotImported> {
    let parse = |part, text| PemBundle::parse(text).map_err(|error| NotImported::Pem { part, error });
    let chain = parse("certificate chain", chain)?;
    if chain.certificates.is_empty() {
        return Err(ImportError::NoCertificate.into());
    }
    if chain.certificates.len() > CHAIN_MAX {
        return Err(NotImported::LongChain { count: chain.certificates.len() });
    }
    Ok((chain, private_key(&parse("private key", key)?)?))
}

/// The first private key in `bundle` as canonical PEM.
pub(crate) fn private_key(bundle: &PemBundle) -> Result<String, ImportError> {
    bundle.key_pem().ok_or(if bundle.has_encrypted_key() { ImportError::Password } else { ImportError::NoKey })
}

/// Reads a PEM or DER file. The error names the file.
pub(super) fn read_pem(path: &Path) -> Result<PemBundle, String> {
    let bytes = text::read_bytes(path, PemBundle::BYTES_MAX).map_err(|error| error.to_string())?;
    PemBundle::parse(bytes).map_err(|error| format!("{}: {error}", path.display()))
}

/// Stores it under its names, all or none, in place of what was there.
pub(crate) async fn store(store: &Store, vault: &Vault, checked: &Checked) -> Result<Revision, NotImported> {
    store_where(store, vault, checked, Vec::new()).await.map(|outcome| outcome.revision)
}

/// The same if `compare` holds.
pub(super) async fn store_where(
    store: &Store,
    vault: &Vault,
    checked: &Checked,
    compare: Vec<Compare>,
) -> Result<TxnOutcome, NotImported> {
    let plain = checked.certificate.encode();
    // Each name gets a copy, so the store's limit is checked before they are made.
    let bytes = plain.len().saturating_mul(checked.names.len());
    if bytes > TXN_BYTES_MAX {
        let what = "the certificate, stored once for each of its names,";
        return Err(roo_kv::Error::TooLarge { what, bytes, max: TXN_BYTES_MAX }.into());
    }
    let mut success = Vec::new();
    for name in &checked.names {
        let key = keys::certificate(name);
        let value = vault.seal(&key, &plain)?;
        success.push(Op::Put { key, value, lease: None });
        success.push(Op::Delete { key: keys::attempts(name) });
        success.push(Op::Delete { key: keys::wish(name) });
    }
    Ok(store.txn(Txn { compare, success, failure: Vec::new() }).await?)
}
