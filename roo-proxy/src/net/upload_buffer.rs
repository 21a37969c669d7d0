//! The large buffers of uploads. A fast upload empties its buffers thousands of times a second, and the allocator's
//! thread cache holds nothing of this size. So each worker keeps two of them.

use std::cell::RefCell;

use bytes::BytesMut;

use super::spool::PIECE_BYTES;

/// One for the client's TLS records, and one for the upstream.
const KEPT_MAX: usize = 2;

thread_local! {
    static KEPT: RefCell<Vec<BytesMut>> = const { RefCell::new(Vec::new()) };
}

/// An empty buffer with room for [`PIECE_BYTES`].
pub(crate) fn take() -> BytesMut {
    KEPT.with_borrow_mut(Vec::pop).unwrap_or_else(|| BytesMut::with_capacity(PIECE_BYTES))
}

/// Discards the buffer's content. A buffer of another size is freed.
pub(crate) fn give(mut buffer: BytesMut) {
    buffer.clear();
    if !buffer.try_reclaim(PIECE_BYTES) || buffer.capacity() != PIECE_BYTES {
        return;
    }

    KEPT.with_borrow_mut(|kept| {
        if kept.len() < KEPT_MAX {
            kept.push(buffer);
        }
    });
}

#[cfg(test)]
mod tests {
    use bytes::Buf;

    use super::*;

    #[test]
    fn a_buffer_is_reused_without_its_content() {
        let mut buffer = take();
        buffer.extend_from_slice(b"another client's body");
        buffer.advance(7);
        give(buffer);
        assert_eq!(KEPT.with_borrow(Vec::len), 1);

        let reused = take();
        assert_eq!((reused.len(), reused.capacity()), (0, PIECE_BYTES));
    }

    #[test]
    fn a_worker_keeps_only_two_buffers_of_the_usual_size() {
        for bytes in [0, PIECE_BYTES / 2, 2 * PIECE_BYTES, PIECE_BYTES, PIECE_BYTES, PIECE_BYTES] {
            give(BytesMut::with_capacity(bytes));
        }

        let kept: Vec<usize> = KEPT.with_borrow(|kept| kept.iter().map(BytesMut::capacity).collect());
        assert_eq!(kept, [PIECE_BYTES, PIECE_BYTES]);
    }
}
