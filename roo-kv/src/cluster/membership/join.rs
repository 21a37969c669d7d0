//! Before a new node joins, a voter that is down gives its vote to a learner, without the usual grace period.
//!
//! When machines are replaced one by one, the next old machine stops as soon as the new one is ready. A machine that was
//! killed, or that stopped while there was no learner, has not [handed its vote over](super::handover). Without this step,
//! the next stop could cost the quorum.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_util::future::join_all;
use openraft::async_runtime::WatchReceiver;
use tokio::time::Instant;

use super::MembershipManager;
use super::facts::Facts;
use crate::node::RETRY_PAUSE;
use crate::peer::Ask;
use crate::types::id::NodeId;
use crate::types::log::Peer;

/// A member that does not respond within this time counts as down, until its next message arrives.
const PROBE_TIMEOUT: Duration = Duration::from_millis(400);

/// How long a joining node waits for a learner to take the vote of a voter that is down.
const REPLACE_TIMEOUT: Duration = Duration::from_secs(1);

impl MembershipManager {
    /// For the leader, before it adds a new node: finds the voters that are down, and waits briefly for their replacement.
    pub(crate) async fn prepare_join(&self) {
        let asked = Instant::now();
        let voter_ids: BTreeSet<u64> = self.raft.metrics().borrow_watched().membership_config.voter_ids().collect();
        let others = self.raft.members().into_iter().filter(|(id, _)| *id != self.raft.id());
        let (voters, learners) = others.partition(|(id, _)| voter_ids.contains(&id.0));

        let mut down = self.find_down(voters).await;
        if !down.is_empty() {
            // A machine that was replaced a moment ago is a learner, and still counts as reachable.
            down.extend(self.find_down(learners).await);
        }
        *self.down_at_join.lock() = down.into_iter().map(|id| (id, asked)).collect();

        // The vote moves before the new node can become ready. Another change may be in flight, or the leader may be new.
        let deadline = Instant::now() + REPLACE_TIMEOUT;
        while self.awaits_replacement(asked) && Instant::now() < deadline {
            if self.raft.has_recent_quorum() {
                self.reconcile(asked).await;
            }
            tokio::time::sleep(RETRY_PAUSE).await;
        }
    }

    /// The members that do not answer now.
    async fn find_down(&self, members: BTreeMap<NodeId, Peer>) -> Vec<NodeId> {
        let probes = members.into_iter().map(|(id, peer)| async move {
            self.links.ask(id, Some(&peer.address), Ask::Room, PROBE_TIMEOUT).await.is_err().then_some(id)
        });
        join_all(probes).await.into_iter().flatten().collect()
    }

    /// Whether a voter was down at the last join, and a learner is up that may take its vote.
    fn awaits_replacement(&self, since: Instant) -> bool {
        let Some(facts) = Facts::of(self, since) else { return false };
        facts.members.values().any(|member| member.voter && member.was_down_at_join)
            && facts.members.values().any(|member| !member.voter && !member.held && member.answers())
    }

    /// Whether a member was down when a node last joined, and has not been heard since.
    pub(super) fn was_down_at_join(&self, member: NodeId) -> bool {
        self.down_at_join.lock().get(&member).is_some_and(|asked| self.book.last_heard(member) < Some(*asked))
    }
}
