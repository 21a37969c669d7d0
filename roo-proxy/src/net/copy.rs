//! One direction of a tunnel or a TCP route. It holds a buffer only while the receiver is slower than the sender.

use std::cell::Cell;
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use tokio::io::{AsyncRead, AsyncWrite};
use tokio_util::io::poll_read_buf;

use super::budget::{ReceiveBuffer, STREAM_WINDOW_BYTES, Stall};
use super::fairness::yield_to_sockets;
use super::stream::{BLOCKED_BYTES, HasSocket};

/// Reads of one direction before the other direction and other connections get their turn.
const READS_PER_TURN: usize = 16;

thread_local! {
    /// The worker's read buffer, while no connection holds it.
    static SPARE: Cell<Vec<u8>> = const { Cell::new(Vec::new()) };
}

#[derive(Default)]
pub(crate) struct Direction {
    buffer: Vec<u8>,
    written: usize,
    needs_flush: bool,
    is_at_end: bool,
    is_done: bool,
    /// Whether a write has failed, or the sender has closed TLS without a close_notify.
    pub(crate) is_broken: bool,
    /// Set if the receiver's socket is closed as soon as this direction ends, which sends the FIN too.
    pub(crate) skips_shutdown: bool,
    total: u64,
    stall: Option<Box<(Stall, ReceiveBuffer)>>,
}

impl Direction {
    /// `bytes` were already read from the sender.
    pub(crate) fn starting_with(bytes: &[u8]) -> Direction {
        Direction { buffer: bytes.to_vec(), ..Direction::default() }
    }

    /// Whether all of the sender's bytes and its FIN were passed on.
    pub(crate) fn is_complete(&self) -> bool {
        self.is_done && self.is_at_end
    }

    /// Whether it waits for the receiver.
    pub(crate) fn is_blocked(&self) -> bool {
        !self.is_done && self.written < self.buffer.len()
    }

    /// Charges a blocked direction to the memory budget. Ready if it is evicted; both sockets are then reset when closed.
    pub(crate) fn poll_evicted(
        &mut self,
        context: &Context<'_>,
        from: &impl HasSocket,
        to: &impl HasSocket,
    ) -> Poll<()> {
        if !self.is_blocked() {
            if let Some(stall) = &mut self.stall {
                stall.0.clear();
            }
            return Poll::Pending;
        }
        let (stall, source) = &mut **self.stall.get_or_insert_default();
        let unread = from.tcp().map_or(STREAM_WINDOW_BYTES, |socket| source.measure(socket, self.total));
        ready!(stall.poll_evicted(context, self.total, unread + self.buffer.capacity() + 2 * BLOCKED_BYTES));
        from.reset_on_close();
        to.reset_on_close();
        Poll::Ready(())
    }

    /// Fails only if reading does. A failed write ends this direction alone: the peer's last bytes may still be unread.
    pub(crate) fn poll<R: AsyncRead + Unpin, W: AsyncWrite + Unpin>(
        &mut self,
        context: &mut Context<'_>,
        from: &mut R,
        to: &mut W,
        size: usize,
        mut on_write: impl FnMut(&[u8]),
    ) -> Poll<io::Result<()>> {
        for _ in 0..READS_PER_TURN {
            while !self.is_done && self.written < self.buffer.len() {
                match ready!(Pin::new(&mut *to).poll_write(context, &self.buffer[self.written..])) {
                    Ok(0) | Err(_) => (self.is_done, self.is_broken) = (true, true),
                    Ok(bytes) => {
                        on_write(&self.buffer[self.written..][..bytes]);
                        self.total += bytes as u64;
                        (self.written, self.needs_flush) = (self.written + bytes, true);
                    }
                }
            }
            self.release();
            if self.is_at_end && !self.is_done {
                if !self.skips_shutdown {
                    let _ = ready!(Pin::new(&mut *to).poll_shutdown(context));
                }
                self.is_done = true;
            }
            if self.is_done {
                return Poll::Ready(Ok(()));
            }
            self.buffer =
                Some(SPARE.take()).filter(|spare| spare.capacity() == size).unwrap_or_else(|| Vec::with_capacity(size));
            match poll_read_buf(Pin::new(&mut *from), context, &mut self.buffer) {
                Poll::Ready(Ok(bytes)) => self.is_at_end = bytes == 0,
                // Many TLS clients close without a close_notify.
                Poll::Ready(Err(error)) if error.kind() == io::ErrorKind::UnexpectedEof => {
                    (self.is_at_end, self.is_broken) = (true, true)
                }
                Poll::Ready(Err(error)) => return Poll::Ready(Err(error)),
                Poll::Pending => {
                    self.release();
                    if self.needs_flush {
                        self.is_done = ready!(Pin::new(&mut *to).poll_flush(context)).is_err();
                        self.is_broken |= self.is_done;
                        self.needs_flush = false;
                    }
                    return if self.is_done { Poll::Ready(Ok(())) } else { Poll::Pending };
                }
            }
        }
        yield_to_sockets(context)
    }

    #[inline(always)]
    fn release(&mut self) {
        if self.buffer.capacity() > 0 {
            self.buffer.clear();
            self.written = 0;
            SPARE.set(std::mem::take(&mut self.buffer));
        }
    }
}
