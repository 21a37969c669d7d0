//! The certificate that the API shows, and how it is kept fresh while the node runs.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::SystemTime;

use futures_util::stream;
use rustls::ServerConfig;
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;
use tokio_util::sync::CancellationToken;

use crate::api::api_ca;

/// The name of the machine, or of the container.
const HOSTNAME: &str = "/proc/sys/kernel/hostname";
/// What a connection of TLS begins with: a record of a handshake (RFC 8446, section 5.1).
const HANDSHAKE_RECORD: u8 = 0x16;

/// What the API shows, as it changes. Clones share it.
#[derive(Clone)]
pub(crate) struct ApiTls {
    store: roo_kv::Store,
    listen: IpAddr,
    shown: Arc<watch::Sender<Shown>>,
}

struct Shown {
    config: Arc<ServerConfig>,
    names: Vec<String>,
    made: SystemTime,
}

impl ApiTls {
    /// Signs a first certificate for an API that listens on `listen`.
    ///
    /// # Errors
    /// If that is not possible, as text.
    pub(crate) fn new(store: roo_kv::Store, listen: SocketAddr) -> Result<Self, String> {
        let shown = make(&store, listen.ip(), SystemTime::now()).map_err(|error| error.to_string())?;
        Ok(Self { store, listen: listen.ip(), shown: Arc::new(watch::Sender::new(shown)) })
    }

    /// Takes the client's part of the handshake and gives the own. Without an end of its own.
    pub(crate) async fn accept(&self, stream: TcpStream) -> std::io::Result<TlsStream<TcpStream>> {
        let config = Arc::clone(&self.shown.borrow().config);
        TlsAcceptor::from(config).accept(stream).await
    }

    /// Keeps the certificate fresh and follows the secrets and the names of the node until told to stop.
    pub(crate) async fn keep(self, stop: CancellationToken) {
        let status_changes = stream::unfold(self.store.status_changes(), async |mut status| {
            Some((status.changed().await.ok()?, status))
        });
        let keyring = self.store.keyring();
        stop.run_until_cancelled(keyring.keep_renewed(status_changes, || self.signed_at(), || self.renew())).await;
    }

    /// `None` if the node's names have changed since.
    fn signed_at(&self) -> Option<SystemTime> {
        let shown = self.shown.borrow();
        (shown.names == names(self.listen, &self.store.status().address)).then_some(shown.made)
    }

    fn renew(&self) {
        match make(&self.store, self.listen, SystemTime::now()) {
            Ok(shown) => drop(self.shown.send_replace(shown)),
            // The former one is good for days, and it is tried again within one.
            Err(error) => tracing::error!(%error, "cannot renew the certificate of the API"),
        }
    }
}

/// Whether a connection begins as TLS does. Takes nothing from it.
pub(crate) async fn speaks_tls(stream: &TcpStream) -> std::io::Result<bool> {
    let mut start = [0];
    match stream.peek(&mut start).await? {
        0 => Err(std::io::ErrorKind::UnexpectedEof.into()),
        _ => Ok(start == [HANDSHAKE_RECORD]),
    }
}

/// Whether the two agreed on HTTP/2.
pub(crate) fn agreed_on_http2(stream: &TlsStream<TcpStream>) -> bool {
    stream.get_ref().1.alpn_protocol() == Some(b"h2")
}

fn make(store: &roo_kv::Store, listen: IpAddr, now: SystemTime) -> Result<Shown, Box<dyn std::error::Error>> {
    let names = names(listen, &store.status().address);
    let (chain, key) = api_ca::sign(&store.keyring().secrets(), &names, now)?;
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let mut config = ServerConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()?
        .with_no_client_auth()
        .with_single_cert(chain, key)?;
    config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
    Ok(Shown { config: Arc::new(config), names, made: now })
}

/// The names of a node: for verbs, on its machine, of its machine, where it listens, and where others reach it.
fn names(listen: IpAddr, advertised: &str) -> Vec<String> {
    let mut names: Vec<String> = [api_ca::NAME, "localhost", "127.0.0.1", "::1"].map(str::to_owned).into();
    let host = advertised.rsplit_once(':').map_or(advertised, |(host, _)| host);
    let machine = std::fs::read_to_string(HOSTNAME).unwrap_or_default();
    let listen = (!listen.is_unspecified()).then(|| listen.to_string());
    for name in [host.trim_matches(['[', ']']).to_owned(), machine.trim().to_owned()].into_iter().chain(listen) {
        // Anything else would make the whole certificate impossible.
        let fits = rustls::pki_types::ServerName::try_from(name.as_str()).is_ok();
        if fits && !names.contains(&name) {
            names.push(name);
        }
    }
    names
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;
    use roo_kv::Secret;
    use tokio::net::TcpListener;

    use super::*;
    use crate::cli::tls::{connector, trust_secrets};
    use crate::store::testing;

    #[tokio::test]
    async fn a_secret_that_changes_before_the_renewal_task_starts_is_used() {
        let dir = tempfile::tempdir().expect("a directory");
        let secret = |name| Secret::from_text(&format!("the {name} secret of this test")).expect("a secret");
        let store = testing::start(dir.path(), secret("old")).await;
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let address = listener.local_addr().expect("an address");
        let tls = ApiTls::new(store.clone(), address).expect("a certificate");
        store.keyring().accept(&secret("new")).expect("a writable directory");
        // One poll, which runs the task until it waits.
        assert!(tls.clone().keep(CancellationToken::new()).now_or_never().is_none());

        let client = connector(trust_secrets(&[secret("new")]).expect("a CA")).expect("a connector");
        let connect = async {
            client.connect(api_ca::NAME.try_into().expect("a name"), TcpStream::connect(address).await?).await
        };
        let accept = async { tls.accept(listener.accept().await?.0).await };
        tokio::try_join!(connect, accept).expect("a client with the new secret trusts the node");
        store.shutdown().await;
    }

    #[test]
    fn a_node_is_called_by_its_addresses() {
        let listen: IpAddr = "10.0.0.7".parse().expect("an address");
        for (advertised, name) in [("10.0.0.8:6300", "10.0.0.8"), ("[fd00::1]:6300", "fd00::1"), ("roo-1:1", "roo-1")] {
            let names = names(listen, advertised);
            assert!(["api.roo", "::1", "10.0.0.7", name].iter().all(|n| names.iter().any(|m| m == n)), "{names:?}");
        }
        assert!(!names(IpAddr::from([0, 0, 0, 0]), "").iter().any(|name| name.is_empty() || name == "0.0.0.0"));
    }
}
