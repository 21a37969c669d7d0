//! Tells a new connection that waits in an instance's backlog from one whose response is only slow.
//!
//! Closing starts after twice the instance's slowest recent response, within the limits below. Each worker then closes
//! one idle connection per interval, until the response arrives or the instance has served a newer connection.

use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize};
use std::sync::{Arc, Weak};
use std::time::Duration;

use super::instance::millis;

/// The shortest wait before idle connections are closed, and the time between two closes.
pub(crate) const INTERVAL: Duration = Duration::from_millis(100);

/// The longest wait for an instance that may serve only one connection at a time.
const SERIAL_DELAY_MAX: Duration = Duration::from_secs(2);

/// For any other instance, which may still have only a few threads. It is half of the default response timeout.
const DELAY_MAX: Duration = Duration::from_secs(30);

/// How often an instance gets the chance to show that it serves more connections at once.
const PAUSE_INTERVAL: Duration = Duration::from_secs(30);

/// All times are milliseconds. Points in time are ages of the instance.
#[derive(Default)]
pub(crate) struct Backlog {
    /// About twice the time of the slowest recent response, without its time in the backlog.
    delay: AtomicU64,
    /// When the newest connection that the server has served was opened.
    served: AtomicU64,
    next_close: AtomicU64,
    next_pause: AtomicU64,
    /// Whether idle connections are being closed. Each connection that counts as blocked holds a clone.
    blocked: Arc<AtomicBool>,
    /// Each open connection that has had a response holds a clone.
    accepted: Arc<()>,
    /// The most such connections that were open together.
    accepted_max: AtomicUsize,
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
pub(crate) struct CloseRequest(Weak<AtomicBool>);

impl CloseRequest {
    pub(crate) fn is_needed(&self) -> bool {
        self.0.strong_count() > 1 && self.0.upgrade().is_some_and(|is_closing| is_closing.load(Relaxed))
    }
}

impl Backlog {
    pub(crate) fn open(&self, now: Duration) -> Opened {
        Opened { at: now, delay: self.delay.load(Relaxed), served: self.served.load(Relaxed) }
    }

    fn delay_max(&self) -> Duration {
        if self.accepted_max.load(Relaxed) > 1 { DELAY_MAX } else { SERIAL_DELAY_MAX }
    }

    /// Counts a connection that has had its first response, until the result is dropped.
    ///
    /// While each connection is closed after its response, a slow server looks like a single-threaded one. So closing
    /// pauses from time to time, and for as long as the server accepts ever more connections.
    pub(crate) fn record_accepted(&self, now: Duration) -> Arc<()> {
        let accepted = self.accepted.clone();
        let count = Arc::strong_count(&accepted) - 1;
        let is_new_max = self.accepted_max.fetch_max(count, Relaxed) < count;

        let now = millis(now);
        if is_new_max || self.next_pause.load(Relaxed) <= now {
            let pause = self.delay.load(Relaxed).min(millis(SERIAL_DELAY_MAX));
            self.next_close.store(now + pause, Relaxed);
            self.next_pause.store(now + millis(PAUSE_INTERVAL), Relaxed);
            self.blocked.store(false, Relaxed);
        }

        accepted
    }

    #[inline(always)]
    pub(crate) fn record_reused(&self, took: Duration) {
        if took > INTERVAL / 2 {
            self.delay.fetch_max(millis((2 * took).min(self.delay_max())), Relaxed);
        }
    }

    /// The connection counts as blocked until the result is dropped. Halves the delay, so that one slow response does not
    /// hold up all later requests to a blocked server.
    pub(crate) fn record_late(&self, opened: &Opened) -> Arc<AtomicBool> {
        let _ = self.delay.compare_exchange(opened.delay, opened.delay / 2, Relaxed, Relaxed);
        self.blocked.clone()
    }

    /// The first connection in a backlog is accepted at the first close, so the time since then was the application's own.
    pub(crate) fn record_served(&self, opened: &Opened, now: Duration) {
        let was_first = self.served.fetch_max(millis(opened.at), Relaxed) == opened.served;
        if let Some(took) = now.checked_sub(opened.at + opened.delay()).filter(|_| was_first) {
            self.delay.fetch_max(millis((INTERVAL + 2 * took).min(self.delay_max())), Relaxed);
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
        self.next_close.try_update(Relaxed, Relaxed, claim).ok()?;

        self.blocked.store(true, Relaxed);
        Some(CloseRequest(Arc::downgrade(&self.blocked)))
    }
}
