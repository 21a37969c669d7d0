//! Buffers of one worker, lent to connections while bytes move and given back while they wait.

use std::cell::RefCell;
use std::task::{Context, Poll};
use std::{io, pin::Pin};

use bytes::{Buf, BytesMut};
use tokio::io::AsyncRead;
use tokio_util::io::poll_read_buf;

use super::budget::Memory;
use super::stream::Wire;
use crate::config::machine::WorkerLimits;

/// Empty buffers for whoever reads next. Never leaves its worker's thread.
pub(crate) struct Buffers {
    kept: RefCell<Vec<BytesMut>>,
    /// Further buffers are freed.
    kept_max: usize,
    /// For large reads and writes, the oldest first. A fast download returns its buffer thousands of times a second.
    large: RefCell<Vec<BytesMut>>,
}

/// Bytes of one buffer: a head and a small body, or a full record of TLS.
pub(crate) const BUFFER_BYTES: usize = 16 * 1024;

/// A worker keeps one large buffer for so many small ones.
const SMALL_PER_LARGE: usize = 16;

impl Default for Buffers {
    fn default() -> Buffers {
        let kept_max = WorkerLimits::current().socket_buffers;
        Buffers { kept: RefCell::default(), kept_max, large: RefCell::default() }
    }
}

impl Buffers {
    /// Room to read into where so many bytes are expected, within bounds.
    pub(crate) fn room(&self, expected: u64) -> usize {
        usize::try_from(expected).unwrap_or(usize::MAX).clamp(BUFFER_BYTES / 4, Memory::current().read_bytes_max())
    }

    /// An empty buffer with room.
    #[inline(always)]
    pub(crate) fn take(&self) -> BytesMut {
        self.kept.borrow_mut().pop().unwrap_or_else(|| BytesMut::with_capacity(BUFFER_BYTES))
    }

    /// Takes a buffer back; what is in it is forgotten.
    #[inline(always)]
    pub(crate) fn give(&self, mut buffer: BytesMut) {
        buffer.clear();
        // What was cut off at its front comes back by this, unless somebody else still holds a part of it.
        if buffer.capacity() < BUFFER_BYTES && !buffer.try_reclaim(BUFFER_BYTES) {
            return;
        }
        // The next request would hold a grown buffer for its head, for as long as its response lasts.
        if buffer.capacity() > BUFFER_BYTES {
            return self.give_large(buffer);
        }

        let mut kept = self.kept.borrow_mut();
        if kept.len() < self.kept_max {
            kept.push(buffer);
        }
    }

    /// Makes room for `additional` bytes, if necessary by moving the content to another buffer of this worker.
    #[inline]
    pub(crate) fn reserve(&self, buffer: &mut BytesMut, additional: usize) {
        if buffer.try_reclaim(additional) {
            return;
        }

        let mut larger = match buffer.len() + additional {
            ..=BUFFER_BYTES => self.take(),
            bytes => self.take_large(bytes.next_power_of_two()),
        };
        larger.extend_from_slice(buffer);
        self.give(std::mem::replace(buffer, larger));
    }

    /// Reads into a connection's buffer, which it gets from here and gives back here if nothing has come.
    #[inline(always)]
    pub(crate) fn poll_read<S: Wire>(
        &self,
        context: &mut Context<'_>,
        stream: &mut S,
        buffer: &mut BytesMut,
    ) -> Poll<io::Result<usize>> {
        if buffer.capacity() == 0 {
            // Most looks find nothing: then the buffer lent is as it was.
            let mut lent = self.take();
            let read = stream.poll_read_into(context, &mut lent);
            if lent.is_empty() {
                self.kept.borrow_mut().push(lent);
            } else {
                *buffer = lent;
            }
            return read;
        }
        if buffer.is_empty() && buffer.capacity() < BUFFER_BYTES && !buffer.try_reclaim(BUFFER_BYTES) {
            *buffer = self.take();
        }
        let read = poll_more(context, stream, buffer, BUFFER_BYTES / 4);
        if buffer.is_empty() {
            self.give(std::mem::take(buffer));
        }
        read
    }

    /// Reads up to about `room` bytes into an empty buffer. If nothing has arrived, the caller is left without a buffer:
    /// an event stream that began with a large snapshot may now be silent for hours.
    pub(crate) fn poll_read_large<S: AsyncRead + Unpin>(
        &self,
        context: &mut Context<'_>,
        stream: &mut S,
        buffer: &mut BytesMut,
        room: usize,
    ) -> Poll<io::Result<usize>> {
        if !buffer.try_reclaim(room) {
            self.give(std::mem::replace(buffer, self.take_large(room)));
        }

        let read = poll_read_buf(Pin::new(stream), context, buffer);
        if buffer.is_empty() {
            self.give(std::mem::take(buffer));
        }
        read
    }

    /// A kept buffer is not used if it is much larger than `room`, because a slow client would then hold all of it.
    fn take_large(&self, room: usize) -> BytesMut {
        let mut large = self.large.borrow_mut();
        match large.iter().rposition(|kept| (room..2 * room).contains(&kept.capacity())) {
            Some(place) => large.remove(place),
            None => BytesMut::with_capacity(room),
        }
    }

    #[inline(never)]
    fn give_large(&self, mut buffer: BytesMut) {
        // Asking for more than the capacity brings back what was cut off at the front, so that the size is the true one.
        let _ = buffer.try_reclaim(buffer.capacity() + 1);
        if buffer.capacity() > Memory::current().read_bytes_max() {
            return;
        }

        let mut large = self.large.borrow_mut();
        if large.len() >= self.kept_max.div_ceil(SMALL_PER_LARGE).max(1) {
            large.remove(0);
        }
        large.push(buffer);
    }
}

/// Takes so many bytes away from the front. A buffer that is empty then is whole again.
#[inline(always)]
pub(crate) fn consume(buffer: &mut BytesMut, bytes: usize) {
    if bytes == buffer.len() {
        buffer.clear();
    } else {
        buffer.advance(bytes);
    }
}

/// Reads behind what is in the buffer already, which grows by at least `room` if it is full.
pub(crate) fn poll_more<S: AsyncRead + Unpin>(
    context: &mut Context<'_>,
    stream: &mut S,
    buffer: &mut BytesMut,
    room: usize,
) -> Poll<io::Result<usize>> {
    if buffer.capacity() - buffer.len() < room {
        buffer.reserve(room);
    }
    poll_read_buf(Pin::new(stream), context, buffer)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_buffer_comes_back_empty_and_whole() {
        let buffers = Buffers::default();
        let mut buffer = buffers.take();
        buffer.extend_from_slice(&[1; 100]);
        let _ = buffer.split_to(50);
        buffers.give(buffer);
        let again = buffers.take();
        assert!(again.is_empty() && again.capacity() >= BUFFER_BYTES);
        assert!(buffers.kept.borrow().is_empty());
    }

    #[test]
    fn a_grown_buffer_is_lent_again_only_for_as_many_bytes() {
        let buffers = Buffers::default();
        let mut buffer = buffers.take();
        buffer.extend_from_slice(b"head");
        buffers.reserve(&mut buffer, 3 * BUFFER_BYTES);
        assert_eq!(buffer, "head");

        let address = buffer.as_ptr();
        buffer.advance(2);
        buffers.give(buffer);
        assert_eq!(buffers.take().capacity(), BUFFER_BYTES);
        assert_ne!(buffers.take_large(2 * BUFFER_BYTES).as_ptr(), address);
        assert_eq!(buffers.large.borrow()[0].as_ptr(), address);
        assert_eq!(buffers.take_large(3 * BUFFER_BYTES).capacity(), 4 * BUFFER_BYTES);
    }

    #[test]
    fn what_somebody_still_holds_is_not_lent_again() {
        let buffers = Buffers::default();
        let mut buffer = buffers.take();
        buffer.extend_from_slice(&[1; 100]);
        let held = buffer.split_to(50).freeze();
        buffers.give(buffer);
        assert!(buffers.kept.borrow().is_empty());
        assert_eq!(held.len(), 50);
    }
}
