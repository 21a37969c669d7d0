//! Tells a new connection that waits in an instance's backlog from one whose response is only slow.

use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Weak};
use std::time::Duration;

use super::instance::millis;

/// The shortest wait before idle connections are closed, and the time between two closes.
pub(crate) const INTERVAL: Duration = Duration::from_millis(100);

const DELAY_MAX: Duration = Duration::from_secs(2);

/// All values are milliseconds. Points in time are ages of the instance.
#[derive(Default)]
pub(crate) struct Backlog {
    /// About twice the time of the slowest recent response, without its time in the backlog.
    delay: AtomicU64,
    /// When the newest connection that the server has served was opened.
    served: AtomicU64,
    next_close: AtomicU64,
    /// Each connection that counts as blocked holds a clone.
    blocked: Arc<()>,
}

/// A new connection, with the values of its [`Backlog`] at the time when it was opened.
pub(crate) struct Opened {
    at: Duration,
    delay: u64,
    served: u64,
}

impl Opened {
    /// How long it may be silent before it counts as blocked.
    pub(crate) fn delay(&self) -> Duration {
        Duration::from_millis(self.delay).max(INTERVAL)
    }
}

/// Asks a worker to close an idle connection. It expires when no connection to the instance is blocked any more.
#[derive(Clone)]
pub(crate) struct CloseRequest(Weak<()>);

impl CloseRequest {
    pub(crate) fn is_needed(&self) -> bool {
        self.0.strong_count() > 1
    }
}

impl Backlog {
    pub(crate) fn open(&self, now: Duration) -> Opened {
        Opened { at: now, delay: self.delay.load(Relaxed), served: self.served.load(Relaxed) }
    }

    #[inline(always)]
    pub(crate) fn record_reused(&self, took: Duration) {
        if took > INTERVAL / 2 {
            self.delay.fetch_max(millis((2 * took).min(DELAY_MAX)), Relaxed);
        }
    }

    /// The connection counts as blocked until the result is dropped. Halves the delay, so that one slow response does not
    /// hold up all later requests to a blocked server.
    pub(crate) fn record_late(&self, opened: &Opened) -> Arc<()> {
        let _ = self.delay.compare_exchange(opened.delay, opened.delay / 2, Relaxed, Relaxed);
        self.blocked.clone()
    }

    /// The first connection in a backlog is accepted at the first close, so the time since then was the application's own.
    pub(crate) fn record_served(&self, opened: &Opened, now: Duration) {
        let was_first = self.served.fetch_max(millis(opened.at), Relaxed) == opened.served;
        if let Some(took) = now.checked_sub(opened.at + opened.delay()).filter(|_| was_first) {
            self.delay.fetch_max(millis((INTERVAL + 2 * took).min(DELAY_MAX)), Relaxed);
        }
    }

    /// A backlog is first in, first out, so this proves that the server has accepted the connection. The margin is for
    /// a proxy in between, which may reorder connections that arrive together.
    pub(crate) fn has_served_after(&self, opened: &Opened) -> bool {
        self.served.load(Relaxed) > millis(opened.at + INTERVAL)
    }

    /// `Some` if it is the caller's turn to have idle connections closed.
    pub(crate) fn claim_close(&self, now: Duration) -> Option<CloseRequest> {
        let claim = |due| (due <= millis(now)).then(|| millis(now + INTERVAL));
        self.next_close.fetch_update(Relaxed, Relaxed, claim).ok().map(|_| CloseRequest(Arc::downgrade(&self.blocked)))
    }
}
