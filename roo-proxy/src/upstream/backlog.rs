//! Tells a new connection that waits in an instance's backlog from one whose response is only slow.

use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use super::instance::millis;

/// The shortest wait before idle connections are closed, and the time between two closes.
pub(crate) const INTERVAL: Duration = Duration::from_millis(100);

const DELAY_MAX: Duration = Duration::from_secs(2);

/// All values are milliseconds. Points in time are ages of the instance.
#[derive(Default)]
pub(crate) struct Backlog {
    /// Twice the time of the slowest response on a reused connection, which includes no time in the backlog.
    delay: AtomicU64,
    /// When the newest connection that the server has served was opened.
    served: AtomicU64,
    next_close: AtomicU64,
}

impl Backlog {
    /// How long a new connection may be silent before it counts as blocked.
    pub(crate) fn delay(&self) -> Duration {
        Duration::from_millis(self.delay.load(Relaxed)).max(INTERVAL)
    }

    #[inline(always)]
    pub(crate) fn record_reused(&self, took: Duration) {
        if took > INTERVAL / 2 {
            self.delay.fetch_max(millis((2 * took).min(DELAY_MAX)), Relaxed);
        }
    }

    /// Halves the delay, so that one slow response does not hold up all later requests to a blocked server.
    pub(crate) fn record_late(&self) {
        self.delay.store(self.delay.load(Relaxed) / 2, Relaxed);
    }

    pub(crate) fn record_served(&self, opened: Duration) {
        self.served.fetch_max(millis(opened), Relaxed);
    }

    /// A backlog is first in, first out, so this proves that the server has accepted the connection. The margin is for
    /// a proxy in between, which may reorder connections that arrive together.
    pub(crate) fn has_served_after(&self, opened: Duration) -> bool {
        self.served.load(Relaxed) > millis(opened + INTERVAL)
    }

    /// Whether it is the caller's turn to have idle connections closed.
    pub(crate) fn claim_close(&self, now: Duration) -> bool {
        let claim = |due| (due <= millis(now)).then(|| millis(now + INTERVAL));
        self.next_close.fetch_update(Relaxed, Relaxed, claim).is_ok()
    }
}
