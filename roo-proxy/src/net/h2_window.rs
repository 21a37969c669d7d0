//! Tells when the receive window of an HTTP/2 stream limits its transfer.
//!
//! A sender can send one window per round trip. If the reader takes half a window within two round trips, it keeps up,
//! and the window is about to be the limit. A slow reader and a near sender never get there.

use std::cell::Cell;
use std::time::Duration;

use tokio::time::Instant;

/// About what Linux grants a TCP connection.
pub(crate) const WINDOW_BYTES_MAX: u32 = 4 << 20;

/// A smaller body does not read the clock.
const UNTIMED_BYTES: usize = 16 << 10;

/// How fast a reader takes a body.
#[derive(Debug, Default)]
pub(crate) struct ReadRate {
    since: Cell<Option<Instant>>,
    bytes: Cell<usize>,
    /// The bytes of all earlier periods.
    earlier_bytes: Cell<u64>,
}

impl ReadRate {
    pub(crate) fn total_bytes(&self) -> u64 {
        self.earlier_bytes.get() + self.bytes.get() as u64
    }

    /// Counts bytes that the reader has taken. Returns whether `window` should double.
    pub(crate) fn record(&self, bytes: usize, window: u32, round_trip: Duration) -> bool {
        let period_bytes = if self.since.get().is_some() { window as usize / 2 } else { UNTIMED_BYTES };
        self.bytes.update(|total| total + bytes);
        if self.bytes.get() < period_bytes {
            return false;
        }

        let now = Instant::now();
        self.earlier_bytes.update(|earlier| earlier + self.bytes.take() as u64);
        let is_fast = self.since.replace(Some(now)).is_some_and(|since| now - since < 2 * round_trip);
        is_fast && window < WINDOW_BYTES_MAX
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const INITIAL: u32 = 128 << 10;

    async fn final_window(bytes_per_millisecond: usize, round_trip_milliseconds: u64) -> u32 {
        let rate = ReadRate::default();
        let mut window = INITIAL;

        for _ in 0..2_000 {
            tokio::time::advance(Duration::from_millis(1)).await;
            if rate.record(bytes_per_millisecond, window, Duration::from_millis(round_trip_milliseconds)) {
                window *= 2;
            }
        }

        window
    }

    #[tokio::test(start_paused = true)]
    async fn the_window_follows_the_product_of_rate_and_round_trip() {
        assert_eq!(final_window(100, 150).await, INITIAL, "a slow reader");
        assert_eq!(final_window(12_000, 1).await, INITIAL, "a near sender");
        assert_eq!(final_window(12_000, 30).await, 2 << 20);
        assert_eq!(final_window(120_000, 150).await, WINDOW_BYTES_MAX);
    }
}
