//! The changes that the leader makes without a request, such as replacing a voter that is down.

use std::collections::{BTreeMap, BTreeSet};

use tokio::time::Instant;

use super::MembershipManager;
use super::execute::{Change, FormerVoters};
use super::facts::Facts;
use super::manager::MembershipState;
use super::policy::{Grace, next_step};
use crate::types::log::Peer;

impl MembershipManager {
    /// Makes at most one change. A member's silence counts from `since`, when a quorum began to acknowledge this leader.
    pub(crate) async fn reconcile(&self, since: Instant) {
        let Ok(_changing) = self.changing.try_lock() else { return };
        match self.membership_state() {
            MembershipState::Changing => {}
            MembershipState::Joint => self.leave_joint_consensus().await,
            MembershipState::Stable => self.make_next_change(since).await,
        }
    }

    /// openraft completes an interrupted change as part of the next one, so this change adds no voter.
    async fn leave_joint_consensus(&self) {
        let empty = Change::AddVoterIds(BTreeSet::new());
        self.commit_change("finish the last change", empty, FormerVoters::BecomeLearners).await;
    }

    async fn make_next_change(&self, since: Instant) {
        let moved = self.members_with_new_addresses();
        if !moved.is_empty() {
            self.commit_change("update member addresses", Change::SetNodes(moved), FormerVoters::BecomeLearners).await;
            return;
        }

        let Some(facts) = Facts::of(self, since) else { return };
        let Some(step) = next_step(&facts, Grace { dead_after: self.dead_after }, self.voters_max) else { return };
        if let Err(error) = self.confirm_quorum_after(&facts, &step).await {
            tracing::debug!(%step, %error, "membership change postponed");
            return;
        }
        self.execute(&facts, &step).await;
    }

    /// The members that respond at another address than the membership has, each with the new address.
    fn members_with_new_addresses(&self) -> BTreeMap<u64, Peer> {
        let mut moved = BTreeMap::new();
        for (id, peer) in self.raft.members() {
            let address = if id == self.raft.id() {
                Some(self.own_address.current())
            } else {
                self.book.address(id).filter(|_| self.book.is_reachable(id))
            };

            if let Some(address) = address.filter(|address| *address != peer.address) {
                moved.insert(id.0, Peer { address, ..peer });
            }
        }
        moved
    }
}
