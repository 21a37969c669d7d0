//! An authoritative DNS server for the zone `roo.`, over UDP and TCP.

mod address_query;
mod answers;
mod latest;
mod response;
mod shuffle;
mod transport;
mod zone;

use std::collections::BTreeSet;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream, UdpSocket};
use tokio::sync::watch;
use tokio::time::{sleep, timeout};
use tokio_util::task::AbortOnDropHandle;

use self::latest::Latest;
use self::transport::Transport;
use self::zone::Zone;
use crate::registry::{Registry, Snapshot};
use crate::setup::Setup;

/// A further connection closes the oldest one.
const CONNECTIONS_MAX: usize = 128;
/// For waiting for a query over TCP, reading it and writing its response.
const EXCHANGE_TIMEOUT: Duration = Duration::from_secs(10);
const QUERY_BYTES_MAX: usize = 4096;
/// How long queries wait in the sockets for the registry at startup, before they get SERVFAIL.
const LOAD_TIMEOUT: Duration = Duration::from_secs(3);
/// The pause after a socket error, such as too many open files.
const ERROR_PAUSE: Duration = Duration::from_millis(100);

/// Whether a client gets answers.
pub type ClientFilter = Box<dyn Fn(IpAddr) -> bool + Send + Sync>;

/// Serves DNS until shutdown to the clients that `allows` accepts. The instances at the addresses in `unhealthy` are left out.
pub async fn serve(
    setup: Setup,
    udp: UdpSocket,
    tcp: TcpListener,
    allows: ClientFilter,
    unhealthy: watch::Receiver<Arc<BTreeSet<SocketAddr>>>,
) {
    let server = Arc::new(Server { registry: setup.registry, allows, unhealthy });
    let serve = async {
        let _ = timeout(LOAD_TIMEOUT, server.registry.wait_loaded()).await;
        tokio::join!(server.serve_udp(udp), server.clone().serve_tcp(tcp));
    };
    setup.shutdown.run_until_cancelled(serve).await;
}

struct Server {
    registry: Registry,
    allows: ClientFilter,
    unhealthy: watch::Receiver<Arc<BTreeSet<SocketAddr>>>,
}

/// One task's copy of what queries are answered from, so that a query takes no lock.
struct View {
    /// It never becomes false again.
    is_loaded: bool,
    snapshot: Latest<Snapshot>,
    unhealthy: Latest<Arc<BTreeSet<SocketAddr>>>,
}

impl Server {
    fn view(&self) -> View {
        let snapshot = Latest::new(self.registry.changes());
        View { is_loaded: false, snapshot, unhealthy: Latest::new(self.unhealthy.clone()) }
    }

    async fn serve_udp(&self, socket: UdpSocket) {
        let mut view = self.view();
        let mut query = vec![0; QUERY_BYTES_MAX];
        loop {
            let Ok((length, client)) = socket.recv_from(&mut query).await else {
                sleep(ERROR_PAUSE).await;
                continue;
            };
            if let Some(response) = self.respond(&mut view, &query[..length], client.ip(), Transport::Udp) {
                // The client retries.
                let _ = socket.send_to(&response, client).await;
            }
        }
    }

    async fn serve_tcp(self: Arc<Self>, listener: TcpListener) {
        let mut connections: Vec<AbortOnDropHandle<()>> = Vec::new();
        loop {
            let Ok((mut stream, client)) = listener.accept().await else {
                sleep(ERROR_PAUSE).await;
                continue;
            };
            if !(self.allows)(client.ip()) {
                continue;
            }
            connections.retain(|connection| !connection.is_finished());
            if connections.len() >= CONNECTIONS_MAX {
                drop(connections.remove(0));
            }
            let server = self.clone();
            connections.push(AbortOnDropHandle::new(tokio::spawn(async move {
                let mut view = server.view();
                let client = client.ip();
                while let Ok(Ok(())) = timeout(EXCHANGE_TIMEOUT, server.exchange(&mut view, &mut stream, client)).await
                {
                }
            })));
        }
    }

    /// Answers one query. Each message is preceded by its length (RFC 1035, 4.2.2).
    async fn exchange(&self, view: &mut View, stream: &mut TcpStream, client: IpAddr) -> io::Result<()> {
        let length = usize::from(stream.read_u16().await?);
        if length > QUERY_BYTES_MAX {
            return Err(io::ErrorKind::InvalidData.into());
        }
        let mut query = vec![0; length];
        stream.read_exact(&mut query).await?;
        let response = self.respond(view, &query, client, Transport::Tcp).ok_or(io::ErrorKind::InvalidData)?;
        let length = u16::try_from(response.len()).map_err(io::Error::other)?;
        stream.write_all(&[&length.to_be_bytes()[..], &response].concat()).await
    }

    fn respond(&self, view: &mut View, query: &[u8], client: IpAddr, transport: Transport) -> Option<Vec<u8>> {
        view.is_loaded = view.is_loaded || self.registry.is_loaded();
        let checked = view.snapshot.get();
        let translated = self.registry.translate_for(client, checked);

        let snapshot = translated.as_ref().unwrap_or(checked);
        let zone = Zone { snapshot, checked, unhealthy: view.unhealthy.get(), is_loaded: view.is_loaded };
        response::respond(query, (self.allows)(client), transport, &zone)
    }
}
