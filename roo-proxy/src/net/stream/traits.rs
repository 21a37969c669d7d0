//! What the protocols need from a transport: a TCP socket, TLS, or a stream of HTTP/2 or HTTP/3.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::BytesMut;
use socket2::SockRef;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio_util::io::poll_read_buf;

use super::Stream;
use crate::net::send_rate;

/// A stream that may have a TCP socket of its own.
pub(crate) trait HasSocket {
    /// What waits to be read, for a stream without a TCP socket of its own.
    fn window_bytes(&self) -> usize {
        0
    }

    /// What waits to be sent and is not charged to the memory budget elsewhere, for a stream without a raw socket.
    fn queued_bytes(&self) -> usize {
        0
    }

    /// The bytes that left ahead of blocked writes: those of other HTTP/2 or HTTP/3 streams, or those in the kernel's queue.
    fn bytes_ahead(&self) -> u64 {
        0
    }

    fn tcp(&self) -> Option<&TcpStream> {
        None
    }

    /// The socket, if its bytes are exactly those of this stream, so that `splice` may bypass the stream.
    fn raw(&self) -> Option<&TcpStream> {
        None
    }

    /// Makes the kernel discard unsent bytes when the socket is closed.
    fn reset_on_close(&self) {
        if let Some(socket) = self.tcp() {
            // It fails only on a socket that is broken anyway.
            let _ = SockRef::from(socket).set_linger(Some(Duration::ZERO));
        }
    }
}

impl HasSocket for TcpStream {
    fn tcp(&self) -> Option<&TcpStream> {
        Some(self)
    }

    fn raw(&self) -> Option<&TcpStream> {
        Some(self)
    }
}

/// Bytes in both directions, which can tell cheaply that there is nothing to read.
pub(crate) trait Wire: HasSocket + AsyncRead + AsyncWrite + Unpin {
    /// Pending where a read would be, and the task is woken likewise. Ready says no more than that a read is worth trying.
    fn poll_readable(&mut self, context: &mut Context<'_>) -> Poll<()>;

    /// The TCP stream, if no TLS or other protocol lies above it. Bytes may then move by `splice` and `sendfile`.
    #[inline(always)]
    fn plain(&mut self) -> Option<&mut Stream> {
        None
    }

    /// Ready once the kernel holds little that is unsent, for the client's rate. Returns how much to write before the next
    /// call. The wait is charged to the memory budget, and fails on eviction.
    /// Only a client's connection waits.
    fn poll_low_water(&mut self, _: &mut Context<'_>) -> Poll<io::Result<usize>> {
        Poll::Ready(Ok(send_rate::WRITE_BYTES_MIN))
    }

    /// Encrypts the start of `slices` without sending it, and returns how many bytes it took. They leave with the next write
    /// or flush. A stream without TLS takes none, and neither does one whose socket is full.
    fn encrypt(&mut self, _slices: &[io::IoSlice<'_>]) -> usize {
        0
    }

    /// Appends to `buffer`, which must have spare capacity.
    #[inline(always)]
    fn poll_read_into(&mut self, context: &mut Context<'_>, buffer: &mut BytesMut) -> Poll<io::Result<usize>> {
        poll_read_buf(Pin::new(self), context, buffer)
    }
}
