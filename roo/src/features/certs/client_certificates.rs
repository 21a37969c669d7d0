//! Certificates by which this cluster shows upstreams who it is: put by people, sealed in the store, followed by the proxy.

use std::collections::BTreeMap;
use std::sync::Arc;

use roo_acme::{Certificate, CertificateLinks, Facts, ImportError, public_key_of};
use roo_kv::{Entry, Key, PutOptions, Revision, SealError, Store};
use roo_proxy::{ClientCertificates, Control};
use tokio::sync::watch;

use super::import;
use crate::features::certs::model::ClientCertificate;
use crate::store::keys;
use crate::store::loading::Loading;
use crate::store::mirror::Mirror;
use crate::store::vault::Vault;

const NAME_CHARS_MAX: usize = 64;

/// Why one can't be put or removed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ClientCertificateError {
    #[error(
        "`{name}` is not a valid client certificate name: use 1 to {NAME_CHARS_MAX} letters, digits, dots, dashes and underscores"
    )]
    BadName { name: String },
    #[error("cannot use the certificate and key: {fault}")]
    Unusable { fault: String },
    #[error("there is no client certificate called `{name}`")]
    Unknown { name: String },
    #[error("cannot encrypt it: {0}")]
    Seal(#[from] SealError),
    #[error(transparent)]
    Store(#[from] roo_kv::Error),
}

/// What this node knows of them.
#[derive(Clone)]
pub(crate) struct ClientCertificateBook(watch::Receiver<Arc<BTreeMap<String, Facts>>>);

impl ClientCertificateBook {
    /// By name.
    pub(crate) fn facts(&self) -> Arc<BTreeMap<String, Facts>> {
        self.0.borrow().clone()
    }

    /// One object per certificate, without its key.
    pub(crate) fn rows(&self) -> Vec<ClientCertificate> {
        let row = |(name, facts): (&String, &Facts)| ClientCertificate {
            name: name.clone(),
            names: facts.names.clone(),
            issuer: facts.issuer.clone(),
            not_before: facts.not_before.into(),
            not_after: facts.not_after.into(),
            serial: facts.serial.clone(),
        };
        self.0.borrow().iter().map(row).collect()
    }
}

/// Puts one, in place of a former one of the name.
pub(crate) async fn put(
    store: &Store,
    vault: &Vault,
    name: &str,
    chain_pem: String,
    key_pem: String,
) -> Result<Revision, ClientCertificateError> {
    if !is_name(name) {
        return Err(ClientCertificateError::BadName { name: name.to_owned() });
    }
    let unusable = |fault: String| ClientCertificateError::Unusable { fault };
    let (chain_pem, key_pem) = leaf_first(&chain_pem, &key_pem).map_err(|error| unusable(error.to_string()))?;
    roo_proxy::certified_key(&chain_pem, &key_pem).map_err(|error| unusable(error.to_string()))?;
    let certificate = Certificate::from_pem(chain_pem, key_pem, "").map_err(|error| unusable(error.to_string()))?;
    let key = keys::client_certificate(name);
    let sealed = vault.seal(&key, &certificate.encode())?;
    Ok(store.put(key, sealed, PutOptions::default()).await?)
}

/// Chain and key as canonical PEM, with the key's certificate first.
fn leaf_first(chain: &str, key: &str) -> Result<(String, String), import::NotImported> {
    let (mut chain, key_pem) = import::parse_pair(chain, key)?;
    let public_key = public_key_of(&key_pem);
    let is_leaf = |der: &[u8]| CertificateLinks::of(der).is_some_and(|links| Some(links.public_key) == public_key);
    let Some(leaf) = chain.certificates.iter().position(|der| is_leaf(der)) else {
        // Tells a wrong key from one that is too short or unsupported.
        let error = Certificate::import(&chain.certificates_pem(), &key_pem).err();
        return Err(error.unwrap_or(ImportError::NoLeaf { count: chain.certificates.len() }).into());
    };
    chain.certificates[..=leaf].rotate_right(1);
    Ok((chain.certificates_pem(), key_pem))
}

/// Removes one. What is under way with it ends on it.
pub(crate) async fn remove(store: &Store, name: &str) -> Result<Revision, ClientCertificateError> {
    let unknown = || ClientCertificateError::Unknown { name: name.to_owned() };
    if !is_name(name) {
        return Err(unknown());
    }
    store.delete(&keys::client_certificate(name), None).await?.ok_or_else(unknown)
}

fn is_name(name: &str) -> bool {
    (1..=NAME_CHARS_MAX).contains(&name.len()) && name.bytes().all(|b| b.is_ascii_alphanumeric() || b"-_.".contains(&b))
}

/// Keeps the proxy's as the store has them. Ends when the store does.
pub(super) fn publish(loading: &Loading, vault: Arc<Vault>, control: Control) -> ClientCertificateBook {
    let (sender, book) = watch::channel(Arc::default());
    let decode = move |name: &str, key: &Key, entry: Entry| {
        open(&vault, key, &entry.value)
            .inspect_err(|error| tracing::error!(name, error, "cannot use a stored client certificate"))
            .ok()
    };
    Mirror::tracked(loading, "certificates", keys::CLIENT_CERTIFICATE_PREFIX, decode).spawn(move |all| {
        let keys = all.iter().map(|(name, (_, key))| (name.to_owned(), Arc::clone(key)));
        control.set_client_certificates(ClientCertificates::new(keys));
        let facts = all.iter().map(|(name, (facts, _))| (name.to_owned(), Facts::clone(facts)));
        sender.send_replace(Arc::new(facts.collect()));
    });
    ClientCertificateBook(book)
}

type Opened = (Facts, Arc<rustls::sign::CertifiedKey>);

fn open(vault: &Vault, key: &Key, record: &[u8]) -> Result<Opened, String> {
    let plain = vault.open(key, record).map_err(|error| error.to_string())?;
    let certificate = Certificate::decode(&plain).map_err(|error| error.to_string())?;
    let key = roo_proxy::certified_key(&certificate.chain_pem, &certificate.key_pem).map_err(|e| e.to_string())?;
    Ok((certificate.facts(), key))
}
