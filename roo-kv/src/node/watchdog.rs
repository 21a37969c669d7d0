//! Notices from another thread that the store has stopped making progress, as on a frozen file system.
//!
//! The store's thread writes `wal.end` and `activity` itself. If such a write blocks, the thread can neither publish a status
//! nor drive its connections. If only the log's thread blocks, the node falls behind at the next election.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use crate::types::wait::Wait;

/// The store reports progress at least once a second.
const OVERDUE_AFTER: Duration = Duration::from_secs(5);

/// How long the store must stay overdue to count as stalled. A slow disk recovers within this time.
const STALLED_AFTER: Duration = Duration::from_secs(10);

pub(crate) struct Watchdog(Mutex<State>);

struct State {
    last_progress: Instant,
    /// When [`Watchdog::is_stalled`] first found the store overdue.
    noticed: Option<Instant>,
}

impl Watchdog {
    pub(crate) fn new() -> Self {
        Self(Mutex::new(State { last_progress: Instant::now(), noticed: None }))
    }

    pub(crate) fn record_progress(&self) {
        *self.0.lock() = State { last_progress: Instant::now(), noticed: None };
    }

    /// Whether the published status is too old to be true.
    pub(crate) fn is_overdue(&self) -> bool {
        self.0.lock().last_progress.elapsed() >= OVERDUE_AFTER
    }

    /// Whether the store has stayed overdue while the caller ran. After a pause of the whole machine, the store is overdue
    /// at once, so the time counts from the first call that finds it so.
    pub(crate) fn is_stalled(&self) -> bool {
        let mut state = self.0.lock();
        state.last_progress.elapsed() >= OVERDUE_AFTER
            && state.noticed.get_or_insert_with(Instant::now).elapsed() >= STALLED_AFTER
    }
}

/// What an overdue store waits for.
pub(crate) fn wait() -> Wait {
    Wait::new(
        "its disk: the store has made no progress for several seconds",
        "check whether the file system of the data directory is frozen, or its device hangs or is overloaded",
    )
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_pause_of_the_whole_machine_is_no_stall() {
        let watchdog = Watchdog::new();
        advance(Duration::from_hours(1)).await;
        assert!(watchdog.is_overdue() && !watchdog.is_stalled());

        watchdog.record_progress();
        advance(Duration::from_hours(1)).await;
        assert!(!watchdog.is_stalled());

        advance(STALLED_AFTER).await;
        assert!(watchdog.is_stalled());
        watchdog.record_progress();
        assert!(!watchdog.is_overdue() && !watchdog.is_stalled());
    }
}
