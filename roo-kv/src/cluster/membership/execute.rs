//! Executes one [`Step`] through openraft, and checks beforehand that the step leaves a working quorum.

use std::collections::BTreeSet;
use std::time::Duration;

use futures_util::future::join_all;
use openraft::ChangeMembers;
use openraft::async_runtime::WatchReceiver;
use tokio::time::{Instant, timeout};

use super::MembershipManager;
use super::facts::Facts;
use super::plan::Step;
use crate::peer::Ask;
use crate::types::id::NodeId;
use crate::types::log::Peer;
use crate::types::membership::ChangeError;

/// How long one change may take. [`MembershipManager::reconcile`] completes a change that has timed out halfway.
pub(super) const COMMIT_TIMEOUT: Duration = Duration::from_secs(10);

/// How long a leader waits for its successor to lead.
pub(super) const TRANSFER_TIMEOUT: Duration = Duration::from_millis(1500);

/// How long a voter may take to respond before a change.
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);

pub(super) type Change = ChangeMembers<u64, Peer>;

/// What happens to the members that lose their vote in a change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum FormerVoters {
    BecomeLearners,
    Leave,
}

/// Whether the leader may make a learner a voter by itself. It is stored as [`Peer::held`].
#[derive(Clone, Copy, PartialEq, Eq)]
enum Promotion {
    Automatic,
    /// As after `roo node demote`.
    OnRequest,
}

impl MembershipManager {
    /// Checks that a majority of the voters after `step` responds now. A response from some seconds ago is not enough: if the
    /// new voters cannot commit this change, the cluster cannot commit anything else either.
    pub(super) async fn confirm_quorum_after(&self, facts: &Facts, step: &Step) -> Result<(), ChangeError> {
        if matches!(step, Step::HandOver { .. }) {
            return Ok(());
        }
        self.confirm_quorum(facts, step.voters_after(facts)).await
    }

    /// Checks that a majority of `voters` responds now. A voter whose replication has stalled does not count.
    pub(super) async fn confirm_quorum(&self, facts: &Facts, voters: BTreeSet<NodeId>) -> Result<(), ChangeError> {
        let own = self.raft.id();
        let has_stalled = |id: &NodeId| facts.members.get(id).is_some_and(|member| member.stall.is_some());
        let mut others = self.raft.members();
        others.retain(|id, _| *id != own && voters.contains(id) && !has_stalled(id));

        let probes = others.into_iter().map(|(id, peer)| async move {
            self.links.ask(id, Some(&peer.address), Ask::LastLog, PROBE_TIMEOUT).await.is_ok()
        });
        let responses = join_all(probes).await.into_iter().filter(|has_responded| *has_responded).count();

        let answering = responses + usize::from(voters.contains(&own));
        if answering > voters.len() / 2 {
            Ok(())
        } else {
            Err(ChangeError::QuorumAtRisk { voters: voters.len(), answering })
        }
    }

    /// Returns whether the step has succeeded.
    pub(super) async fn execute(&self, facts: &Facts, step: &Step) -> bool {
        let is_voter = |id: &NodeId| facts.members.get(id).is_some_and(|member| member.voter);

        let (change, former_voters) = match step {
            Step::HandOver { to } => return self.transfer_leadership_to(*to).await,
            Step::Replace { by, former, .. } => {
                let allow = self.set_promotion(&[*by].into(), Promotion::Automatic);
                let replace = Change::ReplaceAllVoters(raft_ids(&step.voters_after(facts)));
                (Change::Batch(vec![allow, replace]), *former)
            }
            Step::Remove { node } if is_voter(node) => (Change::RemoveVoters([node.0].into()), FormerVoters::Leave),
            Step::Remove { node } => (Change::RemoveNodes([node.0].into()), FormerVoters::BecomeLearners),
            Step::Promote { nodes } => {
                let allow = self.set_promotion(nodes, Promotion::Automatic);
                (Change::Batch(vec![allow, Change::AddVoterIds(raft_ids(nodes))]), FormerVoters::BecomeLearners)
            }
            Step::Demote { node, hold } => {
                let mut changes = vec![Change::RemoveVoters([node.0].into())];
                if *hold {
                    changes.push(self.set_promotion(&[*node].into(), Promotion::OnRequest));
                }
                (Change::Batch(changes), FormerVoters::BecomeLearners)
            }
            Step::Hold { node } => {
                (self.set_promotion(&[*node].into(), Promotion::OnRequest), FormerVoters::BecomeLearners)
            }
        };
        self.commit_change(&step.to_string(), change, former_voters).await
    }

    /// The change that stores `promotion` for those of `nodes` that have the other setting.
    fn set_promotion(&self, nodes: &BTreeSet<NodeId>, promotion: Promotion) -> Change {
        let held = promotion == Promotion::OnRequest;
        let members = self.raft.members().into_iter().filter(|(id, peer)| nodes.contains(id) && peer.held != held);
        Change::SetNodes(members.map(|(id, peer)| (id.0, Peer { held, ..peer })).collect())
    }

    /// Returns whether the change was committed. `description` is for the log.
    pub(super) async fn commit_change(&self, description: &str, change: Change, former_voters: FormerVoters) -> bool {
        tracing::info!(change = description, "changing the membership");
        let retain = former_voters == FormerVoters::BecomeLearners;

        let error = match timeout(COMMIT_TIMEOUT, self.raft.change_membership(change, retain)).await {
            Ok(Ok(_)) => return true,
            Ok(Err(error)) => error.to_string(),
            Err(_) => "timed out waiting for a quorum".to_owned(),
        };
        tracing::warn!(change = description, %error, "cannot change the membership; retrying");
        false
    }

    /// For a leader that stops: transfers the leadership, so that the followers need not detect the stop. If the transfer
    /// does not succeed in time, they elect a leader.
    pub(crate) async fn transfer_leadership(&self) {
        if let Some(successor) = Facts::of(self, Instant::now()).and_then(|facts| facts.successor()) {
            self.transfer_leadership_to(successor).await;
        }
    }

    /// Returns whether another node leads afterwards, which need not be `successor`.
    async fn transfer_leadership_to(&self, successor: NodeId) -> bool {
        tracing::info!(%successor, "transferring leadership");
        if self.raft.trigger().transfer_leader(successor.0).await.is_err() {
            return false;
        }

        let own = self.raft.id().0;
        let mut metrics = self.raft.metrics();
        let other_leads = metrics.wait_until(|metrics| metrics.current_leader.is_some_and(|leader| leader != own));
        matches!(timeout(TRANSFER_TIMEOUT, other_leads).await, Ok(Ok(_)))
    }
}

fn raft_ids(nodes: &BTreeSet<NodeId>) -> BTreeSet<u64> {
    nodes.iter().map(|id| id.0).collect()
}
