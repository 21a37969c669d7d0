//! Measures how long a node has no leader, and describes a quorum loss.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use crate::types::status::{Phase, Status};
use crate::types::wait::Wait;

/// Since when the node is not ready.
pub(crate) struct Quorum(Mutex<Option<Instant>>);

impl Quorum {
    pub(crate) fn new() -> Self {
        Self(Mutex::new(Some(Instant::now())))
    }

    /// How long the node has had no leader.
    pub(crate) fn leaderless_for(&self) -> Option<Duration> {
        self.0.lock().map(|since| since.elapsed())
    }

    /// Records the node's status.
    pub(crate) fn observe(&self, status: &Status) {
        let mut since = self.0.lock();
        *since = (!status.is_ready()).then(|| since.unwrap_or_else(Instant::now));
    }
}

impl Status {
    /// How many voters this node reaches, and how many there are.
    pub(crate) fn reachable_voters(&self) -> (usize, usize) {
        let voters = self.members.iter().filter(|member| member.voter);
        (voters.clone().filter(|member| member.reachable).count(), voters.count())
    }

    /// For a member without a leader: which voters are missing, and what to do about it.
    pub(crate) fn quorum_wait(&self) -> Option<Wait> {
        if self.phase != Phase::NoLeader {
            return None;
        }
        let (reachable, voters) = self.reachable_voters();
        let needed = voters / 2 + 1;
        if reachable >= needed {
            return Some(Wait::new(
                format!(
                    "a leader: no leader is elected, although {reachable} of {voters} voters responded in the last seconds"
                ),
                "if this lasts, check their logs, their disks and the network between them. A voter with a damaged log \
                 does not vote",
            ));
        }
        let missing = self.members.iter().filter(|member| member.voter && !member.reachable);
        let missing: Vec<String> = missing.map(|member| format!("{} at {}", member.id, member.address)).collect();
        Some(Wait::with_command(
            format!("a leader: a quorum needs {needed} of {voters} voters, and this node reaches {reachable}"),
            &format!("bring back the missing nodes ({}); if they are gone for good, run", missing.join(", ")),
            "rescue",
            "on one surviving node",
        ))
    }
}
