//! Detects quorum loss, measures how long it lasts, and reports it.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::time::Instant;

use crate::types::status::{Phase, Status};

/// How long a member has no leader before that is logged. Longer than an election, and than it takes for a stopped node
/// to count as unreachable.
const REPORT_AFTER: Duration = Duration::from_secs(6);

/// What this node has seen of its cluster's quorum.
pub(crate) struct Quorum(Mutex<State>);

struct State {
    /// Since when the node is not ready.
    leaderless_since: Option<Instant>,
    /// Since when it is a member without a leader.
    lost_since: Option<Instant>,
    is_reported: bool,
}

impl Quorum {
    pub(crate) fn new() -> Self {
        let leaderless_since = Some(Instant::now());
        Self(Mutex::new(State { leaderless_since, lost_since: None, is_reported: false }))
    }

    /// How long the node has had no leader.
    pub(crate) fn leaderless_for(&self) -> Option<Duration> {
        self.lock().leaderless_since.map(|since| since.elapsed())
    }

    /// Records the node's status; logs one line when the quorum is lost and one when it is back.
    pub(crate) fn observe(&self, status: &Status) {
        let (mut state, now) = (self.lock(), Instant::now());
        state.leaderless_since = (!status.is_ready()).then(|| state.leaderless_since.unwrap_or(now));
        state.lost_since = (status.phase == Phase::NoLeader).then(|| state.lost_since.unwrap_or(now));
        let is_due = state.lost_since.is_some_and(|since| now.duration_since(since) >= REPORT_AFTER);
        if is_due && !state.is_reported {
            state.is_reported = true;
            drop(state);
            let advice = status.quorum_advice().unwrap_or_default();
            tracing::error!("quorum lost; requests are still served, but nothing can be written: {advice}");
        } else if status.is_ready() && std::mem::take(&mut state.is_reported) {
            drop(state);
            tracing::info!("quorum restored; the cluster has a leader again");
        }
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Status {
    /// For a member without a leader: which voters are missing, and what to do about it.
    #[must_use]
    pub fn quorum_advice(&self) -> Option<String> {
        if self.phase != Phase::NoLeader {
            return None;
        }
        let (up, down): (Vec<_>, Vec<_>) = self.members.iter().filter(|m| m.voter).partition(|m| m.reachable);
        let voters = up.len() + down.len();
        let (reachable, needed) = (up.len(), voters / 2 + 1);
        if reachable >= needed {
            return Some(format!(
                "no leader is elected, although {reachable} of {voters} voters responded in the last seconds. If this \
                 lasts, check their logs, their disks and the network between them. A voter with a damaged log does not vote"
            ));
        }
        let missing: Vec<String> = down.iter().map(|member| format!("{} at {}", member.id, member.address)).collect();
        Some(format!(
            "a quorum needs {needed} of {voters} voters, and this node reaches {reachable}. Bring back the missing nodes \
             ({}); if they are gone for good, run `roo rescue` on one surviving node",
            missing.join(", ")
        ))
    }
}
