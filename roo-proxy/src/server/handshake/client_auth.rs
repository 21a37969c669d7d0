//! Client certificates after the handshake: logs the refused ones, and ends the connections of those that are revoked later.
//!
//! The reason for a refused certificate is logged up to 10 times a second.

use std::io;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use roo_route::RuleKey;
use roo_util::LogThrottle;
use rustls::CertificateError;
use tokio::task::JoinSet;

use crate::router::Entry;
use crate::tls::{ClientCertificate, Secured};
use crate::worker::shared::Shared;

/// Any client can cause a line, so all workers share this limit.
static REFUSALS: LogThrottle = LogThrottle::with_burst(Duration::from_millis(100), 10);

/// The certificate that the client has sent for the origin of `entry`.
pub(crate) fn certificate(stream: &Secured, entry: &Entry) -> Option<Arc<ClientCertificate>> {
    Some(ClientCertificate::new(stream.session().peer_certificates()?, entry.key.clone()))
}

/// Runs `connection`, or returns `None` once an origin that it has used revokes its certificate.
pub(crate) async fn until_revoked<F: Future>(
    shared: &Arc<Shared>,
    certificate: Arc<ClientCertificate>,
    client: IpAddr,
    connection: F,
) -> Option<F::Output> {
    // In a task of its own, since polling the watch channel takes a shared lock. Dropping the set aborts it.
    let mut watcher = JoinSet::new();
    watcher.spawn(revoking_origin(shared.clone(), certificate));
    tokio::select! {
        biased;
        Some(Ok(Some(key))) = watcher.join_next() => {
            tracing::warn!(route = %key.origin, %client, "closed a connection: its client certificate is revoked");
            None
        }
        output = connection => Some(output),
    }
}

async fn revoking_origin(shared: Arc<Shared>, certificate: Arc<ClientCertificate>) -> Option<RuleKey> {
    let mut changed = shared.routes_changed.subscribe();
    let revokes = |key: &RuleKey| {
        let routes = shared.routes.load();
        routes.origin_entry(key).and_then(|entry| entry.asked.as_ref()).is_some_and(|asked| asked.revokes(&certificate))
    };
    loop {
        if let Some(key) = certificate.find_origin(revokes) {
            return Some(key);
        }
        changed.changed().await.ok()?;
    }
}

/// Logs a handshake that has failed because of the client's certificate.
pub(super) fn log_refusal(entry: &Entry, client: IpAddr, error: &io::Error) {
    let reason = match error.get_ref().and_then(|error| error.downcast_ref()) {
        Some(rustls::Error::NoCertificatesPresented) => "the client sent none".to_owned(),
        Some(rustls::Error::InvalidCertificate(error)) => reason(error),
        _ => return,
    };
    if let Some(key) = entry.key.as_ref().filter(|_| REFUSALS.allows()) {
        tracing::warn!(route = %key.origin, %client, "client certificate refused: {reason}");
    }
}

fn reason(error: &CertificateError) -> String {
    let text = match error {
        CertificateError::Revoked => "it is revoked",
        CertificateError::Expired | CertificateError::ExpiredContext { .. } => "it has expired",
        CertificateError::NotValidYet | CertificateError::NotValidYetContext { .. } => "it is not valid yet",
        CertificateError::UnknownIssuer | CertificateError::BadSignature => "no CA in client_tls.ca has signed it",
        CertificateError::InvalidPurpose | CertificateError::InvalidPurposeContext { .. } => {
            "its extended key usage lacks clientAuth"
        }
        // rustls does not export the type of this error.
        CertificateError::Other(other) if other.to_string().contains("UnsupportedCertVersion") => {
            "it is X.509 version 1; issue it again with an extension, such as basicConstraints=CA:FALSE"
        }
        other => return other.to_string(),
    };
    text.to_owned()
}
