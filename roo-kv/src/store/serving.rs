//! When the state of a node may be served to clients.

use std::time::Duration;

use tokio::sync::watch;

use super::Store;
use crate::types::id::Revision;

impl Store {
    /// Whether a leader has confirmed its quorum to this node within `period`. The node asks twice a second, or
    /// once if it has no peers. No I/O.
    #[must_use]
    pub fn had_quorum_within(&self, period: Duration) -> bool {
        self.node.freshness.reached_leader_within(period)
    }

    /// How long ago this node was last known to have every committed write; `None` if never since its start. No I/O.
    #[must_use]
    pub fn staleness(&self) -> Option<Duration> {
        self.node.freshness.staleness()
    }

    /// Whether the [`staleness`](Self::staleness) is below four seconds, which is longer than an election. No I/O.
    #[must_use]
    pub fn is_current(&self) -> bool {
        self.node.freshness.is_current()
    }

    /// The median time of the log's recent syncs, if it is long enough to disturb elections. No I/O.
    #[must_use]
    pub fn slow_sync_time(&self) -> Option<Duration> {
        self.node.log.slow_sync_time()
    }

    /// The revision that a cache of the state must reach before it is served; `None` while the state must not be served.
    ///
    /// It is set each time the node has caught up with a leader, before the status becomes ready. A node that finds no
    /// leader for three seconds after its start, or cannot catch up for ten, calls
    /// [`serve_own_state`](Self::serve_own_state).
    #[must_use]
    pub fn serving_revision(&self) -> watch::Receiver<Option<Revision>> {
        self.node.freshness.serving_revision.subscribe()
    }

    /// Sets the [`serving_revision`](Self::serving_revision) without waiting for a leader. Returns `false` if the node
    /// has never caught up, or has lost a part of the state that it had.
    #[must_use]
    pub fn serve_own_state(&self) -> bool {
        self.node.freshness.serve_own_state()
    }
}
