//! Sums of samples, and their latency percentiles.

use serde::{Deserialize, Serialize};

use crate::metrics::BOUNDS;
use crate::metrics::sampler::{BUCKETS, CLIENT_ERRORS, COLUMNS, ERRORS, RECEIVED, SENT};
use crate::model;

/// The columns of a sample, summed over time, routes or nodes.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Totals(pub(super) [u64; COLUMNS]);

impl Totals {
    pub(super) fn add(&mut self, counts: &[u64; COLUMNS]) {
        for (sum, count) in self.0.iter_mut().zip(counts) {
            *sum = sum.saturating_add(*count);
        }
    }

    pub(super) fn subtract(&mut self, counts: &[u64; COLUMNS]) {
        for (sum, count) in self.0.iter_mut().zip(counts) {
            *sum = sum.saturating_sub(*count);
        }
    }

    pub(super) fn sum(all: &[Self]) -> Self {
        let mut sum = Self::default();
        all.iter().for_each(|totals| sum.add(&totals.0));
        sum
    }

    pub(super) fn requests(&self) -> u64 {
        self.0[..BUCKETS].iter().copied().fold(0, u64::saturating_add)
    }

    /// Interpolates within a bucket, as Prometheus's `histogram_quantile` does. Above the last bound it is that bound.
    fn quantile_ms(&self, quantile: f64) -> Option<f64> {
        let rank = quantile * Some(self.requests()).filter(|requests| *requests > 0)? as f64;
        let (mut below, mut lower) = (0.0, 0.0);
        for (count, upper) in self.0.iter().map(|count| *count as f64).zip(BOUNDS) {
            if below + count >= rank {
                lower += (upper - lower) * (rank - below) / count;
                break;
            }
            (below, lower) = (below + count, upper);
        }
        Some((lower * 1e5).round() / 100.0)
    }

    pub(super) fn summary(&self) -> model::traffic::Totals {
        let [p50_ms, p90_ms, p99_ms] = [0.5, 0.9, 0.99].map(|quantile| self.quantile_ms(quantile));
        let (requests, client_errors, errors) = (self.requests(), self.0[CLIENT_ERRORS], self.0[ERRORS]);
        let (received_bytes, sent_bytes) = (self.0[RECEIVED], self.0[SENT]);
        model::traffic::Totals { requests, client_errors, errors, received_bytes, sent_bytes, p50_ms, p90_ms, p99_ms }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn percentiles_are_interpolated_within_their_bucket() {
        let mut totals = Totals::default();
        assert_eq!(totals.quantile_ms(0.5), None);
        // 80 up to 1 ms, 15 from 50 to 100 ms, 5 over 30 s.
        (totals.0[0], totals.0[6], totals.0[BUCKETS - 1], totals.0[ERRORS]) = (80, 15, 5, 5);
        let expected = json!({
            "requests": 100, "client_errors": 0, "errors": 5, "p50_ms": 0.63, "p90_ms": 83.33, "p99_ms": 30_000.0,
            "received_bytes": 0, "sent_bytes": 0,
        });
        assert_eq!(json!(totals.summary()), expected);
    }
}
