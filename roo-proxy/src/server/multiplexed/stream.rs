//! What an exchange needs from a stream of HTTP/2 or HTTP/3.

use std::task::{Context, Poll};

use bytes::Bytes;
use http::{HeaderMap, StatusCode};

use super::Writer;
use crate::codec::{Framing, Response};
use crate::message::request_id::RequestId;

/// What a response reads or queues at once, unless its client is fast. It is small, because a client may have many streams.
pub(crate) const STREAM_BUFFER_BYTES: usize = 64 * 1024;

/// Why a stream cannot be used any more.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum StreamError {
    #[error("the client cancelled the stream")]
    Cancelled,
    #[error("the stream failed")]
    Failed,
}

/// The status and headers of a response.
pub(crate) struct Head<'a> {
    pub(crate) status: StatusCode,
    pub(crate) headers: Headers<'a>,
    /// `None` for an interim response.
    pub(crate) id: Option<&'a RequestId>,
}

pub(crate) enum Headers<'a> {
    /// Hop-by-hop headers are still to be removed. `date` is for a response without a `Date`.
    Upstream {
        response: &'a Response<'a>,
        framing: Framing,
        date: Option<&'a str>,
    },
    Local(HeaderMap),
}

/// Both directions of one request's stream. Dropping it before the response has ended resets it.
///
/// The `send_` methods only queue. The queue moves whenever [`poll_room`](Self::poll_room),
/// [`poll_flush`](Self::poll_flush) or [`poll_reset`](Self::poll_reset) is called, and after the exchange.
pub(crate) trait RequestStream {
    /// The next part of the request body; `None` after the last.
    fn poll_data(&mut self, context: &mut Context<'_>) -> Poll<Result<Option<Bytes>, StreamError>>;

    /// Call it after [`poll_data`](Self::poll_data) has returned `None`.
    fn poll_trailers(&mut self, context: &mut Context<'_>) -> Poll<Result<Option<HeaderMap>, StreamError>>;

    /// Whether the whole request was read, and no trailers follow.
    fn is_end(&self) -> bool;

    /// Bytes of the request body that are known to have arrived, and were not read yet.
    fn arrived(&mut self) -> usize;

    /// The memory that the unread request body may take.
    fn unread_bytes(&mut self) -> usize {
        self.arrived()
    }

    /// Reports how many bytes of the request body were read so far, so that a large upload can get a larger window.
    fn note_upload(&mut self, bytes: u64);

    /// Called whenever the exchange waits for something other than the request body.
    fn gather(&mut self, context: &mut Context<'_>);

    fn send_interim(&mut self, head: Head<'_>);

    fn send_head(&mut self, head: Head<'_>, is_end: bool) -> Result<(), StreamError>;

    /// How many bytes of the response body may be sent now, if `wanted` are available.
    fn poll_room(&mut self, context: &mut Context<'_>, wanted: usize) -> Poll<Result<usize, StreamError>>;

    /// Ready while the queue is below its share of the connection's allowance. It does not ask for flow-control credit.
    fn poll_wants_more(&mut self, context: &mut Context<'_>) -> Poll<Result<(), StreamError>>;

    /// How much of the response body to read from the upstream at once.
    fn read_bytes_max(&self) -> usize {
        STREAM_BUFFER_BYTES
    }

    /// The memory that the response holds on its way to the client.
    fn queued_bytes(&self) -> usize;

    fn writer(&self) -> &Writer;

    /// About how many bytes have left ahead of the next piece of this response. Its own queued bytes are among them.
    fn bytes_ahead(&self) -> u64 {
        self.writer().progress()
    }

    /// Leaves room that was asked for, and is not needed, to the other streams.
    fn release_room(&mut self);

    fn send_data(&mut self, data: Bytes, is_end: bool) -> Result<(), StreamError>;

    /// Ends the response.
    fn send_trailers(&mut self, trailers: HeaderMap) -> Result<(), StreamError>;

    /// Ready once the connection has taken all that is queued.
    fn poll_flush(&mut self, context: &mut Context<'_>) -> Poll<Result<(), StreamError>>;

    /// Ready once the client no longer wants the response.
    fn poll_reset(&mut self, context: &mut Context<'_>) -> Poll<()>;

    /// Aborts the response, after giving the connection a chance to send what is queued. `reason` is the upstream's.
    async fn reset(&mut self, reason: Option<h2::Reason>);
}
