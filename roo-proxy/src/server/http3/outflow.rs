//! Passes the frames of a response to quinn when it is their turn.
//!
//! Only the stream whose turn it is waits for the send window. If all did, the order in which quinn wakes them would
//! decide, and most would starve.

use std::pin::pin;
use std::task::{Context, Poll, ready};

use bytes::{Buf, Bytes};
use quinn::{SendStream, WriteError};

use super::connection::Connection;
use crate::server::multiplexed::{SMALL_BYTES_MAX, Writer};

/// Within quinn's buffer, a response is overtaken by up to so many bytes for each step of urgency.
const OVERTAKEN_BYTES: u64 = 512 << 10;

pub(super) struct Outflow {
    pub(super) send: SendStream,
    pub(super) writer: Writer,
    /// Frames that quinn has not taken yet: first `writing`, then `queue`.
    writing: Bytes,
    pub(super) queue: Vec<u8>,
    state: State,
}

/// Each state leads to the next, and the last to the first.
#[derive(Clone, Copy, PartialEq, Eq)]
enum State {
    /// It writes at once, until that blocks or another response waits.
    Unblocked,
    /// A stream without flow-control credit gets no turn, because it could keep it for ever.
    AwaitsCredit,
    AwaitsTurn,
}

impl Outflow {
    pub(super) fn new(connection: &Connection, send: SendStream) -> Outflow {
        let writer = connection.turns.writer(send.id().into());
        Outflow { send, writer, writing: Bytes::new(), queue: Vec::new(), state: State::Unblocked }
    }

    pub(super) fn queued_bytes(&self) -> usize {
        self.writing.len() + self.queue.len()
    }

    pub(super) fn awaits_turn(&self) -> bool {
        self.state == State::AwaitsTurn
    }

    /// Ready once quinn has taken all frames.
    pub(super) fn poll_flush(
        &mut self,
        context: &mut Context<'_>,
        connection: &Connection,
    ) -> Poll<Result<(), WriteError>> {
        while self.queued_bytes() > 0 {
            self.state = match self.state {
                State::Unblocked => match self.poll_write_without_turn(context, connection)? {
                    Poll::Ready(bytes) => {
                        self.wrote(connection, bytes);
                        State::Unblocked
                    }
                    Poll::Pending => State::AwaitsCredit,
                },
                State::AwaitsCredit => {
                    // quinn does not report the credit, but without any it blocks even an empty write.
                    ready!(connection.send_window.bypass(|| self.poll_write(context, 0)))?;
                    State::AwaitsTurn
                }
                State::AwaitsTurn => {
                    ready!(self.writer.poll_turn(context, self.queued_bytes()));
                    let bytes = ready!(self.poll_write_turn(context, connection))?;
                    self.wrote(connection, bytes);
                    State::Unblocked
                }
            };
        }
        Poll::Ready(Ok(()))
    }

    /// Orders the bytes that quinn has taken but not sent, which can be a second's worth on a slow link. quinn's priorities
    /// are strict, so the urgency itself would starve streams. A deadline in the connection's bytes does not.
    fn set_deadline(&self, connection: &Connection) {
        let (_, sent) = connection.client.activity.bytes();
        let deadline = sent / OVERTAKEN_BYTES + u64::from(self.writer.urgency());
        // The write reports a closed stream.
        let _ = self.send.set_priority(-i32::try_from(deadline).unwrap_or(i32::MAX));
    }

    /// `Pending` if the write needs a turn. The task may then not be woken.
    /// A small write needs no turn while the send window has a reserve.
    fn poll_write_without_turn(
        &mut self,
        context: &mut Context<'_>,
        connection: &Connection,
    ) -> Poll<Result<usize, WriteError>> {
        self.set_deadline(connection);
        if !connection.turns.is_contended() {
            self.poll_write(context, usize::MAX)
        } else if self.queued_bytes() <= SMALL_BYTES_MAX {
            connection.send_window.with_reserve(|| self.poll_write(context, SMALL_BYTES_MAX))
        } else {
            Poll::Pending
        }
    }

    /// Writes a whole turn as soon as the send window has any room, so that all turns have the same size.
    fn poll_write_turn(
        &mut self,
        context: &mut Context<'_>,
        connection: &Connection,
    ) -> Poll<Result<usize, WriteError>> {
        let window = &connection.send_window;
        let bytes = window.turn_bytes().min(self.queued_bytes());

        self.set_deadline(connection);
        let mut written = ready!(self.poll_write(context, bytes))?;
        while written < bytes
            && let Poll::Ready(more) = window.bypass(|| self.poll_write(context, bytes - written))?
        {
            written += more;
        }
        Poll::Ready(Ok(written))
    }

    fn poll_write(&mut self, context: &mut Context<'_>, bytes_max: usize) -> Poll<Result<usize, WriteError>> {
        if self.writing.is_empty() {
            self.writing = std::mem::take(&mut self.queue).into();
        }

        let mut chunks = [self.writing.slice(..bytes_max.min(self.writing.len()))];
        let written = ready!(pin!(self.send.write_chunks(&mut chunks)).poll(context))?.bytes;
        self.writing.advance(written);
        if self.writing.is_empty() {
            // Frees the buffer.
            self.writing = Bytes::new();
        }
        Poll::Ready(Ok(written))
    }

    fn wrote(&mut self, connection: &Connection, bytes: usize) {
        self.writer.wrote(bytes);
        connection.client.activity.wrote(bytes);
        connection.client.activity.moved();
    }
}
