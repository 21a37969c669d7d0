//! Taking over from a leader whose process has ended.
//!
//! A follower that hears nothing waits for the leader's lease to end, and then for a random time on top, so that not all
//! campaign at once. If a process ends, its connections end at once: then nothing needs to be left to chance, and the
//! voters campaign one after the other as soon as the lease is over. If only the connection broke, the leader goes on
//! renewing its lease, and a pre-vote (Ongaro, "Consensus: Bridging Theory and Practice", 2014, section 9.6) is refused
//! without any harm.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use openraft::async_runtime::WatchReceiver;

use crate::node::{Lifecycle, RaftHandle};
use crate::raft::{ELECTION_MS, LogStore};
use crate::types::id::NodeId;

/// Between the campaigns of two voters: enough for the first to win and to be heard of.
const TURN: Duration = Duration::from_millis(60);

/// So often a voter tries, as it may have begun a moment before a lease ended.
const ATTEMPTS: u32 = 4;

/// How many connections from each peer are open.
#[derive(Debug, Default)]
struct Callers(Mutex<BTreeMap<NodeId, usize>>);

impl Callers {
    fn open(&self) -> MutexGuard<'_, BTreeMap<NodeId, usize>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn came(&self, peer: NodeId) {
        *self.open().entry(peer).or_default() += 1;
    }

    /// True if it was the last one.
    fn left(&self, peer: NodeId) -> bool {
        let mut open = self.open();
        let Some(count) = open.get_mut(&peer) else { return true };
        *count -= 1;
        let was_last = *count == 0;
        if was_last {
            open.remove(&peer);
        }
        was_last
    }

    fn has(&self, peer: NodeId) -> bool {
        self.open().contains_key(&peer)
    }
}

/// Starts an election early when the leader's last connection closes.
pub(crate) struct Failover {
    raft: RaftHandle,
    lifecycle: Arc<Lifecycle>,
    log: LogStore,
    callers: Callers,
    may_campaign: AtomicBool,
}

impl Failover {
    pub(crate) fn new(raft: RaftHandle, lifecycle: Arc<Lifecycle>, log: LogStore) -> Self {
        let may_campaign = AtomicBool::new(!log.is_damaged());
        Self { raft, lifecycle, log, callers: Callers::default(), may_campaign }
    }

    /// Whether this node starts an election after a timeout, and takes over from a leader with fewer links.
    pub(crate) fn may_campaign(&self) -> bool {
        self.may_campaign.load(Ordering::Relaxed)
    }

    pub(crate) fn allow_campaigns(&self, is_allowed: bool) {
        if self.may_campaign.swap(is_allowed, Ordering::Relaxed) != is_allowed {
            self.raft.runtime_config().elect(is_allowed);
        }
    }

    /// Whether another node leads, and has a connection to this one.
    pub(crate) fn is_leader_connected(&self) -> bool {
        self.raft.leader().is_some_and(|(leader, _)| self.callers.has(leader))
    }

    /// A peer has connected itself with this node.
    pub(crate) fn reached_by(&self, peer: NodeId) {
        self.callers.came(peer);
    }

    /// A connection from a peer has ended. Each call belongs to one of [`reached_by`](Self::reached_by).
    pub(crate) fn left_by(self: &Arc<Self>, peer: NodeId) {
        if !self.callers.left(peer) || self.log.is_damaged() {
            return;
        }
        let Some((term, turn)) = self.succession(peer) else { return };
        let failover = Arc::clone(self);
        self.lifecycle.tracker.spawn(async move {
            let campaigning = failover.succeed(peer, term, turn);
            tokio::select! {
                biased;
                () = failover.lifecycle.stop.cancelled() => {}
                () = campaigning => {}
            }
        });
    }

    /// If that peer leads: in which term, and how many voters campaign before this one.
    fn succession(&self, peer: NodeId) -> Option<(u64, u32)> {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let mut heirs = metrics.membership_config.voter_ids().filter(|id| *id != peer.0);
        let turn = heirs.position(|id| id == self.raft.id().0).filter(|_| metrics.current_leader == Some(peer.0))?;
        Some((metrics.current_term, u32::try_from(turn).ok()?))
    }

    async fn succeed(&self, leader: NodeId, term: u64, turn: u32) {
        tokio::time::sleep(Duration::from_millis(ELECTION_MS.end) + TURN * turn).await;
        for _ in 0..ATTEMPTS {
            if self.callers.has(leader) || self.succession(leader).is_none_or(|(now, _)| now != term) {
                return;
            }
            tracing::info!(%leader, term, "the leader closed its connection; starting a pre-vote");
            if self.raft.trigger().elect(true).await.is_err() {
                return;
            }
            tokio::time::sleep(TURN).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_peer_has_gone_when_its_last_connection_ends() {
        let (callers, peer) = (Callers::default(), NodeId(7));
        callers.came(peer);
        callers.came(peer);
        assert!(!callers.left(peer) && callers.has(peer));
        assert!(callers.left(peer) && !callers.has(peer));
    }
}
