//! TLS towards upstreams: who is trusted, under which name.

use std::collections::HashMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError, Weak};

use arc_swap::ArcSwap;
use roo_route::parse::{PemBundle, TrustError};
use roo_route::{DestinationHost, UpstreamTls};
use roo_util::AnyCertificate;
use rustls::ClientConfig;
use rustls::client::danger::ServerCertVerifier;
use rustls::crypto::CryptoProvider;
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls_pki_types::ServerName;

use super::client_cert::{ClientCertificates, Identity};
use crate::tls::key_exchange;
use crate::trust::{self, Roots};

/// The TLS side of an upstream. Two destinations share a profile, and with it their pooled connections
/// and sessions, exactly if they verify the same name by the same rules.
pub(crate) struct Profile {
    /// Tells profiles apart; never reused, never zero.
    id: u64,
    /// What to connect with, or why there can be no connection.
    client: Result<Client, String>,
    /// Who we are, if the route says so; that decides with what then.
    identity: Option<Identity>,
}

#[derive(Clone)]
pub(crate) struct Client {
    pub(crate) config: Arc<ClientConfig>,
    pub(crate) name: ServerName<'static>,
}

impl Profile {
    /// The profile of these settings, the existing one where there is one. Takes a lock: called when a
    /// route table is built, not by requests.
    pub(crate) fn of(settings: &UpstreamTls, host: &DestinationHost, is_http2: bool) -> Arc<Profile> {
        let name = settings.server_name.clone().unwrap_or_else(|| bare_name(host));
        if let Some(certificate) = &settings.client_certificate {
            return Arc::new(Profile::identified(certificate.clone(), name, settings.clone(), is_http2));
        }
        let key = (name, settings.insecure, settings.ca.clone(), is_http2);
        let mut known = KNOWN.lock().unwrap_or_else(PoisonError::into_inner);
        let known = known.get_or_insert_default();
        if let Some(profile) = known.get(&key).and_then(Weak::upgrade) {
            return profile;
        }
        known.retain(|_, profile| profile.strong_count() > 0);
        let client = Client::new(&key.0, settings, is_http2, None);
        let profile = Arc::new(Profile { id: next_id(), client, identity: None });
        known.insert(key, Arc::downgrade(&profile));
        profile
    }

    /// One that shows a certificate: nobody else's.
    fn identified(certificate: String, name: String, settings: UpstreamTls, is_http2: bool) -> Profile {
        let make = move |key: &Arc<CertifiedKey>| Client::new(&name, &settings, is_http2, Some(key));
        let identity = Some(Identity::new(certificate, make));
        Profile { id: next_id(), client: Err("the route requires a client certificate".into()), identity }
    }

    /// Tells apart what may not share connections.
    pub(crate) fn id(&self, certificates: &ArcSwap<ClientCertificates>) -> u64 {
        match &self.identity {
            None => self.id,
            Some(identity) => identity.shown(certificates).map_or(self.id, |shown| shown.id),
        }
    }

    /// With what to connect, and the name to verify.
    ///
    /// # Errors
    ///
    /// Why that is not possible.
    pub(crate) fn client(&self, certificates: &ArcSwap<ClientCertificates>) -> Result<Client, String> {
        match &self.identity {
            None => self.client.clone(),
            Some(identity) => identity.shown(certificates)?.client.clone(),
        }
    }
}

/// An id that no profile has.
pub(super) fn next_id() -> u64 {
    static ID: AtomicU64 = AtomicU64::new(1);
    ID.fetch_add(1, Ordering::Relaxed)
}

/// Name, insecure, CA, HTTP/2.
type Key = (String, bool, Option<String>, bool);

static KNOWN: Mutex<Option<HashMap<Key, Weak<Profile>>>> = Mutex::new(None);

fn bare_name(host: &DestinationHost) -> String {
    match host {
        DestinationHost::Address(address) => address.to_string(),
        DestinationHost::Name(name) => name.trim_end_matches('.').to_owned(),
        DestinationHost::Service(_) | DestinationHost::Unix(_) => host.to_string(),
    }
}

impl Client {
    fn new(
        name: &str,
        settings: &UpstreamTls,
        is_http2: bool,
        certificate: Option<&Arc<CertifiedKey>>,
    ) -> Result<Client, String> {
        let name = ServerName::try_from(name.to_owned())
            .map_err(|_| format!("{name:?} is not a name that TLS can verify: set tls.server_name"))?;
        let provider = Arc::new(CryptoProvider {
            kx_groups: key_exchange::ALL_GROUPS.to_vec(),
            ..rustls::crypto::aws_lc_rs::default_provider()
        });
        let builder = ClientConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .map_err(|fault| fault.to_string())?;
        let verifier: Arc<dyn ServerCertVerifier> = if settings.insecure {
            Arc::new(AnyCertificate::SignatureIgnored)
        } else {
            let ca = PemBundle::parse(settings.ca.as_deref().unwrap_or_default()).map_err(|error| error.to_string())?;
            if settings.ca.is_some() && ca.certificates.is_empty() {
                return Err(TrustError::Empty.to_string());
            }
            trust::server_verifier(&ca.certificates, Roots::ListedAndSystem).map_err(|error| error.to_string())?
        };
        let builder = builder.dangerous().with_custom_certificate_verifier(verifier);
        let mut config = match certificate {
            None => builder.with_no_client_auth(),
            Some(key) => builder.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(key.clone()))),
        };
        config.alpn_protocols = vec![if is_http2 { H2 } else { HTTP1 }.to_vec()];
        Ok(Client { config: Arc::new(config), name })
    }
}

/// The protocols' names in a handshake (RFC 7301 §6).
pub(crate) const H2: &[u8] = b"h2";
const HTTP1: &[u8] = b"http/1.1";

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    fn name(text: &str) -> DestinationHost {
        DestinationHost::Name(text.into())
    }

    #[test]
    fn equal_settings_share_a_profile() {
        let strict = UpstreamTls::default();
        let loose = UpstreamTls { insecure: true, ..UpstreamTls::default() };
        let a = Profile::of(&strict, &name("a.example"), false);
        assert!(Arc::ptr_eq(&a, &Profile::of(&strict, &name("a.example"), false)));
        assert!(!Arc::ptr_eq(&a, &Profile::of(&strict, &name("b.example"), false)));
        assert!(!Arc::ptr_eq(&a, &Profile::of(&loose, &name("a.example"), false)));
        assert!(!Arc::ptr_eq(&a, &Profile::of(&strict, &name("a.example"), true)));
    }

    #[test]
    fn a_name_that_cannot_be_verified_is_told() {
        let profile = Profile::of(&UpstreamTls::default(), &name("a b"), false);
        assert!(profile.client.is_err());
    }
}
