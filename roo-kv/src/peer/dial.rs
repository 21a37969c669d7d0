//! Making connections to other nodes.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use http::{Request, Response};
use http_body_util::BodyExt;
use hyper::client::conn::http2::SendRequest;
use hyper_util::rt::{TokioIo, TokioTimer};
use rustls::CertificateError;
use socket2::{SockRef, TcpKeepalive};
use tokio::net::TcpStream;
use tokio::runtime::Handle;
use tokio_rustls::TlsConnector;
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;

use super::alerts::AlertWatch;
use super::names::Names;
use super::rejections::Strangers;
use super::server::Body;
use super::tls::{Credentials, node_of, server_name};
use crate::runtime::TaskTracker;
use crate::types::id::NodeId;

/// A connection without any answer for this long is given up.
const PING_EVERY: Duration = Duration::from_secs(2);
const PING_TIMEOUT: Duration = Duration::from_secs(3);

const WINDOW_BYTES: u32 = 8 << 20;

/// The kernel closes a log connection on which the peer acknowledges nothing for this long.
const UNACKNOWLEDGED_MAX: Duration = Duration::from_secs(10);

/// Limits how much of a cancelled message the kernel still sends.
const UNSENT_BYTES_MAX: u32 = 128 << 10;

/// A kind of traffic. Each has its own connection to a peer, so that small messages never wait behind large ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Channel {
    /// Heartbeats, votes and the store's other small requests.
    Control,
    /// Log entries, snapshots and forwarded writes.
    Log,
    /// The application's calls.
    Calls,
}

/// Makes connections: over TLS, or in a simulation.
pub(crate) trait Dial: Send + Sync + 'static {
    /// Connects to whoever is at an address, or only to `expected`, and says who it is.
    fn dial<'a>(
        &'a self,
        address: &'a str,
        expected: Option<NodeId>,
        channel: Channel,
    ) -> BoxFuture<'a, io::Result<(NodeId, Arc<dyn Connection>)>>;

    /// Whether a recent connection to `address` failed because the node there has another secret.
    fn has_other_secret(&self, _address: &str) -> bool {
        false
    }
}

/// A connection to a node, shared by all calls.
pub(crate) trait Connection: Send + Sync {
    /// Sends a request; the answer's body may come while that of the request still goes.
    fn send(&self, request: Request<Body>) -> BoxFuture<'static, io::Result<Response<Body>>>;

    /// Whether no more can be sent.
    fn is_closed(&self) -> bool;
}

/// HTTP/2 over mutual TLS.
#[derive(Clone)]
pub(crate) struct TlsDialer {
    /// Where connections live, whoever is the first to need one: they carry heartbeats too.
    pub(crate) runtime: Handle,
    pub(crate) credentials: Credentials,
    pub(crate) names: Arc<Names>,
    pub(crate) strangers: Arc<Strangers>,
    pub(crate) tracker: TaskTracker,
    pub(crate) stop: CancellationToken,
}

impl Dial for TlsDialer {
    fn dial<'a>(
        &'a self,
        address: &'a str,
        expected: Option<NodeId>,
        channel: Channel,
    ) -> BoxFuture<'a, io::Result<(NodeId, Arc<dyn Connection>)>> {
        let (dialer, address) = (self.clone(), address.to_owned());
        let connecting = self.runtime.spawn(async move { dialer.connect(&address, expected, channel).await });
        AbortOnDropHandle::new(connecting).map(|ended| ended.map_err(io::Error::other)?).boxed()
    }

    fn has_other_secret(&self, address: &str) -> bool {
        self.strangers.has_other_secret(address)
    }
}

/// A [`TlsDialer`] whose connections live on the runtime of the task that dials.
pub(crate) struct LocalDialer(pub(crate) TlsDialer);

impl Dial for LocalDialer {
    fn dial<'a>(
        &'a self,
        address: &'a str,
        expected: Option<NodeId>,
        channel: Channel,
    ) -> BoxFuture<'a, io::Result<(NodeId, Arc<dyn Connection>)>> {
        self.0.connect(address, expected, channel).boxed()
    }
}

impl TlsDialer {
    async fn connect(
        &self,
        address: &str,
        expected: Option<NodeId>,
        channel: Channel,
    ) -> io::Result<(NodeId, Arc<dyn Connection>)> {
        let stream = self.names.connect(address).await?;
        stream.set_nodelay(true)?;
        if channel == Channel::Log
            && let Err(error) = configure_log_socket(&stream)
        {
            tracing::debug!(%error, "cannot set the TCP options of a log connection");
        }

        let connector = TlsConnector::from(self.credentials.client());
        let remote = stream.peer_addr()?;
        let stream = connector.connect(server_name(expected), stream).await.inspect_err(|error| {
            if is_distrust(error) {
                self.strangers.shunned(remote.ip(), &error.to_string());
                self.strangers.record_other_secret(address);
            }
        })?;
        let node = node_of(stream.get_ref().1.peer_certificates())
            .ok_or_else(|| io::Error::new(io::ErrorKind::InvalidData, "the peer's certificate has no node ID"))?;
        self.names.remember(address, remote);
        let stream = AlertWatch { stream, address: address.to_owned(), strangers: Arc::clone(&self.strangers) };
        let executor = Spawner { tracker: self.tracker.clone(), stop: self.stop.clone() };
        let (sender, connection) = hyper::client::conn::http2::Builder::new(executor)
            .timer(TokioTimer::new())
            .initial_stream_window_size(WINDOW_BYTES)
            .initial_connection_window_size(WINDOW_BYTES)
            // Answers that come too late do not end the connection, however many they become.
            .max_local_error_reset_streams(None)
            // A ping would wait behind a large message, and time out.
            .keep_alive_interval((channel != Channel::Log).then_some(PING_EVERY))
            .keep_alive_timeout(PING_TIMEOUT)
            .handshake(TokioIo::new(stream))
            .await
            .map_err(io::Error::other)?;
        let stop = self.stop.clone();
        self.tracker.spawn(async move {
            tokio::select! {
                biased;
                () = stop.cancelled() => {}
                // How it ended is told to those whose calls it carried.
                _ = connection => {}
            }
        });
        Ok((node, Arc::new(Http2(sender))))
    }
}

fn configure_log_socket(stream: &TcpStream) -> io::Result<()> {
    let socket = SockRef::from(stream);
    socket.set_tcp_keepalive(&TcpKeepalive::new().with_time(PING_EVERY).with_interval(PING_EVERY))?;
    socket.set_tcp_user_timeout(Some(UNACKNOWLEDGED_MAX))?;
    socket.set_tcp_notsent_lowat(UNSENT_BYTES_MAX)
}

/// Whether a handshake failed because the other's certificate is not of this cluster; that another node now has its
/// address is no such thing.
fn is_distrust(error: &io::Error) -> bool {
    let inner = error.get_ref().and_then(|inner| inner.downcast_ref::<rustls::Error>());
    inner.is_some_and(|inner| match inner {
        rustls::Error::InvalidCertificate(fault) => {
            !matches!(fault, CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. })
        }
        _ => false,
    })
}

struct Http2(SendRequest<Body>);

impl Connection for Http2 {
    fn send(&self, request: Request<Body>) -> BoxFuture<'static, io::Result<Response<Body>>> {
        let mut sender = self.0.clone();
        async move {
            sender.ready().await.map_err(io::Error::other)?;
            let response = sender.send_request(request).await.map_err(io::Error::other)?;
            Ok(response.map(|body| body.map_err(io::Error::other).boxed_unsync()))
        }
        .boxed()
    }

    fn is_closed(&self) -> bool {
        self.0.is_closed()
    }
}

/// Runs hyper's tasks where shutdown finds them.
#[derive(Clone)]
pub(crate) struct Spawner {
    pub(crate) tracker: TaskTracker,
    pub(crate) stop: CancellationToken,
}

impl<F> hyper::rt::Executor<F> for Spawner
where
    F: std::future::Future + Send + 'static,
    F::Output: Send + 'static,
{
    fn execute(&self, future: F) {
        let stop = self.stop.clone();
        self.tracker.spawn(async move {
            tokio::select! {
                _ = future => {}
                () = stop.cancelled() => {}
            }
        });
    }
}
