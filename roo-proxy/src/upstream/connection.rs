//! One connection to an upstream: its stream, and what was read of it and not used yet.

use std::cell::Cell;
use std::io;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll, Waker, ready};
use std::time::Duration;

use bytes::BytesMut;
use socket2::SockRef;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::{TcpStream, UnixStream};
use tokio::time::Instant;
use tokio_rustls::client::TlsStream;
use tokio_util::io::poll_read_buf;

use super::in_flight::InFlight;
use super::pool::Key;
use super::tls_error::TlsError;
use super::{fastcgi, http2, keepalive};
use crate::message::failure::Failure;
use crate::net::budget::Memory;
use crate::net::buffer::{Buffers, poll_more};
use crate::net::deadline::Activity;
use crate::net::socket_buffers::{self, ReceiveBuffer};
use crate::net::spool::{SMALL_BODY_BYTES, Spool};
use crate::net::stream::{HasSocket, Stream, Wire};

/// A connection in use. Dropping it closes it; [`Pool::put`](super::pool::Pool::put) keeps it.
pub(crate) struct Connection {
    pub(crate) stream: UpstreamStream,
    /// What was read and not used yet.
    pub(crate) input: BytesMut,
    /// What was read ahead of a slow client. It comes after `input` and before the rest of `stream`.
    pub(crate) spool: Option<Box<Spool>>,
    pub(crate) activity: Rc<Activity>,
    pub(crate) key: Key,
    /// How long the upstream keeps it when it is idle, if it has said so.
    pub(crate) kept_for: Cell<Option<Duration>>,
    /// The instance that a request is under way to.
    pub(crate) in_flight: Option<InFlight>,
    pub(crate) receive_buffer: ReceiveBuffer,
    /// Whether a response on it broke the syntax rules. It is not reused then.
    pub(crate) is_irregular: bool,
    /// See [`Backlog::record_accepted`](super::backlog::Backlog::record_accepted).
    pub(crate) accepted: Option<std::sync::Arc<()>>,
    /// How long it may be idle, if that is configured. It is then measured by the clock instead of by ticks.
    pub(crate) idle_timeout: Option<Duration>,
    /// The end of that time, once it is in the pool.
    pub(super) expires: Option<Instant>,
    /// How long the upstream's machine may acknowledge nothing while it is probed.
    pub(crate) unreachable_after: Duration,
    is_probing: bool,
    /// Until [`Connection::set_socket_options`].
    pub(crate) lacks_socket_options: bool,
}

/// Plain or TLS over TCP, a socket of this machine, or one exchange on a connection that carries several.
pub(crate) enum UpstreamStream {
    Plain(Stream),
    Tls(Box<TlsStream<Stream>>),
    Unix(Stream<UnixStream>),
    Http2(Box<http2::Exchange>),
    FastCgi(Box<fastcgi::Exchange>),
    /// In place of a stream whose response was read ahead. Reads end as they did there.
    Released {
        has_failed: bool,
    },
}

impl HasSocket for UpstreamStream {
    fn window_bytes(&self) -> usize {
        match self {
            UpstreamStream::Http2(exchange) => exchange.window_bytes(),
            _ => 0,
        }
    }

    fn tcp(&self) -> Option<&TcpStream> {
        self.socket()
    }

    fn raw(&self) -> Option<&TcpStream> {
        self.socket().filter(|_| matches!(self, UpstreamStream::Plain(_)))
    }
}

impl Wire for UpstreamStream {
    fn plain(&mut self) -> Option<&mut Stream> {
        match self {
            UpstreamStream::Plain(stream) => stream.plain(),
            _ => None,
        }
    }

    #[inline(always)]
    fn poll_readable(&mut self, context: &mut Context<'_>) -> Poll<()> {
        match self {
            UpstreamStream::Plain(stream) => stream.poll_readable(context),
            _ => Poll::Ready(()),
        }
    }

    #[inline(always)]
    fn poll_read_into(&mut self, context: &mut Context<'_>, buffer: &mut BytesMut) -> Poll<io::Result<usize>> {
        match self {
            UpstreamStream::Plain(stream) => stream.poll_read_into(context, buffer),
            other => poll_read_buf(Pin::new(other), context, buffer),
        }
    }
}

impl UpstreamStream {
    pub(crate) fn socket(&self) -> Option<&TcpStream> {
        match self {
            UpstreamStream::Plain(stream) => Some(stream.socket()),
            UpstreamStream::Tls(stream) => Some(stream.get_ref().0.socket()),
            UpstreamStream::FastCgi(exchange) => exchange.stream.socket(),
            UpstreamStream::Unix(_) | UpstreamStream::Http2(_) | UpstreamStream::Released { .. } => None,
        }
    }

    /// Whether a read has failed only because the upstream has closed TLS without a `close_notify`, as many devices do.
    /// For a response body that counts as a close: the body's framing decides whether the body is complete.
    pub(crate) fn is_close_without_alert(&self, error: &io::Error) -> bool {
        matches!(self, UpstreamStream::Tls(_)) && error.kind() == io::ErrorKind::UnexpectedEof
    }

    /// For a stream that gets more than one write. Setting an option fails only on a socket that is broken anyway.
    #[cold]
    pub(crate) fn set_write_options(&self) {
        if let Some(socket) = self.socket() {
            let _ = socket.set_nodelay(true);
            // A full buffer is writable again only when much of it is gone, so a slow reader would seem to have stopped.
            let _ = SockRef::from(socket).set_tcp_notsent_lowat(socket_buffers::unsent_bytes_max());
        }
    }

    #[cold]
    pub(crate) fn enable_keepalive(&self) {
        let _ = self.socket().map(keepalive::enable);
    }
}

/// A request that is sent later than this before the end finds a closed door.
const KEPT_MARGIN: Duration = Duration::from_secs(2);

impl Connection {
    /// A new one.
    pub(crate) fn new(stream: UpstreamStream, activity: Rc<Activity>, key: Key) -> Connection {
        Connection {
            stream,
            input: BytesMut::new(),
            spool: None,
            activity,
            key,
            kept_for: Cell::default(),
            in_flight: None,
            receive_buffer: ReceiveBuffer::default(),
            is_irregular: false,
            accepted: None,
            idle_timeout: None,
            expires: None,
            unreachable_after: Duration::MAX,
            is_probing: false,
            lacks_socket_options: false,
        }
    }

    /// For a request body, the pool, or a response that may be silent for long. An upstream without keep-alive gets a
    /// connection for each request, and most of them do not need these six system calls.
    #[inline(always)]
    pub(crate) fn set_socket_options(&mut self) {
        if self.lacks_socket_options {
            self.lacks_socket_options = false;
            self.stream.set_write_options();
            self.stream.enable_keepalive();
        }
    }

    /// Makes reads fail if the upstream's machine is gone. Only for a slow response, since it costs system calls and packets.
    #[cold]
    pub(crate) fn start_probing(&mut self) {
        if !std::mem::replace(&mut self.is_probing, true)
            && let Some(socket) = self.stream.socket()
        {
            // If this fails, the response timeout still applies.
            let _ = keepalive::start_probing(socket, self.unreachable_after);
        }
    }

    /// Ends the probing, if there is any: bodies and tunnels may stall for longer.
    #[inline(always)]
    pub(crate) fn stop_probing(&mut self) {
        if std::mem::take(&mut self.is_probing)
            && let Some(socket) = self.stream.socket()
        {
            // It fails only on a socket that is broken anyway.
            let _ = keepalive::stop_probing(socket);
        }
    }

    /// Reads into `input`, with room for at least `room` more bytes.
    #[inline(always)]
    pub(crate) fn poll_read(
        &mut self,
        buffers: &Buffers,
        context: &mut Context<'_>,
        room: usize,
    ) -> Poll<io::Result<usize>> {
        // A buffer that it has is given back by a read in vain.
        if self.input.capacity() == 0 {
            ready!(self.stream.poll_readable(context));
        }
        if self.input.is_empty() {
            return match room {
                0..=crate::net::buffer::BUFFER_BYTES => buffers.poll_read(context, &mut self.stream, &mut self.input),
                _ => buffers.poll_read_large(context, &mut self.stream, &mut self.input, room),
            };
        }
        poll_more(context, &mut self.stream, &mut self.input, room)
    }

    /// As [`Connection::poll_read`], for a response body that may have been read ahead.
    pub(crate) fn poll_read_body(
        &mut self,
        buffers: &Buffers,
        context: &mut Context<'_>,
        room: usize,
    ) -> Poll<io::Result<usize>> {
        if let Some(spool) = &mut self.spool {
            let bytes = ready!(spool.poll_pop(context, SMALL_BODY_BYTES.min(Memory::current().read_bytes_max())))?;
            if let length @ 1.. = bytes.len() {
                self.input.unsplit(bytes);
                return Poll::Ready(Ok(length));
            }
            self.spool = None;
        }

        match self.poll_read(buffers, context, room) {
            Poll::Ready(Err(error)) if self.stream.is_close_without_alert(&error) => Poll::Ready(Ok(0)),
            // The upstream has paused within the size line of a chunk. These few bytes must not hold a large buffer.
            Poll::Pending if !self.input.is_empty() => {
                self.input = BytesMut::from(&self.input[..]);
                Poll::Pending
            }
            read => read,
        }
    }

    /// A large response waits for its client. See [`ReceiveBuffer::limit_growth`].
    pub(crate) fn limit_buffer_growth(&mut self) {
        if let Some(socket) = self.stream.socket() {
            let (read, _) = self.activity.bytes();
            self.receive_buffer.limit_growth(socket, read);
        }
    }

    /// The response waits for its client. Sizes the receive buffer for that, and returns what it holds once it is full.
    pub(crate) fn unread_bytes(&mut self) -> usize {
        let (read, _) = self.activity.bytes();
        match self.stream.socket() {
            Some(socket) => self.receive_buffer.blocked(socket, read),
            None => self.stream.window_bytes(),
        }
    }

    /// The response waits for the upstream. A small receive buffer that causes this grows.
    #[inline]
    pub(crate) fn note_drained(&mut self) {
        if let Some(socket) = self.stream.socket() {
            let (read, _) = self.activity.bytes();
            self.receive_buffer.drained(socket, read);
        }
    }

    /// Limits what the kernel takes of the next response. Those bytes have no charge until Roo has read the response head.
    #[cold]
    pub(crate) fn make_buffer_small(&mut self) {
        if let Some(socket) = self.stream.socket() {
            self.receive_buffer.start_small(socket);
        }
    }

    /// Returns `false` if the receive buffer stays fixed.
    #[inline(always)]
    pub(crate) fn make_buffer_automatic(&mut self) -> bool {
        if !self.receive_buffer.is_automatic()
            && let Some(socket) = self.stream.socket()
        {
            self.receive_buffer.release(socket);
        }
        self.receive_buffer.is_automatic()
    }

    /// Moves all that was read to a connection without a socket.
    pub(crate) fn split_off_response(&mut self, activity: Rc<Activity>, has_failed: bool) -> Connection {
        let mut response = Connection::new(UpstreamStream::Released { has_failed }, activity, self.key.clone());
        (response.input, response.spool) = (std::mem::take(&mut self.input), self.spool.take());
        response
    }

    /// The exchange of HTTP/2 that it is, if it is one.
    pub(crate) fn http2(&mut self) -> Option<&mut http2::Exchange> {
        match &mut self.stream {
            UpstreamStream::Http2(exchange) => Some(exchange),
            _ => None,
        }
    }

    /// To be called while the client is waited for: a connection that others share must not be held up by it.
    pub(crate) fn gather(&mut self, context: &mut Context<'_>) {
        if let Some(exchange) = self.http2() {
            exchange.gather(context);
        }
    }

    /// Whether it can carry another request: open, not about to be closed, and the upstream has said nothing unasked.
    #[inline(always)]
    pub(crate) fn is_quiet(&mut self) -> bool {
        if (self.kept_for.get().is_some() || self.expires.is_some()) && self.is_unused_for(Duration::MAX) {
            return false;
        }
        match &self.stream {
            UpstreamStream::Plain(stream) => stream.is_quiet() && self.input.is_empty(),
            _ => self.rests(),
        }
    }

    /// Whether it was not used for its own idle timeout, or else for `age`, or for as long as the upstream keeps it, but for
    /// what a request takes to reach it and what the clock may be late.
    pub(crate) fn is_unused_for(&self, age: Duration) -> bool {
        let quiet = self.activity.quiet_for();
        self.kept_for.get().is_some_and(|kept| quiet >= kept.saturating_sub(KEPT_MARGIN))
            || self.expires.map_or(quiet >= age, |expires| Instant::now() >= expires)
    }

    /// Whether it is open and the upstream has said nothing unasked. The task that used it last is forgotten.
    pub(crate) fn rests(&mut self) -> bool {
        self.activity.forget_task();
        self.input.is_empty() && self.poll_unasked(&mut Context::from_waker(Waker::noop())).is_pending()
    }

    /// Ready once the upstream, whose response is complete, wants no more of the request. The connection is of no use then.
    /// In HTTP/1 it says so by closing its side: what it still reads after that is thrown away (RFC 9112 §9.6). In HTTP/2
    /// its side of a stream ends with every response: there a reset says so (RFC 9113 §8.1).
    pub(crate) fn poll_refusal(&mut self, context: &mut Context<'_>) -> Poll<()> {
        match self.http2() {
            Some(exchange) => exchange.poll_reset(context),
            None => self.poll_unasked(context),
        }
    }

    /// Ready once the upstream has said something unasked, or closed its side. What it has said is lost.
    fn poll_unasked(&mut self, context: &mut Context<'_>) -> Poll<()> {
        let mut byte = [0];
        Pin::new(&mut self.stream).poll_read(context, &mut ReadBuf::new(&mut byte)).map(|_| ())
    }
}

impl AsyncRead for UpstreamStream {
    fn poll_read(self: Pin<&mut Self>, context: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            UpstreamStream::Plain(stream) => Pin::new(stream).poll_read(context, buffer),
            UpstreamStream::Tls(stream) => Pin::new(stream).poll_read(context, buffer),
            UpstreamStream::Unix(stream) => Pin::new(stream).poll_read(context, buffer),
            UpstreamStream::Http2(exchange) => Pin::new(exchange).poll_read(context, buffer),
            UpstreamStream::FastCgi(exchange) => Pin::new(exchange).poll_read(context, buffer),
            UpstreamStream::Released { has_failed: true } => Poll::Ready(Err(io::ErrorKind::ConnectionReset.into())),
            UpstreamStream::Released { has_failed: false } => Poll::Ready(Ok(())),
        }
    }
}

/// Reads a response body from the stream. As in [`Connection::poll_read_body`], a close needs no TLS alert.
pub(crate) struct BodyReader<'a>(pub(crate) &'a mut UpstreamStream);

impl AsyncRead for BodyReader<'_> {
    fn poll_read(self: Pin<&mut Self>, context: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let stream = &mut *self.get_mut().0;
        match ready!(Pin::new(&mut *stream).poll_read(context, buffer)) {
            Err(error) if stream.is_close_without_alert(&error) => Poll::Ready(Ok(())),
            read => Poll::Ready(read),
        }
    }
}

impl AsyncWrite for UpstreamStream {
    #[inline(always)]
    fn poll_write(self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        match self.get_mut() {
            UpstreamStream::Plain(stream) => Pin::new(stream).poll_write(context, bytes),
            UpstreamStream::Tls(stream) => Pin::new(stream).poll_write(context, bytes),
            UpstreamStream::Unix(stream) => Pin::new(stream).poll_write(context, bytes),
            UpstreamStream::Http2(exchange) => Pin::new(exchange).poll_write(context, bytes),
            UpstreamStream::FastCgi(exchange) => Pin::new(exchange).poll_write(context, bytes),
            UpstreamStream::Released { .. } => Poll::Ready(Ok(0)),
        }
    }

    #[inline(always)]
    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            UpstreamStream::Plain(stream) => Pin::new(stream).poll_flush(context),
            UpstreamStream::Tls(stream) => Pin::new(stream).poll_flush(context),
            UpstreamStream::Unix(stream) => Pin::new(stream).poll_flush(context),
            UpstreamStream::Http2(exchange) => Pin::new(exchange).poll_flush(context),
            UpstreamStream::FastCgi(exchange) => Pin::new(exchange).poll_flush(context),
            UpstreamStream::Released { .. } => Poll::Ready(Ok(())),
        }
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            UpstreamStream::Plain(stream) => Pin::new(stream).poll_shutdown(context),
            UpstreamStream::Tls(stream) => Pin::new(stream).poll_shutdown(context),
            UpstreamStream::Unix(stream) => Pin::new(stream).poll_shutdown(context),
            UpstreamStream::Http2(exchange) => Pin::new(exchange).poll_shutdown(context),
            UpstreamStream::FastCgi(exchange) => Pin::new(exchange).poll_shutdown(context),
            UpstreamStream::Released { .. } => Poll::Ready(Ok(())),
        }
    }
}

/// Why there is no connection. Nothing of a request was sent in any of the cases.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ConnectError {
    /// The address did not accept.
    #[error("cannot connect: {0}")]
    Refused(io::Error),
    /// Nothing may be connected to there.
    #[error("not allowed: {0}")]
    Forbidden(&'static str),
    /// It accepted, but the TLS handshake failed.
    #[error("TLS handshake failed: {0}")]
    Tls(TlsError),
    /// It accepted, and closed the connection during the TLS handshake.
    #[error("TLS handshake failed: {0}")]
    TlsClosed(io::Error),
    /// It does not speak HTTP/2, as it should.
    #[error("HTTP/2 handshake failed: {0}")]
    Http2(String),
    /// The deadline passed.
    #[error("the connection attempt timed out")]
    Timeout,
    /// It accepted, and the deadline passed during the TLS handshake.
    #[error("the TLS handshake timed out")]
    TlsTimeout,
    /// The same for the HTTP/2 handshake.
    #[error("the HTTP/2 handshake timed out")]
    Http2Timeout,
}

impl ConnectError {
    /// Whether no server may be listening. A published Docker port accepts connections all the same, and closes them.
    pub(crate) fn suggests_restart(&self) -> bool {
        matches!(self, ConnectError::Refused(_) | ConnectError::TlsClosed(_) | ConnectError::Http2(_))
    }

    pub(crate) fn failure(&self) -> Failure {
        match self {
            ConnectError::Refused(_) => Failure::Refused,
            ConnectError::Forbidden(_) => Failure::Forbidden,
            ConnectError::Tls(_) | ConnectError::TlsClosed(_) => Failure::Tls,
            ConnectError::Http2(_) => Failure::Reset,
            ConnectError::Timeout | ConnectError::TlsTimeout | ConnectError::Http2Timeout => Failure::Timeout,
        }
    }
}
