//! Handshakes by which a CA sees that a name is served here: tls-alpn-01 (RFC 8737).
//!
//! They carry no request and are answered for names with a pending challenge alone, whether or not the name has a
//! certificate. What answers them is shown to nobody else.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use roo_route::{HostName, Scheme};
use rustls::ServerConfig;
use rustls::server::{ClientHello, NoServerSessionStorage, ResolvesServerCert};
use rustls::sign::CertifiedKey;
use tokio::io::AsyncWriteExt;
use tokio_rustls::server::StartHandshake;

use crate::net::stream::Stream;
use crate::telemetry::metrics::Handshake;
use crate::worker::Worker;

/// Whether a client wants nothing but to see the answer: it offers `acme-tls/1` and no other protocol (RFC 8737 §3).
pub(crate) fn is_asked_by(hello: &ClientHello<'_>) -> bool {
    hello.alpn().is_some_and(|mut offered| offered.next() == Some(PROTOCOL) && offered.next().is_none())
}

/// Answers such a client, or ends its handshake, and closes the connection in either case. The client has `within` for
/// the rest of the handshake.
pub(crate) async fn answer(worker: &Worker, start: StartHandshake<Stream>, within: Duration) -> Handshake {
    let Some(key) = pending(worker, &start).await else {
        refuse(start.io).await;
        return Handshake::NoCertificate;
    };
    let Ok(config) = config(key, PROTOCOL) else { return Handshake::Failed };
    let shown = async {
        let mut stream = start.into_stream(Arc::new(config)).await?;
        stream.shutdown().await
    };
    match tokio::time::timeout(within, shown).await {
        Ok(Ok(())) => Handshake::AcmeTls,
        Ok(Err(_)) => Handshake::Failed,
        Err(_) => Handshake::Timeout,
    }
}

/// What answers the challenge of the name asked for. The CA may be faster than the last step from the store to here.
async fn pending(worker: &Worker, start: &StartHandshake<Stream>) -> Option<Arc<CertifiedKey>> {
    let name = HostName::parse(start.client_hello().server_name()?).ok()?;
    let mut snapshots = worker.shared.tls_answers.subscribe();
    let known = snapshots.borrow().0.get(&name).cloned();
    if known.is_some() {
        return known;
    }
    let routes = Arc::clone(&worker.shared.routes.load());
    if !routes.serves(&name, Scheme::Https) && !routes.wants_certificate(&name.clone().into()) {
        return None;
    }
    let appears = snapshots.wait_for(|snapshot| snapshot.0.contains_key(&name));
    let snapshot = tokio::time::timeout(APPEARS_WITHIN, appears).await.ok()?.ok()?;
    snapshot.0.get(&name).cloned()
}

/// A configuration with one certificate and one protocol, and without resumption.
pub(super) fn config(key: Arc<CertifiedKey>, protocol: &[u8]) -> Result<ServerConfig, rustls::Error> {
    let provider = rustls::crypto::aws_lc_rs::default_provider();
    let mut config = ServerConfig::builder_with_provider(Arc::new(provider))
        .with_safe_default_protocol_versions()?
        .with_no_client_auth()
        .with_cert_resolver(Arc::new(SingleCertResolver(key)));
    config.alpn_protocols = vec![protocol.to_vec()];
    config.session_storage = Arc::new(NoServerSessionStorage {});
    config.send_tls13_tickets = 0;
    Ok(config)
}

#[derive(Debug)]
struct SingleCertResolver(Arc<CertifiedKey>);

impl ResolvesServerCert for SingleCertResolver {
    fn resolve(&self, _: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        Some(self.0.clone())
    }
}

/// Ends a handshake with the alert `no_application_protocol` (RFC 7301 §3.2), in the clear.
async fn refuse(mut stream: Stream) {
    const ALERT: [u8; 7] = [21, 3, 3, 0, 2, 2, 120];
    // The client may be gone already, which is just as well.
    let _: io::Result<()> = async {
        stream.write_all(&ALERT).await?;
        stream.shutdown().await
    }
    .await;
}

/// The protocol's name (RFC 8737 §6.2).
const PROTOCOL: &[u8] = b"acme-tls/1";

/// How long an answer that is known to the cluster may take to be known to the workers.
const APPEARS_WITHIN: Duration = Duration::from_secs(2);
