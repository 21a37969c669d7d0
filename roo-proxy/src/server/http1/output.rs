//! Queues the pieces of a response body, and decides which of them go to the socket without a copy.

use std::task::{Context, Poll, ready};

use bytes::BytesMut;

use super::downstream::Http1Downstream;
use crate::codec::{Decoder, Encoder, Step};
use crate::net::budget::Memory;
use crate::net::buffer::{BUFFER_BYTES, consume};
use crate::net::stream::Wire;
use crate::server::exchange::Abort;

/// The most that one write of a chunked body takes: three TLS records.
const CHUNKS_BYTES_MAX: usize = 3 * BUFFER_BYTES;

/// Enough for the framing of one chunk, and for the end of the body.
const CHUNK_FRAMING_BYTES: usize = 32;

/// So many bytes of chunks are written without waiting for more.
const CHUNKS_BYTES_MIN: usize = BUFFER_BYTES / 2;

impl<S: Wire> Http1Downstream<'_, S> {
    pub(super) fn is_chunked(&self) -> bool {
        Encoder::new(self.response_framing) == Encoder::Chunked
    }

    /// Ready once the output has room for another piece of the body.
    pub(super) fn poll_room(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Abort>> {
        // A client that has half-closed and still reads counts again, or it could evade `max_in_flight_per_client`.
        if !self.connection.client.permit.resume() {
            return Poll::Ready(Err(Abort::ClientGone));
        }

        if self.output.len() < BUFFER_BYTES {
            return Poll::Ready(Ok(()));
        }
        self.poll_write_output(context)
    }

    /// Writes all that is queued. A large buffer goes back to the worker, because the next piece may be small or late.
    pub(super) fn poll_write_output(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Abort>> {
        ready!(self.connection.poll_write_all(context, &mut self.output)).map_err(|_| Abort::ClientGone)?;
        if self.output.capacity() > BUFFER_BYTES {
            self.connection.client.worker.buffers.give(std::mem::take(&mut self.output));
        }
        Poll::Ready(Ok(()))
    }

    /// The largest piece for [`Self::queue_content`].
    pub(super) fn piece_bytes_max(&self) -> usize {
        if self.is_chunked() && Memory::current() == Memory::Roomy { CHUNKS_BYTES_MAX } else { BUFFER_BYTES }
    }

    /// Appends a piece of the body to the output.
    pub(super) fn queue_content(&mut self, content: &[u8]) {
        let framing_bytes = if self.is_chunked() { CHUNK_FRAMING_BYTES } else { 0 };
        self.connection.client.worker.buffers.reserve(&mut self.output, content.len() + framing_bytes);
        Encoder::new(self.response_framing).content(&mut self.output, content);
    }

    /// Sends the `bytes` at the front of `input` and the chunks behind them with one write. A few bytes stay queued until
    /// more follow, or the upstream pauses.
    pub(super) fn poll_send_chunks(
        &mut self,
        context: &mut Context<'_>,
        body: &mut Decoder,
        input: &mut BytesMut,
        bytes: usize,
    ) -> Poll<Result<(), Abort>> {
        if self.output.len() >= CHUNKS_BYTES_MIN {
            ready!(self.poll_write_output(context))?;
        }

        let room = self.piece_bytes_max().min(input.len() + CHUNK_FRAMING_BYTES);
        self.connection.client.worker.buffers.reserve(&mut self.output, room);
        let content_end = self.output.len() + room - CHUNK_FRAMING_BYTES;

        let mut next = Step::Content(bytes);
        while let Step::Content(bytes) = next
            && self.output.len() < content_end
        {
            let taken = bytes.min(content_end - self.output.len());
            Encoder::Chunked.content(&mut self.output, &input[..taken]);
            consume(input, taken);
            body.took(taken);
            next = body.step(input)?;
        }

        if body.is_end() || self.output.len() < CHUNKS_BYTES_MIN {
            return Poll::Ready(Ok(()));
        }
        self.poll_write_output(context)
    }

    /// How many of the next `bytes` of the body go to the socket without a copy. `rest` is the body's remaining length.
    #[inline(always)]
    pub(super) fn direct_bytes(&self, bytes: usize, rest: u64) -> usize {
        if self.is_chunked() || !self.output.is_empty() { 0 } else { self.without_queued_end(bytes, rest) }
    }

    /// The request must stop counting before its client has the last byte, so the end of the body is queued.
    #[inline(always)]
    pub(super) fn without_queued_end(&self, bytes: usize, rest: u64) -> usize {
        let queues_end = bytes as u64 == rest && self.connection.client.permit.is_held();
        if queues_end { bytes.saturating_sub(BUFFER_BYTES) } else { bytes }
    }
}
