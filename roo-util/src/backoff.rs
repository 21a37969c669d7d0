//! How long to wait after a failure.

use std::time::Duration;

/// An exponential backoff with a limit. The caller counts the failures.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Backoff {
    /// The delay after the first failure.
    pub first: Duration,
    /// Each further failure multiplies the delay by this.
    pub factor: u32,
    /// No delay is longer.
    pub longest: Duration,
}

impl Backoff {
    /// The delay after `failures` failures in a row. Zero counts as one.
    ///
    /// A random `jitter` in `0.0..1.0` keeps callers that failed together from retrying together. It adds up to a fifth of
    /// the delay, or subtracts that where the sum would exceed the limit.
    pub fn delay(&self, failures: u32, jitter: f64) -> Duration {
        let multiple = self.factor.saturating_pow(failures.saturating_sub(1));
        let delay = self.first.saturating_mul(multiple).min(self.longest);

        let offset = delay.mul_f64(jitter.clamp(0.0, 1.0) / 5.0);
        if delay.saturating_add(offset) <= self.longest { delay + offset } else { delay - offset }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const BACKOFF: Backoff = Backoff { first: Duration::from_secs(10), factor: 3, longest: Duration::from_secs(100) };

    #[test]
    fn the_delay_grows_to_the_limit() {
        let seconds = |jitter| [0, 1, 2, 3, 4, 5].map(|failures| BACKOFF.delay(failures, jitter).as_secs());

        assert_eq!(seconds(0.0), [10, 10, 30, 90, 100, 100]);
        assert_eq!(seconds(1.0), [12, 12, 36, 72, 80, 80]);
    }

    proptest! {
        #[test]
        fn the_delay_never_shrinks_and_stays_within_its_limits(failures in 0u32..u32::MAX, jitter in 0.0f64..1.0) {
            prop_assert!((BACKOFF.first..=BACKOFF.longest).contains(&BACKOFF.delay(failures, jitter)));
            prop_assert!(BACKOFF.delay(failures, 0.0) <= BACKOFF.delay(failures + 1, 0.0));
        }
    }
}
