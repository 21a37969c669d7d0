//! The certificate for an http-01 challenge that arrives by HTTPS before the name has one, as behind a CDN that redirects.
//!
//! The handshake gets the self-signed certificate after a wait of 3 s. Such a connection can fetch one challenge
//! response, and any other request on it gets 421.

use std::collections::HashMap;
use std::sync::Arc;

use roo_route::HostName;
use rustls::sign::CertifiedKey;

/// A self-signed certificate and the names that may get it while a challenge is pending. Its connections serve only
/// [`Replies`](crate::Replies).
#[derive(Debug, Default)]
pub struct TemporaryCertificate {
    key: Option<Arc<CertifiedKey>>,
    /// Whether an order for the name has failed.
    names: HashMap<String, bool>,
}

impl TemporaryCertificate {
    /// For the names with an order in flight, and those whose last order has failed; all in lower case.
    pub fn new<'a>(
        key: Arc<CertifiedKey>,
        ordered: impl IntoIterator<Item = &'a str>,
        failed: impl IntoIterator<Item = &'a str>,
    ) -> Self {
        let ordered = ordered.into_iter().map(|name| (name.to_owned(), false));
        Self { key: Some(key), names: ordered.chain(failed.into_iter().map(|name| (name.to_owned(), true))).collect() }
    }

    /// During a name's first attempt only a proxy gets it: a browser had better wait for the real certificate.
    pub(crate) fn key_for(&self, name: &HostName, is_proxy: bool) -> Option<Arc<CertifiedKey>> {
        let has_failed = *self.names.get(name.as_str())?;
        self.key.clone().filter(|_| is_proxy || has_failed)
    }
}
