//! This node's own place in the cluster. Bootstrap and attestation write it; the status and the peer handshake read it.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use super::join_policy::Clearance;
use crate::types::wait::Wait;

/// What a node reports that it waits for, until bootstrap has run once.
pub(crate) const FIRST_WAIT: &str = "peer discovery";

/// Whether this node may join, is waiting, was removed or is leaving.
pub(crate) struct MemberState {
    /// A member that is silent for this long is removed; `None`: never.
    pub(crate) dead_after: Option<Duration>,
    /// The node is stopping for good and does not join again.
    pub(crate) leaving: AtomicBool,
    /// The node is stopping gracefully, so it takes over no other node's vote.
    pub(crate) is_stopping: AtomicBool,
    /// The leader said that this node is no member.
    pub(crate) excluded: AtomicBool,
    /// A person has removed this node, so it stays out until it is restarted.
    pub(crate) was_removed: AtomicBool,
    /// The node is deciding whether to yield to a leader with another history.
    pub(crate) is_resolving_fork: AtomicBool,
    /// The cluster has had other nodes, or held something that somebody would miss. Never taken back, as others count
    /// on it; so not said before it is certain.
    pub(crate) settled: AtomicBool,
    /// What bootstrap waits for.
    pub(crate) waiting_for: Mutex<Wait>,
    /// The wait of the latest [`Phase::Forming`](crate::Phase::Forming), which holds only its text.
    reported_wait: Mutex<Wait>,
    /// What it may do to come into a cluster.
    clearance: Mutex<Clearance>,
}

impl MemberState {
    /// A `dead_after` of zero means that silent members are never removed.
    pub(crate) fn new(clearance: Clearance, dead_after: Duration) -> Self {
        Self {
            dead_after: Some(dead_after).filter(|time| !time.is_zero()),
            leaving: AtomicBool::default(),
            is_stopping: AtomicBool::default(),
            excluded: AtomicBool::default(),
            was_removed: AtomicBool::default(),
            is_resolving_fork: AtomicBool::default(),
            settled: AtomicBool::default(),
            waiting_for: Mutex::new(Wait::brief(FIRST_WAIT)),
            reported_wait: Mutex::new(Wait::brief(FIRST_WAIT)),
            clearance: Mutex::new(clearance),
        }
    }

    /// What the node waits for while its status is [`Phase::Forming`](crate::Phase::Forming).
    pub(crate) fn reported_wait(&self) -> Wait {
        self.reported_wait.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    pub(super) fn set_reported_wait(&self, wait: Wait) {
        *self.reported_wait.lock().unwrap_or_else(PoisonError::into_inner) = wait;
    }

    /// Whether another cluster has to respect this node's.
    pub(crate) fn is_settled(&self) -> bool {
        self.settled.load(Ordering::Relaxed)
    }

    /// What this node may do to come into a cluster.
    pub(crate) fn clearance(&self) -> Clearance {
        self.clearance.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Changes what it may do.
    pub(crate) fn clear(&self, clearance: Clearance) {
        *self.clearance.lock().unwrap_or_else(PoisonError::into_inner) = clearance;
    }
}
