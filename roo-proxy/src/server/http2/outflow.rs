//! Holds response bodies above the h2 crate until it is their turn. The crate sends all that it has round-robin.

use std::cell::Cell;
use std::collections::VecDeque;
use std::rc::Rc;
use std::task::{Context, Poll};

use bytes::Bytes;
use h2::SendStream;
use http::HeaderMap;

use crate::net::budget::Memory;
use crate::net::h2_send::poll_room;
use crate::net::send_rate::WRITE_BYTES_MIN;
use crate::server::multiplexed::{STREAM_BUFFER_BYTES, Turns, Writer};
use crate::worker::client::Client;

/// While memory is roomy, the waiting responses of a connection divide this among their queues. Queued bytes hold a part of
/// the connection's flow-control window, and an urgent response must find some of a browser's 10 to 15 MiB unused.
const ALL_QUEUES_BYTES: usize = 2 << 20;

/// Many clients use a DATA frame only when they have all of it. So the first one must fit into TCP's initial congestion
/// window, behind the headers.
const FIRST_TURN_BYTES: usize = 10 << 10;

/// How much the responses of a connection may pass to the h2 crate before the socket must have drained again.
pub(super) struct SendQuota {
    pub(super) turns: Turns,
    turn_bytes: Cell<usize>,
    left_bytes: Cell<usize>,
}

impl SendQuota {
    pub(super) fn new(client: &Client) -> SendQuota {
        SendQuota {
            turns: Turns::new(client),
            turn_bytes: Cell::new(FIRST_TURN_BYTES),
            left_bytes: Cell::new(FIRST_TURN_BYTES),
        }
    }

    pub(super) fn is_spent(&self) -> bool {
        self.left_bytes.get() == 0
    }

    pub(super) fn refill(&self, bytes: usize) {
        self.turn_bytes.set(bytes);
        self.left_bytes.set(bytes);
    }

    /// Whether a response waits, and could write now.
    pub(super) fn is_turn_due(&self) -> bool {
        self.turns.waiting() > 0 && !self.is_spent()
    }

    fn needs_turn(&self, bytes: usize) -> bool {
        bytes > 0 && (self.is_spent() || bytes > self.turn_bytes.get() || self.turns.is_contended())
    }

    fn spend(&self, bytes: usize) {
        self.left_bytes.update(|left| left.saturating_sub(bytes));
    }

    fn queue_bytes_max(&self) -> usize {
        let allowance = match Memory::current() {
            Memory::Roomy => ALL_QUEUES_BYTES,
            Memory::Short => WRITE_BYTES_MIN,
        };
        let whole_turn = self.turn_bytes.get().max(STREAM_BUFFER_BYTES);
        (allowance / self.turns.waiting().max(1)).clamp(WRITE_BYTES_MIN, whole_turn)
    }
}

/// The body of one response.
pub(super) struct Outflow {
    pub(super) writer: Writer,
    quota: Rc<SendQuota>,
    /// Set while bytes wait for a turn.
    queue: Option<Box<Queue>>,
}

#[derive(Default)]
struct Queue {
    pieces: VecDeque<Bytes>,
    bytes: usize,
    end: Option<End>,
}

/// The frame that ends a response.
enum End {
    LastData,
    Trailers(HeaderMap),
}

impl Outflow {
    pub(super) fn new(quota: Rc<SendQuota>, stream_id: u32) -> Outflow {
        Outflow { writer: quota.turns.writer(stream_id.into()), quota, queue: None }
    }

    pub(super) fn queued_bytes(&self) -> usize {
        self.queue.as_ref().map_or(0, |queue| queue.bytes)
    }

    /// For a fast client, one read fills a whole turn.
    pub(super) fn read_bytes_max(&self) -> usize {
        self.quota.queue_bytes_max().max(STREAM_BUFFER_BYTES)
    }

    pub(super) fn is_end_queued(&self) -> bool {
        self.queue.as_ref().is_some_and(|queue| queue.end.is_some())
    }

    /// Ready while the queue is below its share. Otherwise the next turn wakes the task.
    pub(super) fn poll_wants_more(
        &mut self,
        context: &Context<'_>,
        stream: &mut SendStream<Bytes>,
    ) -> Poll<Result<(), h2::Error>> {
        let is_flushed = self.poll_flush(context, stream)?.is_ready();
        let has_room = is_flushed || self.queued_bytes() < self.quota.queue_bytes_max();
        if has_room { Poll::Ready(Ok(())) } else { Poll::Pending }
    }

    /// How many more bytes it takes. It takes only bytes for which the stream has flow-control credit.
    pub(super) fn poll_room(
        &mut self,
        context: &mut Context<'_>,
        stream: &mut SendStream<Bytes>,
        wanted: usize,
    ) -> Poll<Result<usize, h2::Error>> {
        let limit = self.quota.queue_bytes_max();
        if self.poll_flush(context, stream)?.is_ready() {
            let room = poll_room(stream, context, wanted.min(limit));
            if room.is_pending() {
                self.writer.wake_on_drain(context);
            }
            return room;
        }

        let queued = self.queued_bytes();
        stream.reserve_capacity((queued + wanted).min(limit).max(queued));
        match stream.capacity().saturating_sub(queued) {
            // The next turn wakes the task.
            0 => Poll::Pending,
            room => Poll::Ready(Ok(room)),
        }
    }

    #[inline]
    pub(super) fn send_data(
        &mut self,
        stream: &mut SendStream<Bytes>,
        data: Bytes,
        is_end: bool,
    ) -> Result<(), h2::Error> {
        if self.queue.is_some() || self.quota.needs_turn(data.len()) {
            self.queue.get_or_insert_default().push(data, is_end);
            return Ok(());
        }

        self.wrote(data.len());
        stream.send_data(data, is_end)
    }

    pub(super) fn send_trailers(
        &mut self,
        stream: &mut SendStream<Bytes>,
        trailers: HeaderMap,
    ) -> Result<(), h2::Error> {
        let Some(queue) = &mut self.queue else { return stream.send_trailers(trailers) };
        queue.end = Some(End::Trailers(trailers));
        Ok(())
    }

    /// Ready once the h2 crate has all that was queued.
    pub(super) fn poll_flush(
        &mut self,
        context: &Context<'_>,
        stream: &mut SendStream<Bytes>,
    ) -> Poll<Result<(), h2::Error>> {
        while let Some(mut queue) = self.queue.take_if(|queue| self.writer.poll_turn(context, queue.bytes).is_ready()) {
            let bytes = queue.bytes.min(self.quota.turn_bytes.get());
            self.wrote(bytes);
            queue.send(stream, bytes)?;
            self.queue = (queue.bytes > 0).then_some(queue);
        }
        if self.queue.is_some() { Poll::Pending } else { Poll::Ready(Ok(())) }
    }

    /// Passes on all that is queued without a turn, because the stream is about to be reset.
    pub(super) fn abort(&mut self, stream: &mut SendStream<Bytes>) {
        self.writer.close();
        if let Some(mut queue) = self.queue.take() {
            // Fails only if the client has reset the stream first.
            let _ = queue.send(stream, queue.bytes);
        }
    }

    #[inline]
    fn wrote(&mut self, bytes: usize) {
        self.quota.spend(bytes);
        self.writer.wrote(bytes);
    }
}

impl Queue {
    fn push(&mut self, data: Bytes, is_end: bool) {
        if !data.is_empty() {
            self.bytes += data.len();
            self.pieces.push_back(data);
        }
        if is_end {
            self.end = Some(End::LastData);
        }
    }

    /// Passes on the first `bytes`, and the end of the response if it follows them.
    fn send(&mut self, stream: &mut SendStream<Bytes>, mut bytes: usize) -> Result<(), h2::Error> {
        while bytes > 0
            && let Some(mut piece) = self.pieces.pop_front()
        {
            if piece.len() > bytes {
                self.pieces.push_front(piece.split_off(bytes));
            }
            bytes -= piece.len();
            self.bytes -= piece.len();
            stream.send_data(piece, self.bytes == 0 && matches!(self.end, Some(End::LastData)))?;
        }

        match self.end.take_if(|_| self.bytes == 0) {
            Some(End::Trailers(trailers)) => stream.send_trailers(trailers),
            Some(End::LastData) | None => Ok(()),
        }
    }
}
