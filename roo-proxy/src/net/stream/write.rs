//! Writes to the socket. Small writes share a packet at both ends of a connection: after the TLS handshake, and before the close.

use std::io;
use std::os::fd::AsFd;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::{Buf, BytesMut};
use rustix::io::Errno;
use rustix::net::SendFlags;
use socket2::SockRef;
use tokio::io::AsyncWrite;

use super::Stream;

impl<S: AsFd> Stream<S> {
    /// Holds writes back from now on, also flushed ones, until a read finds nothing. So a handshake's last flight, and the
    /// response to a request that came with the handshake, share one packet.
    pub(crate) fn hold(&mut self) {
        self.is_holding = true;
    }

    /// Ends the hold. The held bytes leave with the next write or flush, or when a read finds nothing.
    pub(crate) fn release(&mut self) {
        self.is_holding = false;
    }

    /// Whether a write has found the kernel's queue full.
    pub(crate) fn is_full(&self) -> bool {
        self.is_full
    }

    pub(super) fn wrote(&self, result: Poll<io::Result<usize>>) -> Poll<io::Result<usize>> {
        if let Poll::Ready(Ok(bytes @ 1..)) = result {
            self.activity.wrote(bytes);
        }
        result
    }

    /// Before a connection's last write, makes the kernel keep the bytes until the shutdown. The response, TLS's
    /// `close_notify` and the FIN then share one packet.
    fn cork_last(&self) {
        if self.activity.ends.take() {
            // It fails on a Unix socket, which has no packets to save.
            let _ = SockRef::from(&self.socket).set_tcp_cork(true);
        }
    }
}

impl<S: AsyncWrite + AsFd + Unpin> Stream<S> {
    /// Calls `send` directly. Only after the kernel's queue was full does it ask tokio whether the socket is writable.
    #[inline(always)]
    fn poll_send(&mut self, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let sent =
            if self.is_full { Err(Errno::AGAIN) } else { rustix::net::send(&self.socket, bytes, SendFlags::NOSIGNAL) };
        if sent == Ok(bytes.len()) {
            return self.wrote(Poll::Ready(Ok(bytes.len())));
        }
        self.poll_send_incomplete(context, bytes, sent)
    }

    /// Handles a `send` that blocked, failed or took only a part.
    #[cold]
    #[inline(never)]
    fn poll_send_incomplete(
        &mut self,
        context: &mut Context<'_>,
        bytes: &[u8],
        sent: Result<usize, Errno>,
    ) -> Poll<io::Result<usize>> {
        let result = match sent {
            Err(Errno::AGAIN) => {
                let result = Pin::new(&mut self.socket).poll_write(context, bytes);
                self.charged(context, result, || bytes.len())
            }
            sent => Poll::Ready(sent.map_err(io::Error::from)),
        };
        self.is_full = !matches!(result, Poll::Ready(Ok(sent)) if sent == bytes.len());
        self.wrote(result)
    }

    /// Sends the held bytes.
    #[cold]
    pub(super) fn poll_held(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        while !self.held.is_empty() {
            let result = Pin::new(&mut self.socket).poll_write(context, &self.held);
            match ready!(self.wrote(result))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                bytes => self.held.advance(bytes),
            }
        }
        // Frees the capacity, because most connections are idle most of the time.
        self.held = BytesMut::new();
        Poll::Ready(Ok(()))
    }

    /// Sends the held bytes and the start of `bytes` with one system call.
    #[cold]
    fn poll_write_behind(&mut self, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let slices = [io::IoSlice::new(&self.held), io::IoSlice::new(bytes)];
        let result = Pin::new(&mut self.socket).poll_write_vectored(context, &slices);
        let sent = ready!(self.wrote(result))?;

        let behind = sent.saturating_sub(self.held.len());
        self.held.advance(sent - behind);
        ready!(self.poll_held(context))?;
        if behind > 0 {
            return Poll::Ready(Ok(behind));
        }
        // Only held bytes have left, and a result of zero would mean a closed connection.
        self.poll_send(context, bytes)
    }
}

impl<S: AsyncWrite + AsFd + Unpin> AsyncWrite for Stream<S> {
    #[inline(always)]
    fn poll_write(mut self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.cork_last();
        if self.is_holding {
            self.held.extend_from_slice(bytes);
            return Poll::Ready(Ok(bytes.len()));
        }
        if !self.held.is_empty() {
            return self.poll_write_behind(context, bytes);
        }
        self.poll_send(context, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.cork_last();
        if self.is_holding || !self.held.is_empty() {
            // Bytes are held only around a handshake, so one slice for each call is enough.
            let first = slices.iter().find(|slice| !slice.is_empty());
            return self.poll_write(context, first.map_or(&[], |slice| slice));
        }
        if let [only] = slices {
            // Most writes of rustls have one slice, and `send` costs the kernel less than `writev`.
            return self.poll_write(context, only);
        }

        let result = Pin::new(&mut self.socket).poll_write_vectored(context, slices);
        let result = self.charged(context, result, || slices.iter().map(|slice| slice.len()).sum());
        self.is_full |= result.is_pending();
        self.wrote(result)
    }

    fn is_write_vectored(&self) -> bool {
        self.socket.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        // rustls flushes after each flight, which must not end the hold.
        if self.is_holding {
            return Poll::Ready(Ok(()));
        }
        if !self.held.is_empty() {
            ready!(self.poll_held(context))?;
        }
        Pin::new(&mut self.socket).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        if !self.held.is_empty() {
            ready!(self.poll_held(context))?;
        }
        Pin::new(&mut self.socket).poll_shutdown(context)
    }
}
