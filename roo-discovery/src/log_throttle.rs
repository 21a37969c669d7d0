//! Limits how often a repeated event is logged.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

/// Allows one log line in each interval.
pub(crate) struct LogThrottle {
    interval: Duration,
    last_line: Mutex<Option<Instant>>,
}

impl LogThrottle {
    pub(crate) fn new(interval: Duration) -> Self {
        Self { interval, last_line: Mutex::new(None) }
    }

    /// Whether the caller may log a line now. If so, the line is counted.
    pub(crate) fn allows(&self) -> bool {
        let mut last_line = self.last_line.lock();
        let is_due = last_line.is_none_or(|at| at.elapsed() >= self.interval);
        if is_due {
            *last_line = Some(Instant::now());
        }
        is_due
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn the_interval_starts_at_the_last_allowed_line() {
        let throttle = LogThrottle::new(Duration::from_secs(30));

        for (seconds, is_allowed) in [(0, true), (29, false), (1, true), (100, true), (29, false)] {
            tokio::time::advance(Duration::from_secs(seconds)).await;
            assert_eq!(throttle.allows(), is_allowed, "after {seconds} s");
        }
    }
}
