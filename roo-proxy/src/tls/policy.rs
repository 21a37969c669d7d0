//! What a route asks of the handshakes of its clients.

use std::sync::{Arc, Mutex, OnceLock, PoisonError};

use roo_route::parse::PemBundle;
use roo_route::{Route, RuleKey, TlsPolicy};
use rustls::crypto::CryptoProvider;
use rustls::server::WebPkiClientVerifier;
use rustls::server::danger::ClientCertVerifier;
use rustls_pki_types::CertificateDer;

use super::configs::{Common, Configs};
use crate::trust;
use crate::trust::revocation::{Chain, Revocations};

/// Who judges the certificates that clients show.
pub(super) fn verifier(
    policy: &TlsPolicy,
    revocations: Arc<Revocations>,
    provider: Arc<CryptoProvider>,
) -> Result<Arc<dyn ClientCertVerifier>, rustls::Error> {
    let Some(pem) = &policy.ca else { return Ok(WebPkiClientVerifier::no_client_auth()) };
    let ca = PemBundle::parse(pem).map_err(|error| rustls::Error::General(error.to_string()))?;
    trust::client_verifier(ca.certificates, policy.optional, revocations, provider)
        .map_err(|error| rustls::Error::General(error.to_string()))
}

/// The `client_tls` of an origin, if it differs from the default. The first handshake under it builds the configurations.
pub(crate) struct Asked {
    policy: TlsPolicy,
    /// `None` if the lists cannot be read.
    revocations: OnceLock<Option<Arc<Revocations>>>,
    configs: OnceLock<Option<Configs>>,
    validities: OnceLock<Vec<trust::Validity>>,
}

impl Asked {
    /// `None` if nothing special is asked for.
    pub(crate) fn new(route: &Route) -> Option<Arc<Asked>> {
        (route.client_tls != TlsPolicy::default()).then(|| {
            let (revocations, configs, validities) = Default::default();
            Arc::new(Asked { policy: route.client_tls.clone(), revocations, configs, validities })
        })
    }

    pub(crate) fn requests_certificate(&self) -> bool {
        self.policy.ca.is_some()
    }

    /// Whether the connection `tls` meets what the rule `key` asks for here. Revocation lists are not compared, so a new one
    /// disturbs only the clients that it names.
    pub(crate) fn is_met_by(&self, tls: &super::ClientTls, key: Option<&RuleKey>) -> bool {
        tls.asked.as_deref().is_some_and(|other| {
            std::ptr::eq(self, other)
                || self.policy.asks_same_as(&other.policy)
                    && tls.certificate.as_ref().is_none_or(|own| own.enters(self, key))
        })
    }

    /// Whether this client's certificate is revoked.
    pub(crate) fn revokes(&self, certificate: &ClientCertificate) -> bool {
        self.revocations().is_none_or(|revocations| revocations.revokes(&certificate.chain))
    }

    /// `None` if the lists cannot be read, which refuses all clients.
    pub(crate) fn revocations(&self) -> Option<&Arc<Revocations>> {
        let read = || match (&self.policy.crl, &self.policy.ca) {
            (Some(crl), Some(ca)) => Revocations::new(crl, ca).ok().map(Arc::new),
            _ => Some(Arc::default()),
        };
        self.revocations.get_or_init(read).as_ref()
    }

    pub(crate) fn validities(&self) -> &[trust::Validity] {
        let (ca, lists) =
            (self.policy.ca.as_deref().unwrap_or_default(), self.policy.crl.as_deref().unwrap_or_default());
        self.validities.get_or_init(|| trust::Validity::all(ca, lists))
    }

    /// `None`: there can be no handshake under this policy, because its certificates can't be used.
    pub(crate) fn configs(&self, common: &Common) -> Option<&Configs> {
        self.configs.get_or_init(|| Configs::new(common, &self.policy, self.revocations()?.clone()).ok()).as_ref()
    }
}

/// The certificate that authenticates one connection.
pub(crate) struct ClientCertificate {
    chain: Chain,
    /// One rule of each origin that the connection has used. Only this connection and its watcher take the lock.
    origins: Mutex<Vec<RuleKey>>,
}

impl ClientCertificate {
    /// `key` is the rule that stood for the origin in the handshake.
    pub(crate) fn new(chain: &[CertificateDer<'_>], key: Option<RuleKey>) -> Arc<ClientCertificate> {
        Arc::new(ClientCertificate { chain: Chain::new(chain), origins: Mutex::new(Vec::from_iter(key)) })
    }

    /// The first of the connection's origins for which `test` holds.
    pub(crate) fn find_origin(&self, test: impl Fn(&RuleKey) -> bool) -> Option<RuleKey> {
        self.origins.lock().unwrap_or_else(PoisonError::into_inner).iter().find(|key| test(key)).cloned()
    }

    /// Whether it may use the origin of `key`. If so, the later lists of that origin apply to the connection too.
    fn enters(&self, asked: &Asked, key: Option<&RuleKey>) -> bool {
        if asked.revokes(self) {
            return false;
        }
        let mut origins = self.origins.lock().unwrap_or_else(PoisonError::into_inner);
        let new = key.filter(|key| origins.iter().all(|known| known.origin != key.origin));
        origins.extend(new.cloned());
        true
    }
}
