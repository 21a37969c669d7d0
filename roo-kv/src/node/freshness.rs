//! Whether this node's state is current, and from which revision on it may be served.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use crate::raft::LogStore;
use crate::runtime::watch;
use crate::types::id::Revision;
use crate::view::View;

/// How long a read index counts as recent. Longer than an election.
pub(crate) const RECENT: Duration = Duration::from_secs(4);

/// The results of the read index requests of `tasks::catch_up`.
#[derive(Clone, Copy, Default)]
pub(crate) struct Reads {
    /// When a leader last returned a read index.
    answered: Option<Instant>,
    /// When the last applied read index was requested.
    applied: Option<Instant>,
}

/// A node is current if it has applied a recent read index.
pub(crate) struct Freshness {
    log: LogStore,
    view: Arc<View>,
    pub(crate) reads: watch::Sender<Reads>,
    /// See [`Store::serving_revision`](crate::Store::serving_revision).
    pub(crate) serving_revision: tokio::sync::watch::Sender<Option<Revision>>,
    /// The last entry that an earlier run may have served.
    served_before: Option<u64>,
}

impl Freshness {
    pub(crate) fn new(log: LogStore, view: Arc<View>) -> Self {
        Self {
            served_before: log.watermark().get().committed.map(|id| id.index),
            log,
            view,
            reads: watch::Sender::new(Reads::default()),
            serving_revision: tokio::sync::watch::Sender::new(None),
        }
    }

    /// Whether a leader has recently confirmed its quorum to this node.
    pub(crate) fn reaches_leader(&self) -> bool {
        self.reached_leader_within(RECENT)
    }

    pub(crate) fn reached_leader_within(&self, period: Duration) -> bool {
        self.reads.borrow().answered.is_some_and(|at| at.elapsed() < period)
    }

    pub(crate) fn is_current(&self) -> bool {
        self.staleness().is_some_and(|staleness| staleness < RECENT)
    }

    pub(crate) fn staleness(&self) -> Option<Duration> {
        self.reads.borrow().applied.map(|at| at.elapsed())
    }

    pub(crate) fn record_answer(&self) {
        let reads = *self.reads.borrow();
        self.reads.send_replace(Reads { answered: Some(Instant::now()), ..reads });
    }

    /// Records that the node has applied a read index that it requested at `requested`.
    pub(crate) fn record_applied(&self, requested: Instant) {
        if !self.is_current() {
            self.log.watermark().update(|watermark| watermark.is_joining = false);
            self.serving_revision.send_replace(Some(self.view.state().meta.revision));
        }
        let reads = *self.reads.borrow();
        self.reads.send_replace(Reads { applied: reads.applied.max(Some(requested)), ..reads });
    }

    /// Allows serving a state that is not current, unless it is older than a state that the node has served, or was never
    /// complete. Returns whether it may be served.
    pub(crate) fn serve_own_state(&self) -> bool {
        let is_complete =
            !self.log.is_damaged() && !self.log.watermark().get().is_joining && self.applied() >= self.served_before;
        let revision = self.view.state().meta.revision;
        self.serving_revision.send_if_modified(|serving| {
            let begins = is_complete && serving.is_none();
            if begins {
                *serving = Some(revision);
            }
            begins
        });
        self.serving_revision.borrow().is_some()
    }

    pub(crate) fn applied(&self) -> Option<u64> {
        self.view.state().meta.applied.map(|id| id.index)
    }
}
