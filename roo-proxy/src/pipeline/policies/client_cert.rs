//! Removes the `Client-Cert` header of a client that has shown no certificate, where a certificate is optional.
//!
//! The application takes that header as Roo's verdict, but a trusted proxy may have passed on a visitor's own. The other
//! rules of the host remove it as an [identity header](crate::router::identity).

use http::HeaderName;

use super::{Decision, Policy};
use crate::pipeline::context::RequestContext;
use crate::pipeline::explain::Explainer;
use crate::router::Entry;
use crate::router::identity::CLIENT_CERT_HEADERS;

struct RemoveUnverified;

pub(super) fn compile(entry: &Entry) -> Option<Box<dyn Policy>> {
    let tls = &entry.route.client_tls;
    (tls.ca.is_some() && tls.optional).then(|| Box::new(RemoveUnverified) as _)
}

impl Policy for RemoveUnverified {
    fn explain(&self, explainer: &mut Explainer<'_>) {
        explainer.effect("headers.request", "removes client-cert unless Roo has verified the client's certificate");
    }

    fn on_request<'a>(&'a self, context: &'a mut RequestContext<'_>) -> Decision<'a> {
        if context.client.peer.certificate.is_none() {
            for name in CLIENT_CERT_HEADERS {
                context.edits.headers.remove(HeaderName::from_static(name));
            }
        }
        Decision::Continue
    }
}
