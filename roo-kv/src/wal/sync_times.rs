//! Detects a disk whose syncs are slow enough to disturb elections.

use std::time::Duration;

use parking_lot::Mutex;

/// An election takes a sync on the candidate and then one on a voter. Two of these fill the shortest election timeout.
const SLOW: Duration = Duration::from_millis(400);

/// The sync of a larger write says little about that of a vote.
const WRITE_BYTES_MAX: usize = 256 << 10;

const SAMPLES: usize = 5;

/// The durations of the log's last syncs.
#[derive(Default)]
pub(super) struct SyncTimes(Mutex<[Duration; SAMPLES]>);

impl SyncTimes {
    pub(super) fn record(&self, bytes: usize, duration: Duration) {
        if bytes <= WRITE_BYTES_MAX {
            let mut samples = self.0.lock();
            samples.rotate_right(1);
            samples[0] = duration;
        }
    }

    /// Their median, if it is slow.
    pub(super) fn slow_median(&self) -> Option<Duration> {
        let mut samples = *self.0.lock();
        samples.sort_unstable();
        Some(samples[SAMPLES / 2]).filter(|median| *median >= SLOW)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_disk_is_slow_while_most_small_syncs_are() {
        let times = SyncTimes::default();
        times.record(100, SLOW);
        times.record(100, SLOW);
        times.record(8 << 20, SLOW);
        assert_eq!(times.slow_median(), None);

        times.record(100, SLOW);
        assert_eq!(times.slow_median(), Some(SLOW));

        for _ in 0..3 {
            times.record(100, SLOW / 10);
        }
        assert_eq!(times.slow_median(), None);
    }
}
