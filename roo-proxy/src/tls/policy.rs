//! What a route asks of the handshakes of its clients.

use std::sync::{Arc, OnceLock};

use rustls::crypto::CryptoProvider;
use rustls::server::WebPkiClientVerifier;
use rustls::server::danger::ClientCertVerifier;

use super::configs::{Common, Configs};
use crate::parse::PemBundle;
use crate::route::TlsPolicy;
use crate::trust;

impl TlsPolicy {
    /// Who judges the certificates that clients show.
    pub(super) fn verifier(&self, provider: Arc<CryptoProvider>) -> Result<Arc<dyn ClientCertVerifier>, rustls::Error> {
        let Some(pem) = &self.ca else { return Ok(WebPkiClientVerifier::no_client_auth()) };
        let ca = PemBundle::parse(pem).map_err(|error| rustls::Error::General(error.to_string()))?;
        trust::client_verifier(ca.certificates, self.optional, provider)
            .map_err(|error| rustls::Error::General(error.to_string()))
    }
}

/// A policy that asks for something, made ready by the first handshake under it.
pub(crate) struct Asked {
    policy: TlsPolicy,
    configs: OnceLock<Option<Configs>>,
}

impl Asked {
    /// `None` if nothing special is asked for.
    pub(crate) fn new(policy: &TlsPolicy) -> Option<Arc<Asked>> {
        let asked = || Arc::new(Asked { policy: policy.clone(), configs: OnceLock::new() });
        (*policy != TlsPolicy::default()).then(asked)
    }

    pub(crate) fn requests_certificate(&self) -> bool {
        self.policy.ca.is_some()
    }

    /// Whether a handshake under `other` has brought what is asked for here.
    pub(crate) fn was_asked(&self, other: Option<&Asked>) -> bool {
        other.is_some_and(|other| std::ptr::eq(self, other) || self.policy == other.policy)
    }

    /// `None`: there can be no handshake under this policy, because its certificates can't be used.
    pub(crate) fn configs(&self, common: &Common) -> Option<&Configs> {
        self.configs.get_or_init(|| Configs::new(common, &self.policy).ok()).as_ref()
    }
}
