//! A voter that stops gracefully hands its vote to a current learner, and stays a member.
//!
//! The number of voters never changes, and a cluster without a learner is left alone.
//!
//! All nodes may stop at the same moment. A change that is interrupted in joint consensus would need a majority of both
//! the old and the new voters at the next start. Two rules prevent that:
//!
//! - A stopping learner takes no vote.
//! - Every stopping member, learners included, waits for the leader's answer, which comes only between two changes.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::future::{join, join_all};
use openraft::async_runtime::WatchReceiver;
use tokio::time::{Instant, sleep, timeout};

use super::MembershipManager;
use super::execute::FormerVoters;
use super::facts::Facts;
use super::plan::Step;
use crate::node::Node;
use crate::peer::{Answer, Ask, Availability};
use crate::raft::Room;
use crate::types::id::NodeId;
use crate::types::membership::ChangeAnswer;

/// The longest time by which a handover delays a stop.
const TIMEOUT: Duration = Duration::from_secs(4);
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);
const RETRY_PAUSE: Duration = Duration::from_millis(50);

/// See [`Store::hand_over_vote`](crate::Store::hand_over_vote).
pub(crate) async fn before_stop(node: &Node, membership: &MembershipManager) {
    node.member_state.is_stopping.store(true, Ordering::Relaxed);

    let attempts = async {
        while is_possible(node) && !ask_leader(node, membership).await {
            sleep(RETRY_PAUSE).await;
        }
    };
    if timeout(TIMEOUT, attempts).await.is_err() {
        tracing::debug!("stopping without the leader's answer about this node's vote");
    }
}

/// This node's answer to [`Ask::Availability`].
pub(crate) fn availability(node: &Node) -> Availability {
    if node.member_state.is_stopping.load(Ordering::Relaxed) || node.log.room() != Room::Enough {
        Availability::Unavailable
    } else if node.freshness.is_current() && !node.log.is_damaged() {
        Availability::Available
    } else {
        Availability::CatchingUp
    }
}

fn is_possible(node: &Node) -> bool {
    let has_left = node.member_state.leaving.load(Ordering::Relaxed);
    !has_left && node.lifecycle.check_running().is_ok() && node.freshness.reaches_leader() && has_learner(node)
}

/// In joint consensus, a member that only one of the two sets of voters has counts as a learner.
fn has_learner(node: &Node) -> bool {
    let membership = node.raft.metrics().borrow_watched().membership_config.clone();
    let is_learner = |id: &u64| membership.get_joint_config().iter().any(|voters| !voters.contains(id));
    membership.nodes().any(|(id, peer)| is_learner(id) && !peer.held)
}

/// Returns whether this node may stop now.
async fn ask_leader(node: &Node, membership: &MembershipManager) -> bool {
    let Some((leader, address)) = node.raft.leader() else { return false };
    if leader == node.id() {
        return matches!(membership.move_vote_of(leader).await, ChangeAnswer::Done);
    }

    let answer = node.links.ask(leader, address.as_deref(), Ask::HandOverVote, TIMEOUT).await;
    matches!(answer, Ok(Answer::Changed(ChangeAnswer::Done)))
}

impl MembershipManager {
    /// For the leader: gives the vote of a stopping member to a learner. Also answers `Done` if no vote is to be moved.
    pub(crate) async fn move_vote_of(&self, stopping: NodeId) -> ChangeAnswer {
        let Some(_changing) = self.lock_if_stable() else { return ChangeAnswer::NotNow };
        let Some(facts) = Facts::of(self, Instant::now()) else { return ChangeAnswer::NotNow };
        let voters = facts.voters();
        if !voters.contains(&stopping) {
            return ChangeAnswer::Done;
        }

        let staying = self.find_staying_members(&facts).await;
        if staying.keys().all(|id| voters.contains(id)) {
            return ChangeAnswer::Done;
        }
        let is_available = |id: &NodeId| staying.get(id) == Some(&Availability::Available);
        let Some(learner) = facts.spares().find(is_available) else { return ChangeAnswer::NotNow };

        // The leader asks its successor. If all other voters are stopping too, their votes move first.
        if stopping == facts.own {
            if let Some(successor) = voters.into_iter().find(is_available) {
                self.execute(&facts, &Step::HandOver { to: successor }).await;
            }
            return ChangeAnswer::NotNow;
        }

        let step = Step::Replace { gone: stopping, by: learner, former: FormerVoters::BecomeLearners };
        let old_quorum = self.confirm_quorum(&facts, voters);
        let new_quorum = self.confirm_quorum(&facts, step.voters_after(&facts));
        match join(old_quorum, new_quorum).await {
            (Ok(()), Ok(())) if self.execute(&facts, &step).await => ChangeAnswer::Done,
            _ => ChangeAnswer::NotNow,
        }
    }

    /// The other members that may vote, and that are up and not stopping.
    async fn find_staying_members(&self, facts: &Facts) -> BTreeMap<NodeId, Availability> {
        let mut others = self.raft.members();
        others.retain(|id, peer| *id != facts.own && !peer.held && self.book.is_reachable(*id));

        let probes = others.into_iter().map(|(id, peer)| async move {
            match self.links.ask(id, Some(&peer.address), Ask::Availability, PROBE_TIMEOUT).await {
                Ok(Answer::Availability(state)) if state != Availability::Unavailable => Some((id, state)),
                _ => None,
            }
        });
        join_all(probes).await.into_iter().flatten().collect()
    }
}
