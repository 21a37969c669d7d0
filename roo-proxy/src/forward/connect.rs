//! Making a new connection to an upstream address.

use std::cell::Cell;
use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::Path;
use std::pin::pin;
use std::rc::Rc;
use std::sync::LazyLock;
use std::time::Duration;

use rustix::io::Errno;
use socket2::{Domain, SockAddr, Socket, Type};
use tokio::io::{AsyncWrite, AsyncWriteExt};
use tokio::net::{TcpStream, UnixStream};
use tokio::time::Instant;
use tokio_rustls::TlsConnector;

use crate::codec::proxy_protocol::{self, Ends};
use crate::config::Timeouts;
use crate::message::peer::Peer;
use crate::net::deadline::Activity;
use crate::net::descriptors::outside_reserve;
use crate::net::stream::Stream;
use crate::upstream::address::Address;
use crate::upstream::connection::{ConnectError, Connection, UpstreamStream};
use crate::upstream::http2::Link;
use crate::upstream::pool::Key;
use crate::upstream::tls::{self, Profile};
use crate::upstream::tls_error::TlsError;
use crate::upstream::{Upstream, address_filter};
use crate::worker::Worker;
use crate::worker::client::boxed;

/// Reading a default parses the field table's text.
static DEFAULT_IDLE_TIMEOUT: LazyLock<Duration> = LazyLock::new(|| Timeouts::default().idle_upstream);

/// What is pooled together for this upstream at this address.
#[inline(always)]
pub(crate) fn key(worker: &Worker, upstream: &Upstream, address: &Address, peer: &Peer) -> Key {
    let profile = upstream.tls.as_ref().map_or(0, |profile| profile.id(&worker.shared.client_certificates));
    let client = if upstream.send_proxy.is_some() || peer.is_pinned.get() { peer.id } else { 0 };
    Key { address: address.clone(), profile, apart: upstream.apart, client }
}

/// Connects, TLS included, to the address of `key`. That was made before: what has changed since is not what was shown.
pub(crate) async fn connect(
    worker: &Rc<Worker>,
    upstream: &Upstream,
    ends: &Ends,
    key: Key,
    deadline: Instant,
) -> Result<Box<Connection>, ConnectError> {
    let (stream, activity) = open_within(worker, upstream, &key.address, ends, deadline).await?;
    let mut connection = Box::new(Connection::new(stream, activity, key));
    // A FastCGI connection is never idle, and a slow response starts its own probes.
    connection.lacks_socket_options = !upstream.is_fastcgi;
    let global = worker.timeouts().idle_upstream;
    connection.idle_timeout = upstream.idle_timeout.or((global != *DEFAULT_IDLE_TIMEOUT).then_some(global));
    Ok(connection)
}

/// As [`connect`], for HTTP/2.
pub(crate) async fn connect_http2(
    worker: &Rc<Worker>,
    upstream: &Upstream,
    address: &Address,
    ends: &Ends,
    deadline: Instant,
) -> Result<Link, ConnectError> {
    let (stream, _) = open_within(worker, upstream, address, ends, deadline).await?;
    stream.set_write_options();
    stream.enable_keepalive();
    if let UpstreamStream::Tls(stream) = &stream
        && stream.get_ref().1.alpn_protocol() != Some(tls::H2)
    {
        return Err(ConnectError::Tls(TlsError::NoCommonProtocol));
    }
    let starting = Link::start(stream, worker.timeouts().connect, upstream.idle_timeout);
    let starting = tokio::time::timeout_at(deadline, starting);
    starting.await.map_err(|_| ConnectError::Http2Timeout)?.map_err(|fault| ConnectError::Http2(fault.to_string()))
}

/// The caller sets the socket options that it needs.
pub(super) async fn open_within(
    worker: &Rc<Worker>,
    upstream: &Upstream,
    address: &Address,
    ends: &Ends,
    deadline: Instant,
) -> Result<Opened, ConnectError> {
    let is_in_handshake = Cell::new(false);
    // Pinned here, so that it is not copied into the timeout.
    let opening = pin!(open(worker, upstream, address, ends, &is_in_handshake));
    match tokio::time::timeout_at(deadline, opening).await {
        Ok(opened) => opened,
        Err(_) if is_in_handshake.get() => Err(ConnectError::TlsTimeout),
        Err(_) => Err(ConnectError::Timeout),
    }
}

/// A stream and what watches over it.
type Opened = (UpstreamStream, Rc<Activity>);

async fn open(
    worker: &Rc<Worker>,
    upstream: &Upstream,
    address: &Address,
    ends: &Ends,
    is_in_handshake: &Cell<bool>,
) -> Result<Opened, ConnectError> {
    worker.resume_sweeps();
    let activity = worker.sweep.activity();
    let stream = match address {
        Address::Ip(address) => {
            check_address(worker, upstream, *address)?;
            let socket = match connect_tcp(*address).await {
                Err(refused) if upstream.is_localhost && address.ip() == Ipv4Addr::LOCALHOST => {
                    let other = (Ipv6Addr::LOCALHOST, address.port()).into();
                    check_address(worker, upstream, other)?;
                    connect_tcp(other).await.map_err(|_| refused)
                }
                connected => connected,
            };
            let mut socket = socket.map_err(ConnectError::Refused)?;

            // The request is not the first write then, and must not wait for an acknowledgement.
            if upstream.tls.is_some() || upstream.tunnel.is_some() || upstream.send_proxy.is_some() {
                let _ = socket.set_nodelay(true);
            }
            if let Some(tunnel) = &upstream.tunnel {
                tunnel.address().map_or(Ok(()), |server| check_address(worker, upstream, server))?;
                let opened = Box::pin(tunnel.open(socket)).await;
                socket = opened.inspect_err(|error| tracing::warn!("{error}")).map_err(ConnectError::Refused)?;
            }

            let mut stream = Stream::new(socket, activity.clone());
            send_proxy_header(&mut stream, upstream, ends).await?;

            is_in_handshake.set(upstream.tls.is_some());
            match &upstream.tls {
                None => UpstreamStream::Plain(stream),
                Some(profile) => UpstreamStream::Tls(boxed(|| handshake(worker, profile, stream)).await?),
            }
        }
        Address::Unix(path) => {
            address_filter::unix(path, &worker.shared.config.unix_upstreams).map_err(ConnectError::Forbidden)?;
            let socket = connect_unix(Path::new(&**path)).await.map_err(ConnectError::Refused)?;
            let mut stream = Stream::new(socket, activity.clone());
            send_proxy_header(&mut stream, upstream, ends).await?;
            UpstreamStream::Unix(stream)
        }
    };
    Ok((stream, activity))
}

fn check_address(worker: &Worker, upstream: &Upstream, address: SocketAddr) -> Result<(), ConnectError> {
    let listeners = worker.own_listeners.current(&worker.shared);
    address_filter::ip(address, &upstream.allowed_addresses, listeners.iter()).map_err(ConnectError::Forbidden)
}

async fn connect_tcp(address: SocketAddr) -> io::Result<TcpStream> {
    let socket = outside_reserve(Socket::new(Domain::for_address(address), Type::STREAM.nonblocking(), None)?)?;
    match socket.connect(&address.into()) {
        Err(error) if Errno::from_io_error(&error) != Some(Errno::INPROGRESS) => return Err(error),
        _ => {}
    }
    let socket = TcpStream::from_std(socket.into())?;
    // With an upstream on the same machine, the handshake is already complete.
    if socket.peer_addr().is_err() {
        socket.writable().await?;
        socket.take_error()?.map_or(Ok(()), Err)?;
    }
    Ok(socket)
}

/// A full backlog fails at once with `EAGAIN`, where TCP would retransmit. The caller's deadline ends the loop.
/// Otherwise the connection is complete at once, so the request needs no turn of the event loop first.
async fn connect_unix(path: &Path) -> io::Result<UnixStream> {
    let socket = outside_reserve(Socket::new(Domain::UNIX, Type::STREAM.nonblocking(), None)?)?;
    loop {
        match SockAddr::unix(path).and_then(|address| socket.connect(&address)) {
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                tokio::time::sleep(Duration::from_millis(fastrand::u64(5..40))).await;
            }
            connected => return connected.and_then(|()| UnixStream::from_std(socket.into())),
        }
    }
}

/// Sends the PROXY protocol header, if the route has `send_proxy`.
async fn send_proxy_header<S: AsyncWrite + Unpin>(
    stream: &mut S,
    upstream: &Upstream,
    ends: &Ends,
) -> Result<(), ConnectError> {
    match upstream.send_proxy {
        Some(version) => stream.write_all(&proxy_protocol::header(version, ends)).await.map_err(ConnectError::Refused),
        None => Ok(()),
    }
}

async fn handshake(
    worker: &Worker,
    profile: &Profile,
    stream: Stream,
) -> Result<Box<tokio_rustls::client::TlsStream<Stream>>, ConnectError> {
    let client =
        profile.client(&worker.shared.client_certificates).map_err(TlsError::Settings).map_err(ConnectError::Tls)?;
    let connected = TlsConnector::from(client.config).connect(client.name, stream).await;
    connected.map(Box::new).map_err(|error| match error.kind() {
        io::ErrorKind::InvalidData => ConnectError::Tls(TlsError::of(&error)),
        _ => ConnectError::TlsClosed(error),
    })
}
