//! What the request loop needs from an HTTP version.

use std::io;
use std::rc::Rc;
use std::task::{Context, Poll};

use bytes::{Bytes, BytesMut};
use http::HeaderMap;
use roo_route::Route;
use tokio::net::TcpStream;

use crate::codec::{Decoder, Framing, Malformed, Request, Response};
use crate::forward::buffer::BufferedBody;
use crate::forward::{BodyRules, Downstream, More, PendingResponse};
use crate::message::failure::Failure;
use crate::message::request_id::RequestId;
use crate::pipeline::TransformedBody;
use crate::telemetry::access_log::End;
use crate::upstream::connection::Connection;
use crate::worker::client::Client;
use crate::worker::request_record::Record;

/// A downstream that also takes the response. The `send_` methods only queue.
pub(crate) trait Responder: Downstream {
    /// Whether headers can end a response whatever its framing. gRPC tells that from an empty body.
    const HAS_END_STREAM: bool;

    /// How much of a response body may be read at once. It stays in memory until the client takes it.
    fn read_bytes_max(&self) -> u64;

    /// Bytes of the request body that were read.
    fn received(&self) -> u64;

    /// Whether the client's side ended before the request body did.
    fn is_truncated(&self) -> bool;

    /// The request phase has passed, and has set these rules for the request body.
    fn begin_forwarding(&mut self, body_rules: Option<Rc<BodyRules>>, route: &Route);

    fn body_rules(&self) -> Option<Rc<BodyRules>>;

    /// Bytes of a request body with a length that are known to have arrived, and were not read yet.
    fn arrived(&mut self) -> usize;

    /// What [`Downstream::poll_body`] returns before it reads from the client.
    fn buffered(&mut self) -> &mut Option<Box<BufferedBody>>;

    /// The protocols to ask the upstream for in `Upgrade`.
    fn upgrade<'r>(&self, request: &Request<'r>) -> Option<&'r [u8]>;

    /// Whether the upstream has accepted the upgrade.
    ///
    /// # Errors
    ///
    /// If the response switches to a protocol that the client has not asked for, or its handshake is invalid.
    fn check_upgrade(&self, response: &Response<'_>) -> Result<bool, Failure>;

    /// Accepts the upgrade, and returns the status that the client gets.
    fn send_upgrade<'r>(&mut self, client: &'r Client, response: Response<'r>, id: &RequestId) -> Result<u16, Abort>;

    /// Copies bytes in both directions after [`send_upgrade`](Self::send_upgrade). With `closes_idle`, a drain closes an
    /// idle WebSocket early.
    async fn tunnel(&mut self, client: &Client, record: &mut Record, upstream: PendingResponse, closes_idle: bool);

    fn send_local(&mut self, local: LocalResponse<'_>) -> Result<(), Abort>;

    fn send_response(&mut self, response: UpstreamResponse<'_>) -> Result<(), Abort>;

    /// Sends some of the `bytes` of content at the front of `input`, and tells `body` how many. Returns [`More::No`] if
    /// that has also ended the response.
    fn poll_send_body(
        &mut self,
        context: &mut Context<'_>,
        body: &mut Decoder,
        input: &mut BytesMut,
        bytes: usize,
    ) -> Poll<Result<More, Abort>>;

    /// Sends some of the available output.
    fn poll_send_transformed(
        &mut self,
        context: &mut Context<'_>,
        body: &mut TransformedBody,
    ) -> Poll<Result<(), Abort>>;

    /// Sends the front of a piece of a [streamed](LocalResponse::streamed) local body, and removes that from `piece`.
    /// `sent` is the length of the body before `piece`.
    fn poll_send_local(&mut self, context: &mut Context<'_>, piece: &mut Bytes, sent: u64) -> Poll<Result<(), Abort>>;

    /// How many of the body's last `rest` bytes may go to [`poll_send_with`](Self::poll_send_with). None may, unless the
    /// body has a length and the client uses HTTP/1 without TLS.
    fn zero_copy_bytes(&mut self, _rest: u64) -> usize {
        0
    }

    /// Writes what is queued, and then lets `send` write bytes of the body to the socket. Returns how many.
    fn poll_send_with(
        &mut self,
        _: &mut Context<'_>,
        _send: impl FnMut(&TcpStream) -> io::Result<usize>,
    ) -> Poll<Result<usize, Abort>> {
        Poll::Ready(Ok(0))
    }

    /// Ends a streamed body.
    fn send_end(&mut self, trailers: Option<HeaderMap>) -> Result<(), Abort>;

    /// Ready once a response that has ended needs no more polling.
    fn poll_flush(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Abort>>;

    /// Bytes that [`poll_flush`](Self::poll_flush) has not written.
    fn unsent(&self) -> usize;

    /// The memory of the response's queue. A blocked TCP connection has a charge of its own.
    fn queued_bytes(&self) -> usize;

    /// Ready once the response should read more of its body. While other responses of the connection have their turns, the
    /// bytes stay in the file or in the upstream's socket.
    fn poll_wants_more(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Abort>> {
        Poll::Ready(Ok(()))
    }

    /// About how many bytes left ahead of this response while it was blocked: those of other streams, and those
    /// in the kernel's queue. A blocked response has not stalled as long as this grows.
    fn bytes_ahead(&self) -> u64 {
        0
    }

    /// Called while the response body waits for the upstream. Ready if the client has disconnected.
    fn poll_upstream_idle(&mut self, context: &mut Context<'_>, is_upload_over: bool) -> Poll<()>;

    /// Called whenever the exchange waits after the response head. Ready if the client has cancelled or timed out.
    fn poll_aborted(&mut self, context: &mut Context<'_>) -> Poll<Abort>;

    /// A streamed response is over. Unless it is whole, the client must be able to tell.
    async fn finish(&mut self, end: End, upstream: Option<&mut Connection>);
}

/// A response of Roo's own.
pub(crate) struct LocalResponse<'a> {
    pub(crate) response: http::Response<Bytes>,
    pub(crate) id: &'a RequestId,
    pub(crate) date: &'a str,
    /// Only the length of the body is sent.
    pub(crate) is_head: bool,
    /// Whether an HTTP/1 connection must close after it.
    pub(crate) closes: bool,
    /// Set if the body is not in `response`, and follows in pieces.
    pub(crate) streamed: Option<Framing>,
}

/// An upstream's final response, after the response phase.
pub(crate) struct UpstreamResponse<'a> {
    pub(crate) head: &'a Response<'a>,
    pub(crate) id: &'a RequestId,
    /// For a response without a `Date`.
    pub(crate) date: &'a str,
    pub(crate) framing: Framing,
    /// The whole body. `None` if it is streamed.
    pub(crate) body: Option<&'a [u8]>,
    pub(crate) upstream: &'a PendingResponse,
    /// Whether the upstream keeps its connection open.
    pub(crate) reusable: bool,
}

/// Why a response was not sent whole.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Abort {
    ClientGone,
    /// The upstream's body ended early, or its chunks are invalid for this reason.
    Truncated(Option<Malformed>),
    Timeout,
}

impl From<Malformed> for Abort {
    fn from(malformed: Malformed) -> Abort {
        Abort::Truncated(Some(malformed))
    }
}

impl From<Abort> for End {
    fn from(abort: Abort) -> End {
        match abort {
            Abort::ClientGone => End::Left,
            Abort::Truncated(_) => End::Broken,
            Abort::Timeout => End::Stuck,
        }
    }
}
