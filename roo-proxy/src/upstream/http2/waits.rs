//! The bodies that wait for room on one connection.

use std::cell::Cell;
use std::time::Duration;

use tokio::time::Instant;

/// A connection on which bodies have waited for room this long gets nothing new: one that the upstream does not read may
/// have taken the room of all.
const CLOGGED_AFTER: Duration = Duration::from_millis(100);

/// What becomes of a body's wait for room.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Wait {
    Begins,
    Served,
    GivenUp,
}

/// How many wait, and since when none has got any.
#[derive(Default)]
pub(super) struct Waits {
    count: Cell<usize>,
    since: Cell<Option<Instant>>,
}

impl Waits {
    /// Each wait that begins ends once.
    pub(super) fn note(&self, wait: Wait) {
        let Waits { count, since } = self;
        count.set(if wait == Wait::Begins { count.get() + 1 } else { count.get() - 1 });
        let before = since.get().filter(|_| wait != Wait::Served);
        since.set((count.get() > 0).then(|| before.unwrap_or_else(Instant::now)));
    }

    pub(super) fn are_clogged(&self) -> bool {
        self.since.get().is_some_and(|since| since.elapsed() >= CLOGGED_AFTER)
    }
}
