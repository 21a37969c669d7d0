//! Sizes the kernel's queue of a client's connection by the client's rate.

use std::time::Duration;

use tokio::time::Instant;

/// What is written at once: from one full HTTP/2 frame to sixteen.
pub(crate) const WRITE_BYTES_MIN: usize = 16 * 1024;
pub(crate) const WRITE_BYTES_MAX: usize = 256 * 1024;

/// Longer than most round trips, so that the burst of one congestion window does not look like a fast link.
const INTERVAL: Duration = Duration::from_millis(200);

/// By HTTP/2, the kernel may hold what the client takes in this time. An urgent response cannot overtake that queue.
pub(super) const HTTP2_QUEUE_TIME: Duration = Duration::from_millis(25);

/// The same by HTTP/1, where a longer queue delays nothing and saves CPU time.
pub(super) const HTTP1_QUEUE_TIME: Duration = INTERVAL;

pub(super) struct SendRate {
    pub(super) queue_time: Duration,
    /// The start of the current interval, and the bytes that were sent before it.
    since: Instant,
    sent_before: u64,
    /// Bytes per `queue_time` in the last interval.
    last_bytes: usize,
}

impl SendRate {
    pub(super) fn new(queue_time: Duration, now: Instant, sent: u64) -> SendRate {
        SendRate { queue_time, since: now, sent_before: sent, last_bytes: 0 }
    }

    /// How much the kernel may hold unsent, now that the connection has sent `sent` bytes in all. It is a power of two,
    /// so that the socket option seldom changes.
    pub(super) fn unsent_bytes(&mut self, now: Instant, sent: u64) -> usize {
        let elapsed = now - self.since;
        let share = self.queue_time.div_duration_f64(elapsed.max(INTERVAL));
        let bytes = ((sent - self.sent_before) as f64 * share) as usize;
        if elapsed >= INTERVAL {
            *self = SendRate { since: now, sent_before: sent, last_bytes: bytes, ..*self };
        }

        1 << bytes.max(self.last_bytes).max(WRITE_BYTES_MIN).ilog2()
    }
}

/// How much to write at once to a socket that may hold `unsent_bytes`.
pub(super) fn write_bytes(unsent_bytes: usize) -> usize {
    unsent_bytes.clamp(WRITE_BYTES_MIN, WRITE_BYTES_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_queue_follows_the_rate_up_and_down() {
        let mut now = Instant::now();
        let mut sent = 0;
        let mut rate = SendRate::new(HTTP2_QUEUE_TIME, now, sent);

        for (megabits, expected_kib) in [(2, 16), (100, 256), (1_000, 2_048), (10, 16)] {
            let mut unsent = 0;
            for _ in 0..500 {
                now += Duration::from_millis(1);
                sent += megabits * 125;
                unsent = rate.unsent_bytes(now, sent);
            }
            assert_eq!(unsent / 1024, expected_kib, "{megabits} Mbit/s");
        }
    }
}
