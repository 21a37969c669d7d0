//! What all workers know about HTTP/3, and its announcement by `Alt-Svc` (RFC 7838).

use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use http::HeaderValue;
use http::header::ALT_SVC;

use super::client::Client;
use super::shared::Shared;
use crate::codec::{Field, Response};
use crate::net::listener::Listeners;

/// How long a client may remember the announcement. Every response renews it.
const MAX_AGE_SECONDS: u32 = 86_400;

pub(crate) struct Http3 {
    /// Empty if HTTP/3 is off.
    pub(crate) ports: Vec<u16>,
    /// Set once another process reads from the UDP sockets.
    pub(crate) is_handed_over: Arc<AtomicBool>,
}

impl Http3 {
    pub(crate) fn new(listeners: &Listeners) -> Http3 {
        Http3 {
            ports: listeners.http3().iter().map(|address| address.port()).collect(),
            is_handed_over: Arc::default(),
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

    /// Adds `Alt-Svc` to an upstream's response, unless the upstream or a policy has set it.
    #[inline(always)]
    pub(crate) fn announce_http3<'a>(&'a self, response: &mut Response<'a>) {
        const NAME: &[u8] = b"alt-svc";
        if let Some(value) = self.alt_svc()
            && !response.fields.iter().any(|field| field.name.eq_ignore_ascii_case(NAME))
        {
            response.fields.push(Field::new(NAME, value.as_bytes()));
        }
    }

    /// The `Alt-Svc` to add to a local reply. A 421 is for a host that this connection says nothing about.
    pub(crate) fn local_alt_svc<B>(&self, response: &http::Response<B>) -> Option<&HeaderValue> {
        self.alt_svc().filter(|_| response.status() != 421 && !response.headers().contains_key(ALT_SVC))
    }
}
