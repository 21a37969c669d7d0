//! The time during which a route's instances refuse connections, as they do in a restart.

use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use tokio::time::Instant;

use super::Upstreams;
use super::instance::millis;

/// Between connection attempts, for all waiting requests together.
const CONNECT_INTERVAL_MS: u64 = 200;

/// Times are milliseconds of [`Upstreams::clock`].
#[derive(Default)]
pub(super) struct Outage {
    /// When requests stop waiting; zero if there is no outage. Only a response resets it.
    deadline: AtomicU64,
    connect_at: AtomicU64,
    /// Whether these destinations responded before the route was edited.
    responded_before: bool,
}

impl Upstreams {
    #[inline(always)]
    pub(crate) fn end_outage(&self) {
        if self.outage.deadline.load(Relaxed) != 0 {
            self.outage.deadline.store(0, Relaxed);
        }
    }

    /// Whether a refusal would count as a restart. An address that has never responded is more likely wrong.
    pub(crate) fn may_restart(&self) -> bool {
        self.options.waits_for_restart && self.has_responded()
    }

    fn has_responded(&self) -> bool {
        self.outage.responded_before
            || self.group().iter().flat_map(|group| &group.members).any(|member| member.instance.is_contacted())
    }

    /// Keeps the wait for a restart across an edit of the route, since a deployment often does both.
    pub(crate) fn inherit(&mut self, previous: &Upstreams) {
        if self.list.iter().map(|one| &one.url).eq(previous.list.iter().map(|one| &one.url)) {
            self.outage.responded_before = previous.has_responded() && previous.outage.deadline.load(Relaxed) == 0;
            self.inherit_outage(previous, Instant::now());
        }
    }

    /// Records that a request was refused and has no instance left to try.
    pub(crate) fn begin_outage(&self, timeout: Duration, now: Instant) {
        if self.may_restart() {
            let deadline = self.clock(now).saturating_add(millis(timeout));
            // A later refusal does not extend the outage.
            let _ = self.outage.deadline.compare_exchange(0, deadline, Relaxed, Relaxed);
        }
    }

    /// Continues the outage of the previous version of the route, so that an edit does not fail the waiting requests.
    pub(crate) fn inherit_outage(&self, previous: &Upstreams, now: Instant) {
        let left = previous.outage.deadline.load(Relaxed).saturating_sub(previous.clock(now));
        if left > 0 && self.options.waits_for_restart {
            let _ = self.outage.deadline.compare_exchange(0, self.clock(now).saturating_add(left), Relaxed, Relaxed);
        }
    }

    /// Whether requests wait for the end of an outage.
    pub(crate) fn is_restarting(&self, now: Instant) -> bool {
        self.clock(now) < self.outage.deadline.load(Relaxed)
            && self.group().as_deref().is_some_and(|group| !group.members.is_empty())
    }

    /// Whether it is the caller's turn to try a connection during an outage.
    pub(crate) fn try_reconnect(&self, now: Instant) -> bool {
        let now = self.clock(now);
        let claim = |due| (due <= now).then_some(now + CONNECT_INTERVAL_MS);
        self.outage.connect_at.fetch_update(Relaxed, Relaxed, claim).is_ok()
    }
}
