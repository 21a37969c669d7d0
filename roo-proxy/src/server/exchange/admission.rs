//! Finds the large transfers of an exchange, and lets them [wait](admission) while the memory budget is full.
//!
//! Only the response to a `GET` waits. A client that got 503 for another method would repeat what the upstream has done.

use std::future::poll_fn;
use std::io;
use std::task::{Poll, ready};
use std::time::Duration;

use http::StatusCode;
use tokio::time::timeout;

use super::Responder;
use crate::codec::{Framing, Request};
use crate::forward::{FinalHead, PendingResponse, SendError, attended};
use crate::message::failure::{Failure, Refusal};
use crate::message::streaming;
use crate::net::budget::admission::{self, LARGE_BYTES};
use crate::net::budget::{Reservation, Stall};
use crate::net::buffer::BUFFER_BYTES;
use crate::net::deadline::Phase;
use crate::net::socket_buffers::size_of_buffer;
use crate::worker::client::{Client, boxed};

pub(crate) const NO_MEMORY: Failure = Failure::Unavailable(&Refusal {
    status: StatusCode::SERVICE_UNAVAILABLE,
    reason: "buffer-full",
    message: "there is no memory for this transfer right now",
});

/// About what a forwarded request takes beside its buffers: its task, its headers, and the state of its stream and sockets.
pub(super) const EXCHANGE_BYTES: usize = 16 * 1024;

/// A response without a length counts as large if so much of it arrives within this time.
const SAMPLE_BYTES: usize = 64 * 1024;
const SAMPLE_TIME: Duration = Duration::from_millis(250);

/// How a chunked body without trailers ends.
const LAST_CHUNK: &[u8] = b"\r\n0\r\n\r\n";

#[inline(always)]
pub(super) fn is_large(framing: Framing) -> bool {
    matches!(framing, Framing::Length(length) if length >= LARGE_BYTES as u64)
}

/// Whether the response to this request may have to wait.
#[inline(always)]
pub(super) fn delays_response(request: &Request<'_>) -> bool {
    admission::must_wait() && request.method == "GET"
}

/// Admits a large request body before any of it is read.
pub(super) async fn admit_upload(client: &Client, downstream: &mut impl Responder) -> Result<Reservation, SendError> {
    if !admission::must_wait() {
        return Ok(admission::reserve());
    }
    let unread = downstream.socket().map_or(0, size_of_buffer);
    wait(client, downstream, unread).await
}

/// Admits a large file or cached response.
pub(super) async fn admit_local(
    client: &Client,
    request: &Request<'_>,
    downstream: &mut impl Responder,
) -> Result<Reservation, SendError> {
    if delays_response(request) { wait(client, downstream, 0).await } else { Ok(admission::reserve()) }
}

/// Waits if an upstream's response is large. Call it only if [`delays_response`]. The relay then reserves the memory.
pub(super) async fn admit_response(
    client: &Client,
    downstream: &mut impl Responder,
    answered: &mut PendingResponse,
) -> Result<(), SendError> {
    // The caller reports an invalid head.
    let Ok(FinalHead { response, framing, .. }) = answered.read(false) else { return Ok(()) };
    let may_be_large = matches!(framing, Framing::Chunked | Framing::UntilClose)
        && response.status != 101
        && !streaming::is_stream(&response.fields);
    drop(response);
    let is_large =
        is_large(framing) || may_be_large && attended(downstream, is_sample_large(client, answered)).await??;
    if !is_large {
        return Ok(());
    }

    let upstream = &mut answered.connection;
    if let Some(request) = &mut upstream.in_flight {
        request.waits_for_client(true);
    }
    let held = EXCHANGE_BYTES + upstream.input.capacity() + upstream.unread_bytes();
    wait(client, downstream, held).await?;

    // The wait does not count towards the body timeout.
    upstream.activity.enter(Phase::Exchange);
    Ok(())
}

/// Reads the start of a body that has no length.
async fn is_sample_large(client: &Client, answered: &mut PendingResponse) -> Result<bool, Failure> {
    let upstream = &mut answered.connection;
    let mut stall = Stall::default();
    let sample = poll_fn(|context| {
        while upstream.input.len() < SAMPLE_BYTES {
            if upstream.input.ends_with(LAST_CHUNK) {
                return Poll::Ready(Ok(false));
            }

            let room = BUFFER_BYTES.min(SAMPLE_BYTES - upstream.input.len());
            let read = upstream.poll_read(&client.worker.buffers, context, room);
            if stall.poll_refused(context, BUFFER_BYTES + upstream.input.capacity()).is_ready() {
                return Poll::Ready(Err(NO_MEMORY));
            }

            match ready!(read) {
                Ok(1..) => {}
                // A socket reports a reset only once. Afterwards the body would seem complete.
                Err(error) if error.kind() != io::ErrorKind::UnexpectedEof => return Poll::Ready(Err(Failure::Reset)),
                Ok(0) | Err(_) => return Poll::Ready(Ok(false)),
            }
        }
        Poll::Ready(Ok(true))
    });
    timeout(SAMPLE_TIME, sample).await.unwrap_or(Ok(false))
}

/// `bytes` is what the transfer holds in buffers meanwhile.
async fn wait(client: &Client, downstream: &mut impl Responder, bytes: usize) -> Result<Reservation, SendError> {
    let _waiting = client.activity.wait();
    let admitted = boxed(|| attended(downstream, admission::wait(BUFFER_BYTES + bytes))).await?;
    Ok(admitted.ok_or(NO_MEMORY)?)
}
