//! One TCP connection, from accept to close.

use std::net::SocketAddr;
use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use roo_route::Transport;
use socket2::SockRef;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream};
use tokio_util::task::task_tracker::TaskTrackerToken;

use super::hello::{self, Hello};
use super::probing::Probing;
use super::record::Record;
use super::{closed, copy, postgres};
use crate::codec::proxy_protocol::Ends;
use crate::forward::stream;
use crate::message::failure::Failure;
use crate::net::descriptors::outside_reserve;
use crate::net::keepalive::OfListener;
use crate::net::stream::{HasSocket, Stream};
use crate::router::Entry;
use crate::server::accept::is_of_one_connection;
use crate::server::connection::read_proxy_header;
use crate::server::handshake::{client_auth, terminate};
use crate::telemetry::metrics::Handshake;
use crate::upstream::keepalive;
use crate::worker::Worker;
use crate::worker::client::boxed;
use crate::worker::stream_ports::Port;

/// After an error such as running out of file descriptors.
const ACCEPT_RETRY_INTERVAL: Duration = Duration::from_millis(50);

/// Accepts on a port without HTTPS until it is closed.
pub(super) async fn accept(worker: Rc<Worker>, port: Arc<Port>, listener: TcpListener) {
    // Otherwise a stop could miss a connection that is accepted at the same moment.
    let _listening = worker.stop.tcp_tasks.token();
    let mut closed = pin!(closed(&worker, &port));
    let mut client_keepalive = OfListener::default();
    loop {
        let accepted = tokio::select! {
            biased;
            () = &mut closed => return,
            accepted = listener.accept() => accepted.and_then(|(socket, peer)| Ok((outside_reserve(socket)?, peer))),
        };
        match accepted {
            Ok((socket, peer)) => {
                client_keepalive.follow(&listener, &socket);
                // Boxed, because spawning copies a future several times.
                worker.tracker.spawn_local(boxed(|| {
                    serve_own_port(ConnectionGuard::new(worker.clone()), port.clone(), socket, peer)
                }));
            }
            Err(error) if is_of_one_connection(&error) => {}
            Err(error) => {
                tracing::warn!(address = %port.address, %error, "cannot accept connections; retrying");
                tokio::time::sleep(ACCEPT_RETRY_INTERVAL).await;
            }
        }
    }
}

/// Counts a connection towards the node's limit, and makes a stop wait for it, until it is dropped.
struct ConnectionGuard {
    worker: Rc<Worker>,
    is_over_limit: bool,
    _open: TaskTrackerToken,
    _before_stop: Option<TaskTrackerToken>,
}

impl ConnectionGuard {
    fn new(worker: Rc<Worker>) -> ConnectionGuard {
        worker.resume_sweeps();
        let others = worker.shared.counts.connections.fetch_add(1, Ordering::Relaxed);
        let is_over_limit = others >= worker.limits().connections.max(1);
        let earlier = &worker.stop.earlier_tcp;
        let _before_stop = (!earlier.is_closed()).then(|| earlier.token());
        ConnectionGuard { is_over_limit, _open: worker.stop.tcp_tasks.token(), _before_stop, worker }
    }
}

impl Drop for ConnectionGuard {
    fn drop(&mut self) {
        self.worker.shared.counts.connections.fetch_sub(1, Ordering::Relaxed);
    }
}

async fn serve_own_port(
    counted: ConnectionGuard,
    port: Arc<Port>,
    mut socket: TcpStream,
    peer: SocketAddr,
) -> Option<()> {
    let worker = &counted.worker;
    let number = port.address.port();
    if counted.is_over_limit {
        return None;
    }

    let mut ends = Ends::new(peer, socket.local_addr().ok()?);
    let mut hello = Hello::default();
    let entry = match port.use_service() {
        Some(entry) => entry,
        None => {
            if worker.shared.sends_proxy_header(ends.source.ip()) {
                ends = boxed(|| read_proxy_header(worker, &mut socket, ends, false)).await?;
            }

            let find = |name| worker.shared.routes.load().find_stream((Transport::Tcp, number), name).cloned();
            let terminates_all = find(None).map(|any| any.route.terminates_tls());
            if terminates_all == Some(true) || worker.shared.routes.load().has_sni_rules(number) {
                let timeout = worker.timeouts().handshake;
                // The server of a `*` route may have no TLS, so Roo cannot agree to it in that server's place.
                let takes_postgres = terminates_all != Some(false);
                hello = boxed(|| hello::peek(&mut socket, takes_postgres, timeout)).await.unwrap_or_default();
                if terminates_all.is_none() && hello.name.is_none() {
                    return None;
                }
            }
            find(hello.name.as_ref())?
        }
    };

    serve(worker, entry, socket, ends, hello.is_postgres).await;
    Some(())
}

/// Whether a TCP route may claim connections to this HTTPS listener.
#[inline]
pub(crate) fn shares_port(worker: &Worker, local: u16) -> bool {
    let routes = worker.shared.routes.load();
    routes.has_sni_rules(local) || routes.has_sni_rules(worker.shared.named_port(local))
}

/// Serves a connection to an HTTPS listener if its SNI belongs to a TCP route. Otherwise returns it unread.
pub(crate) async fn serve_shared_port(
    worker: &Rc<Worker>,
    mut socket: TcpStream,
    ends: Ends,
    local: u16,
) -> Option<TcpStream> {
    let hello = hello::peek(&mut socket, true, worker.timeouts().handshake).await?;
    let entry = hello.name.as_ref().and_then(|name| {
        let routes = worker.shared.routes.load();
        [worker.shared.named_port(local), local].iter().find_map(|port| routes.find_shared_stream(*port, name).cloned())
    });
    // Roo answers the challenges for its own certificates, whatever the route's client lists say.
    let Some(entry) = entry.filter(|entry| !(hello.is_acme && entry.route.terminates_tls())) else {
        return (!hello.is_postgres).then_some(socket);
    };

    // In a stop, this port stays open only for HTTPS.
    let _open = worker.stop.tcp_tasks.token();
    if worker.stop.tcp_tasks.is_closed() {
        return None;
    }

    // It fails only on a socket that is broken anyway.
    let _ = SockRef::from(&socket).set_tcp_notsent_lowat(keepalive::UNSENT_BYTES_MAX);
    serve(worker, entry, socket, ends, hello.is_postgres).await;
    None
}

async fn serve(worker: &Rc<Worker>, entry: Arc<Entry>, socket: TcpStream, ends: Ends, is_postgres: bool) {
    let Some(record) = Record::admit(worker, entry, Transport::Tcp, ends, false) else { return };
    if record.entry.route.terminates_tls() {
        record.run(boxed(|| forward_tls(&record, socket))).await;
    } else {
        record.run(pin!(forward(&record, socket, is_postgres))).await;
    }
}

async fn forward_tls(record: &Record, socket: TcpStream) -> Result<(), &'static str> {
    let worker = &record.worker;
    let accepted =
        terminate::accept(worker, Stream::new(socket, worker.sweep.activity()), &record.entry, record.ends.source.ip())
            .await;
    worker.measures.handshake(accepted.as_ref().err().copied().unwrap_or(Handshake::Done));
    let stream = accepted.map_err(|_| "handshake-failed")?;
    let Some(certificate) = client_auth::certificate(&stream, &record.entry) else {
        return forward(record, stream, false).await;
    };
    let forwarding = boxed(|| forward(record, stream, false));
    let ended = client_auth::until_revoked(&worker.shared, certificate, record.ends.source.ip(), forwarding).await;
    ended.unwrap_or(Err("certificate-revoked"))
}

/// With `is_postgres`, the upstream must first agree to the TLS that is passed through.
async fn forward(
    record: &Record,
    mut client: impl AsyncRead + AsyncWrite + HasSocket + Unpin,
    is_postgres: bool,
) -> Result<(), &'static str> {
    let (worker, entry) = (&record.worker, &record.entry);
    let _in_use = record.wake().await?;
    let connected = boxed(|| stream::connect(worker, entry, &record.ends)).await;
    let (mut upstream, picked) = connected.map_err(|failure| failure.reason())?;
    let connect_timeout = entry.route.connect_timeout.unwrap_or(worker.timeouts().connect);
    if is_postgres {
        let agreed = boxed(|| tokio::time::timeout(connect_timeout, postgres::request_tls(&mut upstream))).await;
        agreed.ok().and_then(Result::ok).ok_or(Failure::Tls.reason())?;
    }
    record.connected(&picked);
    let idle = entry.route.idle_timeout.unwrap_or(worker.timeouts().tunnel);
    let probing = Probing::new(record, &picked, connect_timeout);
    record.end.set(copy::bidirectional(&mut client, &mut upstream, record, idle, probing).await);
    Ok(())
}
