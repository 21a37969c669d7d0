//! Streams the body of a local reply after its head.

use std::future::poll_fn;
use std::rc::Rc;
use std::task::{Context, Poll, ready};

use bytes::Bytes;

use super::{Abort, Responder};
use crate::net::budget::Stall;
use crate::net::deadline::{Activity, Phase};
use crate::net::fairness::{TRANSFER_TURN_BYTES, ZERO_COPY_TURN_BYTES, yield_to_sockets};
use crate::net::idle_timeouts::Patience;
use crate::pipeline::StreamedBody;
use crate::telemetry::access_log::End;
use crate::worker::client::Client;
use crate::worker::request_record::Record;

struct Transfer {
    body: Box<StreamedBody>,
    /// What the client has not taken of the last piece.
    piece: Bytes,
    /// The memory behind it, however little of it is left.
    piece_bytes: usize,
    sent: u64,
    /// Whether the end of the response is queued.
    has_ended: bool,
    /// Whether it waits for the client, and not for the next piece.
    is_blocked: bool,
    /// Times out a stalled stream, which the connection's own timeout misses while other streams move.
    activity: Rc<Activity>,
}

/// Sends the body, and records how that ended. The next piece is produced only once the client has taken the last.
pub(super) async fn send<D: Responder>(body: Box<StreamedBody>, client: &Client, record: &mut Record, to: &mut D) {
    let activity = client.worker.sweep.activity();
    let timeout = client.activity.pause_max();
    activity.allow(Patience { body: timeout, tunnel: timeout });
    activity.enter(Phase::Exchange);

    let mut transfer =
        Transfer { body, piece: Bytes::new(), piece_bytes: 0, sent: 0, has_ended: false, is_blocked: false, activity };
    let mut stall = Stall::default();
    let mut bytes_ahead = 0;

    let sent = poll_fn(|context| {
        if let Poll::Ready(sent) = transfer.poll_send(context, to) {
            return Poll::Ready(sent);
        }
        if let Poll::Ready(abort) = to.poll_aborted(context) {
            return Poll::Ready(Err(abort));
        }

        if to.bytes_ahead() > bytes_ahead {
            bytes_ahead = to.bytes_ahead();
            transfer.activity.moved();
        }
        let held = to.queued_bytes() + transfer.piece_bytes;
        if !transfer.is_blocked {
            stall.clear();
        } else if stall.poll_evicted(context, transfer.sent + bytes_ahead, held).is_ready() {
            return Poll::Ready(Err(Abort::Timeout));
        }
        transfer.activity.poll_expired(context).map(|()| Err(Abort::Timeout))
    })
    .await;

    record.sent = transfer.sent;
    record.end = sent.map_or_else(End::from, |()| End::Whole);
    to.finish(record.end, None).await;
}

impl Transfer {
    fn poll_send<D: Responder>(&mut self, context: &mut Context<'_>, to: &mut D) -> Poll<Result<(), Abort>> {
        let turn_start = self.sent;
        let mut turn_bytes = TRANSFER_TURN_BYTES;
        while !self.has_ended {
            if self.sent - turn_start >= turn_bytes {
                return yield_to_sockets(context);
            }
            self.is_blocked = true;
            if !self.piece.is_empty() {
                let before = self.piece.len();
                ready!(to.poll_send_local(context, &mut self.piece, self.sent))?;
                self.sent += (before - self.piece.len()) as u64;
                self.activity.moved();
                continue;
            }

            // An empty piece still holds its buffer.
            self.piece = Bytes::new();
            self.piece_bytes = 0;
            ready!(to.poll_wants_more(context))?;

            if let bytes_max @ 1.. = to.zero_copy_bytes(self.body.sendable_bytes())
                && let sent @ 1.. = ready!(to.poll_send_with(context, |socket| self.body.send(socket, bytes_max)))?
            {
                self.sent += sent as u64;
                self.activity.moved();
                turn_bytes = ZERO_COPY_TURN_BYTES;
                continue;
            }

            self.is_blocked = false;
            match self.body.poll_next(context) {
                Poll::Ready(Ok(Some(piece))) => {
                    (self.piece_bytes, self.piece) = (piece.len().next_power_of_two(), piece)
                }
                Poll::Ready(Ok(None)) => {
                    self.has_ended = true;
                    to.send_end(None)?;
                }
                Poll::Ready(Err(_)) => return Poll::Ready(Err(Abort::Truncated(None))),
                Poll::Pending => return to.poll_upstream_idle(context, true).map(|()| Err(Abort::ClientGone)),
            }
        }
        to.poll_flush(context)
    }
}
