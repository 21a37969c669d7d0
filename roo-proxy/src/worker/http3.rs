//! What all workers know about HTTP/3, and its announcement by `Alt-Svc` (RFC 7838).

use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use arc_swap::ArcSwap;
use aws_lc_rs::hmac;
use aws_lc_rs::rand::SystemRandom;
use http::HeaderValue;
use http::header::ALT_SVC;
use quinn::crypto::{CryptoError, HmacKey};

use super::client::Client;
use super::shared::Shared;
use crate::codec::{Field, Response};
use crate::net::listener::Listeners;

/// How long a client may remember the announcement. Every response renews it.
const MAX_AGE_SECONDS: u32 = 86_400;

const NAME: &[u8] = b"alt-svc";

pub(crate) struct Http3 {
    /// Empty if HTTP/3 is off.
    pub(crate) ports: Vec<u16>,
    /// Set once another process reads from the UDP sockets.
    pub(crate) is_handed_over: Arc<AtomicBool>,
    pub(crate) reset_key: Arc<ResetKey>,
}

/// The key of stateless resets (RFC 9000 §10.3), which can be replaced while endpoints use it.
pub(crate) struct ResetKey(ArcSwap<hmac::Key>);

impl ResetKey {
    fn random() -> ResetKey {
        let key = hmac::Key::generate(hmac::HMAC_SHA256, &SystemRandom::new());
        ResetKey(ArcSwap::from_pointee(key.expect("AWS-LC aborts instead of failing to return random bytes")))
    }

    pub(crate) fn set(&self, secret: &[u8]) {
        self.0.store(Arc::new(hmac::Key::new(hmac::HMAC_SHA256, secret)));
    }
}

impl HmacKey for ResetKey {
    fn sign(&self, data: &[u8], signature: &mut [u8]) {
        HmacKey::sign(&**self.0.load(), data, signature);
    }

    fn signature_len(&self) -> usize {
        self.0.load().signature_len()
    }

    fn verify(&self, data: &[u8], signature: &[u8]) -> Result<(), CryptoError> {
        HmacKey::verify(&**self.0.load(), data, signature)
    }
}

impl Http3 {
    pub(crate) fn new(listeners: &Listeners) -> Http3 {
        Http3 {
            ports: listeners.http3().iter().map(|address| address.port()).collect(),
            is_handed_over: Arc::default(),
            reset_key: Arc::new(ResetKey::random()),
        }
    }
}

impl Shared {
    /// The announcement for clients of this local port, if it serves HTTP/3.
    pub(crate) fn alt_svc(&self, port: u16) -> Option<Box<HeaderValue>> {
        let value = || format!("h3=\":{}\"; ma={MAX_AGE_SECONDS}", self.named_port(port)).try_into().ok();
        self.http3.ports.contains(&port).then(value)?.map(Box::new)
    }
}

impl Client {
    #[inline(always)]
    fn alt_svc(&self) -> Option<&HeaderValue> {
        self.tls.as_ref()?.alt_svc.as_deref()
    }

    /// Drops an upstream's `Alt-Svc` where Roo has its own: it names the ports of the service. `clear` stays.
    #[inline(always)]
    pub(crate) fn drop_alt_svc(&self, response: &mut Response<'_>) {
        if self.alt_svc().is_some() {
            response.fields.retain(|field| !field.name.eq_ignore_ascii_case(NAME) || field.value == b"clear");
        }
    }

    /// Adds `Alt-Svc` to an upstream's response, unless it has one.
    #[inline(always)]
    pub(crate) fn announce_http3<'a>(&'a self, response: &mut Response<'a>) {
        if let Some(value) = self.alt_svc()
            && !response.fields.iter().any(|field| field.name.eq_ignore_ascii_case(NAME))
        {
            response.fields.push(Field::added(NAME, value.as_bytes()));
        }
    }

    /// The `Alt-Svc` to add to a local reply. A 421 is for a host that this connection says nothing about.
    pub(crate) fn local_alt_svc<B>(&self, response: &http::Response<B>) -> Option<&HeaderValue> {
        self.alt_svc().filter(|_| response.status() != 421 && !response.headers().contains_key(ALT_SVC))
    }
}
