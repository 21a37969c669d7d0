//! Runs the [buffer step](buffer) of a request, once for all routes that it takes.

use tokio::time::Instant;

use super::Responder;
use crate::forward::buffer::{self, BufferPlan};
use crate::forward::{Outgoing, Routed, SendError};
use crate::message::failure::Failure;
use crate::worker::client::Client;

/// How to buffer the request body, if at all. What was read for a former route must meet the rules of this one.
#[inline(never)]
pub(super) fn plan(
    downstream: &mut impl Responder,
    outgoing: &mut Outgoing<'_>,
    routed: &Routed<'_>,
) -> Result<Option<BufferPlan>, Failure> {
    let received = downstream.received();
    outgoing.buffered = downstream.buffered().as_ref().map(|body| body.framing);
    if received == 0 && outgoing.buffered.is_none() {
        return Ok(buffer::plan(outgoing, routed.entry, downstream.arrived()));
    }
    if let Some(rules) = downstream.body_rules() {
        rules.check_size(received)?;
        downstream.buffered().iter_mut().for_each(|body| body.filter_trailers(&rules));
    }
    Ok(None)
}

/// Sets `received` to the bytes that were read, also if it fails.
pub(super) async fn read(
    client: &Client,
    downstream: &mut impl Responder,
    received: &mut u64,
    plan: BufferPlan,
    outgoing: &mut Outgoing<'_>,
    routed: &Routed<'_>,
) -> Result<(), SendError> {
    // The step has its own timeout.
    let _waiting = client.activity.wait();
    let read = buffer::read(&client.worker, outgoing, routed.entry, plan, downstream).await;
    *received = downstream.received();
    let Some(body) = read? else { return Ok(()) };
    outgoing.buffered = Some(downstream.buffered().insert(body).framing);
    outgoing.began = Instant::now();
    if (routed.has_changed)() { Err(SendError::Rerouted) } else { Ok(()) }
}
