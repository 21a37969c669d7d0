//! Makes new large transfers wait while the budget is full. Each worker admits its transfers in the order of their arrival.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::future::poll_fn;
use std::pin::pin;
use std::task::{Context, Poll, Waker, ready};

use tokio::time::sleep;

use super::{Reservation, Stall, count_lost_transfer, is_full, stall, stopped_after};

/// A body is large from this size on. It is also about what a slow transfer holds while memory is short.
pub(crate) const LARGE_BYTES: usize = 128 * 1024;

/// A transfer waits at most this many times as long as it takes another transfer to count as stopped: 30 s.
const WAIT_FACTOR: u32 = 3;

thread_local! {
    static QUEUE: RefCell<BTreeMap<u64, Waker>> = const { RefCell::new(BTreeMap::new()) };
    /// The length of the queue, which is cheaper to read than the queue itself.
    static WAITING: Cell<usize> = const { Cell::new(0) };
    static LAST_TICKET: Cell<u64> = const { Cell::new(0) };
}

/// Whether a new large transfer has to [`wait`].
#[inline]
pub(crate) fn must_wait() -> bool {
    is_full() || WAITING.get() > 0
}

/// Reserves memory for a large transfer that begins now.
pub(crate) fn reserve() -> Reservation {
    Reservation::new(LARGE_BYTES)
}

/// Waits until the budget has room for a large transfer, which holds `bytes` meanwhile. `None` if it is refused.
pub(crate) async fn wait(bytes: usize) -> Option<Reservation> {
    let ticket = Ticket::new();
    let mut stall = Stall::default();
    let mut timeout = pin!(sleep(WAIT_FACTOR * stopped_after()));
    stall::close_stopped();

    poll_fn(|context| {
        if ticket.is_first(context) && !is_full() {
            return Poll::Ready(Some(reserve()));
        }
        if stall.poll_refused(context, bytes).is_ready() {
            return Poll::Ready(None);
        }

        ready!(timeout.as_mut().poll(context));
        count_lost_transfer();
        Poll::Ready(None)
    })
    .await
}

/// Wakes the transfer that has waited longest.
#[inline]
pub(super) fn wake_first() {
    if WAITING.get() > 0 {
        // Fails only while the thread exits.
        let _ = QUEUE.try_with(|queue| queue.borrow().values().next().map(Waker::wake_by_ref));
    }
}

/// A place in the worker's queue, until it is dropped.
struct Ticket(u64);

impl Ticket {
    fn new() -> Ticket {
        LAST_TICKET.set(LAST_TICKET.get() + 1);
        WAITING.set(WAITING.get() + 1);
        Ticket(LAST_TICKET.get())
    }

    /// The task is woken when that may have changed.
    fn is_first(&self, context: &Context<'_>) -> bool {
        QUEUE.with_borrow_mut(|queue| {
            queue.insert(self.0, context.waker().clone());
            queue.keys().next() == Some(&self.0)
        })
    }
}

impl Drop for Ticket {
    fn drop(&mut self) {
        WAITING.set(WAITING.get() - 1);
        // Fails only while the thread exits.
        let _ = QUEUE.try_with(|queue| queue.borrow_mut().remove(&self.0));
        wake_first();
    }
}
