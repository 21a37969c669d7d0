//! Rate limiting by the generic cell rate algorithm (GCRA).
//!
//! The state of a key is one time: when its next request would be due if requests came evenly. A request moves that time on
//! by one interval, and is refused if the time would then be further ahead than a burst allows.

pub(crate) mod cluster;
mod table;

use std::num::NonZeroU32;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::SeqCst;
use std::time::{Duration, Instant};

use roo_route::policy::{LimitBy, LimitScope, RateLimit};
use serde::{Deserialize, Serialize};

use table::Table;

/// Keeps sums of times far from an overflow: 146 years.
const NANOS_MAX: u64 = u64::MAX / 4;

/// A rate limit in nanoseconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub(crate) struct Rate {
    /// How far a key's time may be ahead of the clock: the intervals of one burst.
    tolerance: u64,
    /// What one request costs.
    interval: u64,
}

impl Rate {
    pub(crate) fn of(limit: &RateLimit) -> Rate {
        let interval = nanos(limit.period).div_ceil(u64::from(limit.requests.max(1))).max(1);
        let tolerance = interval.saturating_mul(u64::from(limit.burst)).min(NANOS_MAX);
        match limit.scope {
            LimitScope::Node => Rate { tolerance, interval },
            // The requests of other nodes arrive in batches, which must not count as bursts.
            LimitScope::Cluster => Rate { tolerance: tolerance.max(2 * nanos(cluster::REPORT_INTERVAL)), interval },
        }
    }

    /// `count` failures per `period`, of which `burst` may come at once. It may be 0.
    pub(crate) fn of_failures(count: u32, period: Duration, burst: u32) -> Rate {
        let interval = nanos(period).div_ceil(u64::from(count.max(1))).max(1);
        let tolerance = interval * u64::from(burst);
        Rate { tolerance, interval }
    }
}

/// One limit of one route, shared by all workers.
pub(crate) struct Limiter {
    rate: Rate,
    /// Times count from here.
    epoch: Instant,
    table: Table,
    /// Admitted requests are counted for the other nodes.
    is_reported: bool,
    has_unreported: AtomicBool,
}

impl Limiter {
    pub(crate) fn new(rate: Rate, scope: LimitScope) -> Limiter {
        Limiter {
            rate,
            epoch: Instant::now(),
            table: Table::default(),
            is_reported: scope == LimitScope::Cluster,
            has_unreported: AtomicBool::new(false),
        }
    }

    pub(crate) fn per_day(requests: NonZeroU32) -> Limiter {
        let (requests, period, scope) = (requests.get(), Duration::from_hours(24), LimitScope::Node);
        Limiter::new(Rate::of(&RateLimit { requests, period, burst: requests, by: LimitBy::Client, scope }), scope)
    }

    /// Counts a request of `key`, unless it exceeds the limit.
    ///
    /// # Errors
    ///
    /// How long it is until a request would be admitted.
    #[inline]
    pub(crate) fn admit(&self, key: u64) -> Result<(), Duration> {
        self.admit_at(key, self.now())
    }

    /// As [`Limiter::admit`], without counting: how long it is until a request would be admitted.
    pub(crate) fn wait(&self, key: u64) -> Option<Duration> {
        let (now, Rate { interval, tolerance }) = (self.now(), self.rate);
        let next = self.table.slot(key, now).time.load(SeqCst).max(now) + interval;
        (next > now + tolerance).then(|| Duration::from_nanos(next - now - tolerance))
    }

    #[inline]
    fn admit_at(&self, key: u64, now: u64) -> Result<(), Duration> {
        let Rate { interval, tolerance } = self.rate;
        let slot = self.table.slot(key, now);
        let latest = now + tolerance;
        let advance = |time: u64| Some(time.max(now) + interval).filter(|next| *next <= latest);
        if let Err(time) = slot.time.try_update(SeqCst, SeqCst, advance) {
            return Err(Duration::from_nanos(time.max(now) + interval - latest));
        }
        if self.is_reported {
            slot.unreported.fetch_add(1, SeqCst);
            if !self.has_unreported.load(SeqCst) {
                self.has_unreported.store(true, SeqCst);
            }
        }
        Ok(())
    }

    /// Counts requests that another node has admitted. Any excess over the limit delays the key's next requests.
    fn charge_at(&self, key: u64, requests: u32, now: u64) {
        let cost = self.rate.interval.saturating_mul(u64::from(requests));
        let advance = |time: u64| Some(time.max(now).saturating_add(cost).min(NANOS_MAX));
        let _ = self.table.slot(key, now).time.try_update(SeqCst, SeqCst, advance);
    }

    /// Forgets the requests of `key`.
    fn reset(&self, key: u64) {
        let slot = self.table.slot(key, self.now());
        slot.time.store(0, SeqCst);
        slot.unreported.store(0, SeqCst);
    }

    /// The requests admitted since the last call, by key.
    fn take_unreported(&self) -> Vec<(u64, u32)> {
        if !self.has_unreported.swap(false, SeqCst) {
            return Vec::new();
        }
        let used = self.table.slots().filter(|slot| slot.unreported.load(SeqCst) > 0);
        used.map(|slot| (slot.key.load(SeqCst), slot.unreported.swap(0, SeqCst))).collect()
    }

    /// Whether a new limiter would behave the same.
    fn is_idle(&self) -> bool {
        let now = self.now();
        self.table.slots().all(|slot| slot.is_idle(now))
    }

    #[inline]
    fn now(&self) -> u64 {
        nanos(self.epoch.elapsed())
    }
}

#[inline]
fn nanos(duration: Duration) -> u64 {
    duration.as_secs() * 1_000_000_000 + u64::from(duration.subsec_nanos())
}

#[cfg(test)]
#[path = "rate_test.rs"]
mod tests;
