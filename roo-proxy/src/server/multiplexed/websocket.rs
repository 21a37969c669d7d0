//! WebSockets over HTTP/2 (RFC 8441) and HTTP/3 (RFC 9220): towards the upstream they begin as over HTTP/1.

use std::cell::RefCell;
use std::future::poll_fn;
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::{Buf, Bytes};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use super::stream::RequestStream;
use crate::codec::{Kind, Response};
use crate::forward::tunnel_stream;
use crate::message::failure::Failure;
use crate::message::websocket::{ACCEPT, WEBSOCKET, accept};
use crate::net::deadline::Phase;
use crate::net::stream::HasSocket;
use crate::upstream::connection::Connection;
use crate::worker::client::Client;

/// Whether the upstream has agreed, by its answer's head.
///
/// # Errors
///
/// If it has not understood. A success of any other kind would open the tunnel as well.
pub(super) fn is_agreed(head: &Response<'_>, key: &str) -> Result<bool, Failure> {
    let mut proofs = head.fields.iter().filter(|field| field.name.eq_ignore_ascii_case(ACCEPT.as_bytes()));
    let is_proven = proofs.next().is_some_and(|proof| proof.value == accept(key.as_bytes()).as_bytes());
    match head.status {
        101 if is_proven && head.fields.lists(Kind::Upgrade, WEBSOCKET) => Ok(true),
        101 | 200..=299 => {
            Err(Failure::InvalidResponse { why: "the response does not complete the WebSocket handshake" })
        }
        _ => Ok(false),
    }
}

/// Runs the tunnel beside the other streams.
pub(super) async fn tunnel(
    client: &Client,
    stream: &mut impl RequestStream,
    upstream: Box<Connection>,
    closes_idle: bool,
) {
    let shared = RefCell::new(stream);
    let mut stream = Duplex { stream: &shared, input: Bytes::new() };
    let activity = upstream.activity.clone();
    let mut bytes_ahead = 0;

    // Also while the upstream takes nothing, and the stream is not looked at otherwise.
    let reset = poll_fn(|context| {
        let mut stream = shared.borrow_mut();
        // A tunnel that waits for a turn is not idle, so its timeout starts again.
        if stream.bytes_ahead() > bytes_ahead {
            bytes_ahead = stream.bytes_ahead();
            activity.enter(Phase::Tunnel);
        }

        stream.gather(context);
        stream.poll_reset(context)
    });
    let left = async {
        reset.await;
        tokio::time::sleep(LAST_WORDS_WITHIN).await;
    };

    tokio::select! {
        // Nothing is gathered that the tunnel waits for.
        biased;
        () = tunnel_stream(client, &mut stream, upstream, closes_idle) => {}
        () = left => {}
    }
}

/// For an upstream to take what came before a reset.
const LAST_WORDS_WITHIN: Duration = Duration::from_secs(1);

/// A request's stream as one of bytes. Dropped before both directions have ended, it is reset.
struct Duplex<'a, 'b, S> {
    stream: &'a RefCell<&'b mut S>,
    /// What has come and was not read yet.
    input: Bytes,
}

impl<S: RequestStream> HasSocket for Duplex<'_, '_, S> {
    fn window_bytes(&self) -> usize {
        self.stream.borrow_mut().unread_bytes()
    }

    fn queued_bytes(&self) -> usize {
        self.stream.borrow().queued_bytes()
    }

    fn bytes_ahead(&self) -> u64 {
        self.stream.borrow().bytes_ahead()
    }
}

impl<S: RequestStream> AsyncRead for Duplex<'_, '_, S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        while self.input.is_empty() {
            match ready!(self.stream.borrow_mut().poll_data(context)) {
                Ok(Some(data)) => self.input = data,
                Ok(None) => return Poll::Ready(Ok(())),
                Err(fault) => return Poll::Ready(Err(io::Error::other(fault))),
            }
        }
        let bytes = self.input.len().min(buffer.remaining());
        buffer.put_slice(&self.input[..bytes]);
        self.input.advance(bytes);
        if self.input.is_empty() {
            // An empty piece still holds the buffer that it was read into.
            self.input = Bytes::new();
        }
        Poll::Ready(Ok(()))
    }
}

impl<S: RequestStream> AsyncWrite for Duplex<'_, '_, S> {
    fn poll_write(self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        if bytes.is_empty() {
            return Poll::Ready(Ok(0));
        }
        let room = ready!(self.stream.borrow_mut().poll_room(context, bytes.len())).map_err(io::Error::other)?;
        let taken = &bytes[..bytes.len().min(room)];
        self.stream.borrow_mut().send_data(Bytes::copy_from_slice(taken), false).map_err(io::Error::other)?;
        Poll::Ready(Ok(taken.len()))
    }

    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.stream.borrow_mut().poll_flush(context).map_err(io::Error::other)
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(self.stream.borrow_mut().send_data(Bytes::new(), true).map_err(io::Error::other))
    }
}
