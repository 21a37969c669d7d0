//! Writes to a client that cannot take more: their charge to the memory budget, and the pace of HTTP/2.

use std::io;
use std::os::fd::AsFd;
use std::task::{Context, Poll, ready};

use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use tokio::io::Interest;
use tokio::net::TcpStream;

use super::Stream;
use crate::net::backlog::Backlog;

impl Stream {
    /// See [`Wire::poll_low_water`](super::Wire::poll_low_water).
    pub(super) fn poll_below_low_water(&mut self, context: &mut Context<'_>) -> Poll<io::Result<usize>> {
        // A failed check clears tokio's readiness. The next turn then registers the task, and ends the loop.
        while self.socket.poll_write_ready(context)?.is_ready() {
            if self.socket.try_io(Interest::WRITABLE, || check_low_water(&self.socket)).is_ok() {
                let (_, sent) = self.activity.bytes();
                let backlog = self.backlog.get_or_insert_with(|| Box::new(Backlog::new(sent)));
                let bytes = backlog.next_http2_write(&self.socket, sent);
                return self.charged(context, Poll::Ready(Ok(bytes)), || 0);
            }
        }
        self.charged(context, Poll::Pending, || 0)
    }
}

impl<S: AsFd> Stream<S> {
    /// Passes the `result` of a write of `offered` bytes on. A blocked write is charged, and fails on eviction. Any other
    /// result ends the charge.
    #[inline(always)]
    pub(super) fn charged(
        &mut self,
        context: &Context<'_>,
        result: Poll<io::Result<usize>>,
        offered: impl FnOnce() -> usize,
    ) -> Poll<io::Result<usize>> {
        if result.is_pending() {
            return self.poll_evicted(context, offered()).map(|()| Err(io::ErrorKind::OutOfMemory.into()));
        }
        if let Some(backlog) = &mut self.backlog {
            backlog.stall.clear();
        }
        result
    }

    #[cold]
    fn poll_evicted(&mut self, context: &Context<'_>, offered: usize) -> Poll<()> {
        // Only a client's connection has this information. A blocked write to an upstream is charged by its upload.
        if self.activity.info().is_none() {
            return Poll::Pending;
        }

        // Without TLS, the offered bytes are in a buffer that the transfer has charged.
        let encrypted_bytes = if self.is_tls { offered } else { 0 };
        let (_, sent) = self.activity.bytes();
        let backlog = self.backlog.get_or_insert_with(|| Box::new(Backlog::new(sent)));
        let drained_before = backlog.drained_bytes();
        let evicted = backlog.poll_evicted(context, &self.socket, sent, encrypted_bytes);

        // A slow client may take minutes to empty a large queue. Its progress must keep the idle timeout away.
        if let bytes @ 1.. = backlog.drained_bytes() - drained_before {
            self.activity.peer_took(bytes as usize);
        }

        ready!(evicted);
        // After a plain close the kernel would keep the unsent bytes.
        self.activity.resets.set(true);
        self.activity.is_evicted.set(true);
        Poll::Ready(())
    }
}

/// Fails with `WouldBlock` while the socket holds more than half of its `TCP_NOTSENT_LOWAT` unsent. A write would not tell:
/// the kernel fills its last segment, up to 64 KiB, whatever the mark is.
fn check_low_water(socket: &TcpStream) -> io::Result<()> {
    match poll(&mut [PollFd::new(socket.as_fd(), PollFlags::POLLOUT)], PollTimeout::ZERO) {
        Ok(0) => Err(io::ErrorKind::WouldBlock.into()),
        // The next write reports a broken socket.
        Ok(_) | Err(_) => Ok(()),
    }
}
