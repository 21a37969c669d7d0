//! Copies bytes in both directions.

use std::future::poll_fn;
use std::pin::pin;
use std::rc::Rc;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use futures_util::FutureExt;
use socket2::SockRef;
use tokio::io::Interest;
use tokio::time::Instant;

use super::probing::Probing;
use super::record::Record;
use crate::net::deadline::Activity;
use crate::net::relay::{IdleTimer, Outcome, Peer, Relay};
use crate::net::stream::HasSocket;
use crate::telemetry::access_log::End;
use crate::upstream::connection::UpstreamStream;
use crate::worker::Worker;
use crate::worker::shared::Shared;

/// Copies until both directions have ended, a peer has failed, or nothing has moved for `idle`. The end of one direction
/// is passed on as a half-close.
pub(super) async fn bidirectional(
    client: &mut impl Peer,
    upstream: &mut UpstreamStream,
    record: &Record,
    idle: Duration,
    mut probing: Probing<'_>,
) -> End {
    let mut relay = Relay::new(client, upstream);
    let mut drain = Drain::new(&record.worker);
    let mut moved_at = Instant::now();
    let mut timer = pin!(tokio::time::sleep_until(moved_at + idle));
    let mut is_corked = false;

    let outcome = poll_fn(|context| {
        is_corked = is_corked || cork_before_fin(&*relay.upstream, &*relay.client);
        let turn = copy_once(context, &mut relay, record);
        if turn.outcome.is_ready() {
            return turn.outcome;
        }

        if turn.has_written || turn.has_read {
            moved_at = Instant::now();
            drain.client_spoke_last = turn.has_written;
        }
        if let Some(socket) = relay.upstream.socket() {
            probing.poll(context, socket, turn.has_written, turn.has_read);
        }
        if probing.is_lasting() {
            relay.arm_reset();
        }

        while timer.as_mut().poll(context).is_ready() {
            if moved_at + idle <= timer.deadline() {
                return Poll::Ready(Outcome::Aborted);
            }
            timer.as_mut().reset(moved_at + idle);
        }
        drain.poll_idle(context, &mut relay).map(|()| Outcome::Idle)
    })
    .await;

    relay.finish(outcome).await;
    match outcome {
        Outcome::Complete => End::Whole,
        Outcome::ClientFailed | Outcome::Idle => End::Left,
        Outcome::UpstreamFailed => End::Broken,
        Outcome::Aborted => End::Stuck,
    }
}

/// The result of one poll of the relay.
struct Turn {
    outcome: Poll<Outcome>,
    /// To the upstream.
    has_written: bool,
    has_read: bool,
}

fn copy_once(context: &mut Context<'_>, relay: &mut Relay<'_, impl Peer, UpstreamStream>, record: &Record) -> Turn {
    let up_before = relay.up.total();
    let down_before = relay.down.total();

    relay.up.skips_shutdown = relay.down.is_complete() && matches!(relay.upstream, UpstreamStream::Plain(_));
    let outcome = relay.poll(context, record.worker.buffers.room(u64::MAX), |_| {}, |_| {});

    let written = relay.up.total() - up_before;
    let read = relay.down.total() - down_before;
    if written > 0 {
        record.received(written as usize);
    }
    if read > 0 {
        record.sent(read as usize);
    }
    Turn { outcome, has_written: written > 0, has_read: read > 0 }
}

/// Ends an idle connection early in a stop, during which the node's ports are closed.
struct Drain<'a> {
    shared: &'a Shared,
    activity: Rc<Activity>,
    timer: IdleTimer,
    client_spoke_last: bool,
}

impl Drain<'_> {
    fn new(worker: &Worker) -> Drain<'_> {
        Drain {
            shared: &worker.shared,
            activity: worker.sweep.activity(),
            timer: IdleTimer::default(),
            client_spoke_last: false,
        }
    }

    fn poll_idle(&mut self, context: &mut Context<'_>, relay: &mut Relay<'_, impl Peer, UpstreamStream>) -> Poll<()> {
        ready!(self.activity.poll_drain(context));
        relay.arm_reset();

        // After an upgrade another process serves the ports, so nobody waits for this one.
        let is_upgrade = self.shared.http3.is_handed_over.load(Ordering::Relaxed);
        let awaits_response = self.client_spoke_last || relay.up.is_complete();
        if is_upgrade || awaits_response || relay.is_blocked() {
            return Poll::Pending;
        }
        self.timer.poll(context, relay.total(), || self.shared.drain_idle_timeout())
    }
}

/// Once the sender's FIN has arrived, all that is left can be copied without waiting for it. Corking the receiver's socket then
/// puts the last bytes and the FIN into one packet. Not after a reset, which could discard corked bytes.
fn cork_before_fin(from: &impl HasSocket, to: &impl HasSocket) -> bool {
    let (Some(from), Some(to)) = (from.tcp(), to.tcp()) else { return false };
    let ready = from.ready(Interest::READABLE | Interest::WRITABLE).now_or_never();
    matches!(ready, Some(Ok(ready)) if ready.is_read_closed() && !ready.is_write_closed())
        && SockRef::from(to).set_tcp_cork(true).is_ok()
}
