//! Taking over from a leader whose process has ended.
//!
//! A follower that hears nothing waits for the leader's lease to end, and then for a random time on top. That is too long
//! if the leader's process has ended, which closes its connections at once. The voters then campaign one after the other,
//! and those that have lost the leader too vote in spite of its lease. This is safe, because no read relies on that lease.
//!
//! If only one voter's connection broke, the others refuse its pre-vote (Ongaro, "Consensus: Bridging Theory and Practice",
//! 2014, section 9.6), and nothing changes. openraft starts no pre-vote during the lease, so this module sends its own.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use openraft::async_runtime::WatchReceiver;
use tokio::time::Instant;

use crate::node::{Lifecycle, RaftHandle};
use crate::peer::{Answer, Ask, Links, VoteAsk};
use crate::raft::{ELECTION_MS, LogStore};
use crate::types::id::NodeId;
use crate::types::log::VoteForm;

/// How long a leader has to reconnect before the first voter campaigns.
const CAMPAIGN_AFTER: Duration = Duration::from_millis(600);

/// The same before a node votes for another. Shorter, because the nodes do not see the connections close at the same time.
const VOTE_AFTER: Duration = Duration::from_millis(500);

/// Between the campaigns of two voters: enough for the first to win and to be heard of.
const TURN: Duration = Duration::from_millis(60);

/// So often a voter tries, as it may have begun a moment before a lease ended.
const ATTEMPTS: u32 = 4;

/// How many connections from each peer are open.
#[derive(Debug, Default)]
struct PeerConnections(Mutex<BTreeMap<NodeId, usize>>);

impl PeerConnections {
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

/// A leader whose last connection has closed, and that has sent no heartbeat since.
#[derive(Clone, Copy)]
struct LostLeader {
    leader: NodeId,
    term: u64,
    at: Instant,
}

/// Starts an election early when the leader's last connection closes.
pub(crate) struct Failover {
    raft: RaftHandle,
    lifecycle: Arc<Lifecycle>,
    log: LogStore,
    links: Arc<Links>,
    callers: PeerConnections,
    lost: parking_lot::Mutex<Option<LostLeader>>,
}

impl Failover {
    pub(crate) fn new(raft: RaftHandle, lifecycle: Arc<Lifecycle>, log: LogStore, links: Arc<Links>) -> Self {
        Self { raft, lifecycle, log, links, callers: PeerConnections::default(), lost: parking_lot::Mutex::default() }
    }

    /// Whether this node votes for another although the lease of its leader has not ended.
    pub(crate) fn is_leader_gone(&self) -> bool {
        let lost = *self.lost.lock();
        lost.is_some_and(|lost| {
            lost.at.elapsed() >= VOTE_AFTER && self.succession(lost.leader).is_some_and(|(term, _)| term == lost.term)
        })
    }

    /// A peer has sent a heartbeat or entries. A restarted leader connects again too, but sends neither.
    pub(crate) fn appended_by(&self, peer: NodeId) {
        // A request may be handled after its connection has closed.
        if self.callers.has(peer) {
            self.lost.lock().take_if(|lost| lost.leader == peer);
        }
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
        {
            let mut lost = self.lost.lock();
            if lost.is_some_and(|lost| (lost.leader, lost.term) == (peer, term)) {
                return;
            }
            *lost = Some(LostLeader { leader: peer, term, at: Instant::now() });
        }
        let failover = Arc::clone(self);
        self.lifecycle.tracker.spawn(async move {
            let campaigning = failover.campaign(peer, term, turn);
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

    async fn campaign(&self, leader: NodeId, term: u64, turn: u32) {
        tokio::time::sleep(CAMPAIGN_AFTER + TURN * turn).await;
        for _ in 0..ATTEMPTS {
            if !self.is_leader_gone() {
                return;
            }
            tracing::info!(%leader, term, "the leader closed its connection; starting a pre-vote");
            if self.wins_pre_vote(leader, term).await && self.is_leader_gone() {
                // It fails only if Raft has stopped.
                drop(self.raft.trigger().elect(false).await);
                return;
            }
            tokio::time::sleep(TURN).await;
        }
    }

    /// Whether a quorum would vote for this node in the term after `term`.
    async fn wins_pre_vote(&self, leader: NodeId, term: u64) -> bool {
        let own = self.raft.id();
        let configs = self.raft.metrics().borrow_watched().membership_config.membership().get_joint_config().clone();
        let (vote, last) = (VoteForm { term: term + 1, node: own.0, committed: false }, self.raft.last_log().await);
        let mut voters = self.raft.members();
        voters.retain(|id, _| ![own, leader].contains(id) && configs.iter().any(|config| config.contains(&id.0)));
        let mut responses: FuturesUnordered<_> = voters
            .into_iter()
            .map(|(id, peer)| async move {
                let ask = Ask::PreVote(VoteAsk { vote, last, transfer: false });
                let answer = self.links.ask(id, Some(&peer.address), ask, Duration::from_millis(ELECTION_MS.end)).await;
                matches!(answer, Ok(Answer::Vote { granted: true, .. })).then_some(id.0)
            })
            .collect();
        let mut granted = BTreeSet::from([own.0]);
        while let Some(response) = responses.next().await {
            granted.extend(response);
            if configs.iter().all(|config| config.intersection(&granted).count() > config.len() / 2) {
                return true;
            }
        }
        false
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_peer_has_gone_when_its_last_connection_ends() {
        let (callers, peer) = (PeerConnections::default(), NodeId(7));
        callers.came(peer);
        callers.came(peer);
        assert!(!callers.left(peer) && callers.has(peer));
        assert!(callers.left(peer) && !callers.has(peer));
    }
}
