//! Holds back the requests of a connection while memory is short, until their responses would soon have a turn.
//!
//! A browser requests 30 images at once, and a slow link takes them one after the other. Each response that waits for its
//! turn holds an upstream socket and buffers. A request that was not forwarded yet holds neither.
//!
//! A request that only waits for its application, such as an API call, holds no response bytes, and so holds back no other
//! request. The exception is a full budget, which has no room for the responses to all requests of a page.

use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use tokio::time::{Instant, Sleep, sleep};

use super::{RequestStream, Writer};
use crate::codec::Request;
use crate::forward::SendError;
use crate::net::budget::{self, Charge, Memory, Reservation};
use crate::server::exchange::NO_MEMORY;
use crate::worker::client::boxed;

/// A request is held while so many responses are ahead of it. With a full budget, one response is enough.
const AHEAD_MAX: usize = 3;

/// Reserved for each further request, so that a crowd fills the budget before its responses overflow it.
const RESPONSE_BYTES: usize = 64 * 1024;

/// About what a held request takes: its task, its headers, and the state of its stream.
const HELD_BYTES: usize = 4 * 1024;

/// A response that takes longer, such as that to a long poll, holds back no request even with a full budget.
const EXPECTED_WITHIN: Duration = Duration::from_millis(500);

/// Whether the request has to pass [`wait`]. A request with a body is not held, because its client sends the body anyway.
#[inline(always)]
pub(crate) fn applies(stream: &impl RequestStream, request: &Request<'_>) -> bool {
    let others = stream.writer().other_streams();
    others >= ahead_max() && request.framing.is_empty()
}

#[inline(always)]
fn ahead_max() -> usize {
    if budget::is_full() { 1 } else { AHEAD_MAX }
}

/// Ends when the request may be served.
///
/// # Errors
///
/// If the client has cancelled the request, or there is no memory even to hold it.
#[inline(always)]
pub(crate) async fn wait(stream: &mut impl RequestStream) -> Result<Reservation, SendError> {
    if Memory::current() == Memory::Short {
        boxed(|| until_turn_is_near(stream)).await?;
    }
    Ok(Reservation::new(RESPONSE_BYTES))
}

async fn until_turn_is_near(stream: &mut impl RequestStream) -> Result<(), SendError> {
    // Only the first held request of a connection polls its timer.
    let mut timer = pin!(sleep(EXPECTED_WITHIN));
    let mut is_first = false;
    let mut charge = None;

    let held = poll_fn(|context| {
        if stream.poll_reset(context).is_ready() {
            return Poll::Ready(Err(SendError::Gone));
        }

        if poll_near(context, stream.writer(), timer.as_mut(), &mut is_first).is_ready() {
            return Poll::Ready(Ok(()));
        }
        if charge.is_none() && budget::is_exceeded() {
            budget::count_lost_transfer();
            return Poll::Ready(Err(NO_MEMORY.into()));
        }
        charge.get_or_insert_with(|| Charge::new(HELD_BYTES));
        Poll::Pending
    })
    .await;

    stream.writer().release_hold();
    held
}

/// Ready once few responses are ahead. `timer` runs from the moment at which the request `is_first` among the held ones.
fn poll_near(context: &mut Context<'_>, writer: &Writer, mut timer: Pin<&mut Sleep>, is_first: &mut bool) -> Poll<()> {
    loop {
        let ahead = ready!(writer.poll_first_held(context));
        let count = if budget::is_full() { ahead.waiting + ahead.expected } else { ahead.waiting };
        if count < ahead_max() || Memory::current() == Memory::Roomy {
            return Poll::Ready(());
        }

        if std::mem::replace(is_first, true) {
            ready!(timer.as_mut().poll(context));
            writer.stop_expecting();
        }
        timer.as_mut().reset(Instant::now() + EXPECTED_WITHIN);
    }
}
