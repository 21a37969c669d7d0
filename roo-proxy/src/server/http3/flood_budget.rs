//! Limits the streams and frames of a connection that lead to no response.

use std::cell::Cell;

use tokio::time::Instant;

use super::error::{EXCESSIVE_LOAD, Error};

/// The same figures as for HTTP/2.
const BURST_MIN: u64 = 1_000;
const REFILL_PER_SECOND: u64 = 100;

/// A delivered response pays for its stream, and for the priority updates and reserved frames that browsers add.
const REFUND_PER_RESPONSE: u64 = 4;

/// Bytes of a frame that is not part of a message which cost as much as one more frame.
const BYTES_PER_TOKEN: u64 = 1024;

/// A token bucket.
pub(super) struct FloodBudget {
    tokens: Cell<u64>,
    max: u64,
    refilled: Cell<Instant>,
}

impl FloodBudget {
    /// For a connection with so many concurrent requests.
    pub(super) fn new(streams: u32) -> FloodBudget {
        let max = BURST_MIN.max(u64::from(streams) * REFUND_PER_RESPONSE);
        FloodBudget { tokens: Cell::new(max), max, refilled: Cell::new(Instant::now()) }
    }

    /// Charges for a stream, or for a frame with a payload of so many bytes.
    pub(super) fn charge(&self, bytes: u64) -> Result<(), Error> {
        let cost = 1 + bytes / BYTES_PER_TOKEN;
        if self.tokens.get() < cost {
            let passed = u64::try_from(self.refilled.get().elapsed().as_millis()).unwrap_or(u64::MAX);
            self.refilled.set(Instant::now());
            self.add(passed.saturating_mul(REFILL_PER_SECOND) / 1_000);
        }
        let left = self.tokens.get().checked_sub(cost);
        self.tokens.set(left.ok_or(Error::Connection(EXCESSIVE_LOAD, "too many frames or cancelled streams"))?);
        Ok(())
    }

    pub(super) fn refund_response(&self) {
        self.add(REFUND_PER_RESPONSE);
    }

    fn add(&self, tokens: u64) {
        self.tokens.set(self.tokens.get().saturating_add(tokens).min(self.max));
    }
}
