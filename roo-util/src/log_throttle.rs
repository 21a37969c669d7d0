//! Limits how often a repeated event is logged.

use std::sync::LazyLock;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

/// All times in this module count from this instant.
static START: LazyLock<Instant> = LazyLock::new(Instant::now);

/// Allows one log line in each interval, by default a minute. It takes no lock.
#[derive(Debug)]
pub struct LogThrottle {
    interval: Duration,
    burst: u32,
    /// The time in milliseconds at which the intervals of all allowed lines have passed.
    busy_until: AtomicU64,
}

impl LogThrottle {
    /// Allows the first line at once, and the next line `interval` later.
    #[must_use]
    pub const fn new(interval: Duration) -> Self {
        Self::with_burst(interval, 1)
    }

    /// Allows `burst` lines at once, and then one line in each `interval`.
    #[must_use]
    pub const fn with_burst(interval: Duration, burst: u32) -> Self {
        Self { interval, burst, busy_until: AtomicU64::new(0) }
    }

    /// Whether the caller may log a line now. If so, the line is counted.
    #[must_use]
    pub fn allows(&self) -> bool {
        self.allows_at(START.elapsed())
    }

    fn allows_at(&self, now: Duration) -> bool {
        let limit = now.saturating_add(self.interval.saturating_mul(self.burst));

        let counted = self.busy_until.try_update(Relaxed, Relaxed, |busy_until| {
            let end = Duration::from_millis(busy_until).max(now).saturating_add(self.interval);
            u64::try_from(end.as_millis()).ok().filter(|_| end <= limit)
        });
        counted.is_ok()
    }
}

impl Default for LogThrottle {
    fn default() -> Self {
        Self::new(Duration::from_mins(1))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn allowed(throttle: &LogThrottle, seconds: &[u64]) -> Vec<u64> {
        seconds.iter().copied().filter(|second| throttle.allows_at(Duration::from_secs(*second))).collect()
    }

    #[test]
    fn the_interval_starts_at_the_last_allowed_line() {
        assert_eq!(allowed(&LogThrottle::default(), &[0, 0, 59, 60, 119, 599, 600, 659]), [0, 60, 599, 659]);
    }

    #[test]
    fn a_long_silence_allows_only_one_burst() {
        let throttle = LogThrottle::with_burst(Duration::from_secs(1), 2);

        assert_eq!(allowed(&throttle, &[0, 0, 0, 1, 1, 90, 90, 90]), [0, 0, 1, 90, 90]);
    }
}
