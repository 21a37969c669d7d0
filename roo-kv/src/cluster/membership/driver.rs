//! Carrying the decisions out: one change at a time.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use futures_util::{StreamExt, stream};
use openraft::ChangeMembers;
use openraft::async_runtime::WatchReceiver;
use tokio::time::Instant;

use super::facts::Facts;
use super::plan::{Step, plan};
use super::policy::{Grace, next_step};
use crate::node::advertise::OwnAddress;
use crate::node::{Lifecycle, Node, RETRY_PAUSE, RaftHandle};
use crate::peer::address_book::AddressBook;
use crate::peer::{Answer, Ask, LinkError, Links, Stalls};
use crate::types::error::Error;
use crate::types::id::NodeId;
use crate::types::log::Peer;
use crate::types::membership::{ChangeAnswer, ChangeError, MemberChange, VotersMax};

/// How long a change that somebody asked for is tried, across elections and other changes.
const CHANGE_PATIENCE: Duration = Duration::from_secs(15);

/// How long a voter may take to say that it is there.
const CONFIRM_PATIENCE: Duration = Duration::from_secs(1);

/// How long a joining node waits for the members to say that they are there. A slower member is heard a moment later.
const JOIN_PROBE_TIMEOUT: Duration = Duration::from_millis(400);

/// How long a joining node waits for a learner to take the vote of a voter that is down.
const JOIN_REPLACE_PATIENCE: Duration = Duration::from_secs(1);

/// How long a node that lacks something is waited for before it is told.
const CATCH_UP_PATIENCE: Duration = Duration::from_secs(3);

/// How long one change may take. One that is cut short in the middle is finished by the leader at its next look.
const STEP_PATIENCE: Duration = Duration::from_secs(10);

/// How long a leader waits for its heir to lead.
const HAND_OVER_PATIENCE: Duration = Duration::from_millis(1500);

type Change = ChangeMembers<u64, Peer>;

/// The state of openraft's membership, which decides whether a change may begin.
enum MembershipState {
    /// A change is in flight.
    Changing,
    /// The last change was interrupted in joint consensus, and must be completed.
    Joint,
    /// A change may begin.
    Stable,
}

/// Carries out membership changes: those that the leader decides on, and those that a user requests.
pub(crate) struct MembershipManager {
    pub(super) raft: RaftHandle,
    lifecycle: Arc<Lifecycle>,
    pub(super) links: Arc<Links>,
    pub(super) own_address: Arc<OwnAddress>,
    pub(super) book: Arc<AddressBook>,
    pub(super) stalls: Arc<Stalls>,
    /// A member that is silent for this long is removed; `None`: never.
    dead_after: Option<Duration>,
    /// How many members vote at most.
    voters_max: VotersMax,
    /// Held while the membership changes.
    changing: tokio::sync::Mutex<()>,
    /// The members that did not answer when a node last joined, and when they were asked.
    down_at_join: parking_lot::Mutex<BTreeMap<NodeId, Instant>>,
}

impl MembershipManager {
    pub(crate) fn new(node: &Node, stalls: Arc<Stalls>, voters_max: VotersMax) -> Self {
        Self {
            raft: node.raft.clone(),
            lifecycle: Arc::clone(&node.lifecycle),
            links: Arc::clone(&node.links),
            own_address: Arc::clone(&node.own_address),
            book: Arc::clone(&node.book),
            stalls,
            dead_after: node.member_state.dead_after,
            voters_max,
            changing: tokio::sync::Mutex::default(),
            down_at_join: parking_lot::Mutex::default(),
        }
    }

    /// For the leader, before it adds a new node: a voter that is down now gives its vote to a learner without the usual grace.
    ///
    /// When machines are replaced one by one, the next old machine stops as soon as the new one is ready. A machine that is
    /// killed, or that stops while there is no learner, has not [handed its vote over](super::handover).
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
        let deadline = Instant::now() + JOIN_REPLACE_PATIENCE;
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
            self.links.ask(id, Some(&peer.address), Ask::Room, JOIN_PROBE_TIMEOUT).await.is_err().then_some(id)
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

    /// Forgets which followers have stalled. For a node that does not lead with a quorum: the fault may be its own.
    pub(crate) fn forget_stalls(&self) {
        self.stalls.forget(|_| true);
    }

    /// Whether a change is in flight.
    #[cfg(test)]
    pub(crate) fn is_changing(&self) -> bool {
        self.changing.try_lock().is_err()
    }

    /// Keeps other changes from beginning. `None` while a change is unfinished.
    pub(super) fn lock_if_stable(&self) -> Option<tokio::sync::MutexGuard<'_, ()>> {
        self.changing.try_lock().ok().filter(|_| matches!(self.membership_state(), MembershipState::Stable))
    }

    fn membership_state(&self) -> MembershipState {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let membership = &metrics.membership_config;
        if membership.log_id() != metrics.committed_membership_config.log_id() {
            MembershipState::Changing
        } else if membership.get_joint_config().len() > 1 {
            MembershipState::Joint
        } else {
            MembershipState::Stable
        }
    }

    /// Takes the next step that the leader takes by itself. Silence counts from `since`, when it began to lead surely.
    pub(crate) async fn reconcile(&self, since: Instant) {
        let Ok(_changing) = self.changing.try_lock() else { return };
        match self.membership_state() {
            MembershipState::Changing => return,
            MembershipState::Joint => {
                self.change("finish the last change", Change::AddVoterIds(BTreeSet::new()), true).await;
                return;
            }
            MembershipState::Stable => {}
        }
        if let Some(moved) = self.moved() {
            self.change("update member addresses", Change::SetNodes(moved), true).await;
            return;
        }
        let Some(facts) = Facts::of(self, since) else { return };
        let Some(step) = next_step(&facts, Grace { dead_after: self.dead_after }, self.voters_max) else { return };
        match self.confirm(&facts, &step).await {
            Ok(()) => drop(self.take(&facts, &step).await),
            Err(error) => tracing::debug!(%step, %error, "membership change postponed"),
        }
    }

    /// Whether a majority of those who vote after the step answers right now. What was heard some seconds ago is not enough:
    /// voters that can't confirm the change that made them voters can't confirm anything else either.
    async fn confirm(&self, facts: &Facts, step: &Step) -> Result<(), ChangeError> {
        if matches!(step, Step::HandOver { .. }) {
            return Ok(());
        }
        self.confirm_quorum(facts, step.voters_after(facts)).await
    }

    /// Whether a majority of `voters` answers right now.
    pub(super) async fn confirm_quorum(&self, facts: &Facts, voters: BTreeSet<NodeId>) -> Result<(), ChangeError> {
        let mut others = self.raft.members();
        let stalls = |id: &NodeId| facts.members.get(id).is_some_and(|member| member.stall.is_some());
        others.retain(|id, _| *id != self.raft.id() && voters.contains(id) && !stalls(id));
        let asked = stream::iter(others).map(|(id, peer)| async move {
            self.links.ask(id, Some(&peer.address), Ask::LastLog, CONFIRM_PATIENCE).await.is_ok()
        });
        let there = asked.buffer_unordered(voters.len()).filter(|there| std::future::ready(*there)).count().await;
        let answering = there + usize::from(voters.contains(&self.raft.id()));
        if answering > voters.len() / 2 {
            Ok(())
        } else {
            Err(ChangeError::QuorumAtRisk { voters: voters.len(), answering })
        }
    }

    /// Members whose addresses are not what the membership says.
    fn moved(&self) -> Option<BTreeMap<u64, Peer>> {
        let moved = self.raft.members().into_iter().filter_map(|(id, peer)| {
            let address = if id == self.raft.id() {
                self.own_address.current()
            } else {
                self.book.address(id).filter(|_| self.book.is_reachable(id))?
            };
            (address != peer.address).then_some((id.0, Peer { address, ..peer }))
        });
        let moved: BTreeMap<u64, Peer> = moved.collect();
        (!moved.is_empty()).then_some(moved)
    }

    /// Takes a step; true if it is done.
    pub(super) async fn take(&self, facts: &Facts, step: &Step) -> bool {
        let ids = |nodes: &BTreeSet<NodeId>| nodes.iter().map(|id| id.0).collect::<BTreeSet<u64>>();
        let is_voter = |id: &NodeId| facts.members.get(id).is_some_and(|member| member.voter);
        let hold = |nodes: &BTreeSet<NodeId>, held: bool| {
            let members = self.raft.members().into_iter().filter(|(id, peer)| nodes.contains(id) && peer.held != held);
            Change::SetNodes(members.map(|(id, peer)| (id.0, Peer { held, ..peer })).collect())
        };
        let (members, keep) = match step {
            Step::HandOver { to } => return self.hand_over(*to).await,
            Step::Replace { by, keep, .. } => {
                let voting = Change::ReplaceAllVoters(ids(&step.voters_after(facts)));
                (Change::Batch(vec![hold(&BTreeSet::from([*by]), false), voting]), *keep)
            }
            Step::Remove { node } if is_voter(node) => (Change::RemoveVoters(BTreeSet::from([node.0])), false),
            Step::Remove { node } => (Change::RemoveNodes(BTreeSet::from([node.0])), true),
            Step::Promote { nodes } => (Change::Batch(vec![hold(nodes, false), Change::AddVoterIds(ids(nodes))]), true),
            Step::Demote { node, hold: held } => {
                let mut changes = vec![Change::RemoveVoters(BTreeSet::from([node.0]))];
                changes.extend(held.then(|| hold(&BTreeSet::from([*node]), true)));
                (Change::Batch(changes), true)
            }
            Step::Hold { node } => (hold(&BTreeSet::from([*node]), true), true),
        };
        self.change(&step.to_string(), members, keep).await
    }

    async fn change(&self, what: &str, members: Change, keep: bool) -> bool {
        tracing::info!(change = what, "changing the membership");
        let changing = self.raft.change_membership(members, keep);
        let error = match tokio::time::timeout(STEP_PATIENCE, changing).await {
            Ok(Ok(_)) => return true,
            Ok(Err(error)) => error.to_string(),
            Err(_) => "timed out waiting for a quorum".to_owned(),
        };
        tracing::warn!(change = what, %error, "cannot change the membership; retrying");
        false
    }

    /// Has a change made by whoever leads. If the future is dropped it may or may not happen.
    pub(crate) async fn change_membership(&self, change: MemberChange) -> Result<(), Error> {
        let started = Instant::now();
        let mut unknown = false;
        loop {
            self.lifecycle.check_running()?;
            match self.propose_change(change).await {
                Some(ChangeAnswer::Done) => return Ok(()),
                // It may have begun to follow just now.
                Some(ChangeAnswer::Refused(ChangeError::Behind { .. })) if started.elapsed() < CATCH_UP_PATIENCE => {}
                // It was removed by an attempt whose answer was lost.
                Some(ChangeAnswer::Refused(ChangeError::NotAMember { .. })) if unknown => return Ok(()),
                Some(ChangeAnswer::Refused(error)) => return Err(error.into()),
                Some(ChangeAnswer::NotNow) => {}
                None => unknown = true,
            }
            if started.elapsed() >= CHANGE_PATIENCE {
                return Err(if unknown { Error::OutcomeUnknown } else { self.lifecycle.no_leader(started) });
            }
            tokio::time::sleep(RETRY_PAUSE).await;
        }
    }

    /// `None`: it may or may not have happened.
    async fn propose_change(&self, change: MemberChange) -> Option<ChangeAnswer> {
        let Some((leader, address)) = self.raft.leader() else { return Some(ChangeAnswer::NotNow) };
        if leader == self.raft.id() {
            return Some(self.change_here(change).await);
        }
        // The leader itself gives up earlier than this.
        let patience = STEP_PATIENCE + HAND_OVER_PATIENCE;
        match self.links.ask(leader, address.as_deref(), Ask::Change(change), patience).await {
            Ok(Answer::Changed(answer)) => Some(answer),
            Err(LinkError::Unreachable { .. } | LinkError::Refused(_)) => Some(ChangeAnswer::NotNow),
            Ok(_) | Err(LinkError::Lost(_) | LinkError::Timeout(_)) => None,
        }
    }

    /// Makes the change, if this node surely leads and no other is on its way.
    pub(crate) async fn change_here(&self, change: MemberChange) -> ChangeAnswer {
        let Ok(_changing) = self.changing.try_lock() else { return ChangeAnswer::NotNow };
        if !self.raft.has_recent_quorum() || !matches!(self.membership_state(), MembershipState::Stable) {
            return ChangeAnswer::NotNow;
        }
        let Some(facts) = Facts::of(self, Instant::now()) else { return ChangeAnswer::NotNow };
        match plan(change, &facts, self.voters_max) {
            Err(error) => ChangeAnswer::Refused(error),
            Ok(None) => ChangeAnswer::Done,
            Ok(Some(step)) => {
                if let Err(error) = self.confirm(&facts, &step).await {
                    return ChangeAnswer::Refused(error);
                }
                let done = self.take(&facts, &step).await;
                let asked = matches!(change, MemberChange::Transfer { .. }) || !matches!(step, Step::HandOver { .. });
                if done && asked { ChangeAnswer::Done } else { ChangeAnswer::NotNow }
            }
        }
    }

    /// Transfers the leadership, so that the followers need not detect that this node has stopped. If no transfer succeeds
    /// in time, they elect a leader.
    pub(crate) async fn transfer_leadership(&self) {
        if let Some(heir) = Facts::of(self, Instant::now()).and_then(|facts| facts.heir()) {
            self.hand_over(heir).await;
        }
    }

    /// True if another node leads in the end.
    async fn hand_over(&self, heir: NodeId) -> bool {
        tracing::info!(%heir, "transferring leadership");
        if self.raft.trigger().transfer_leader(heir.0).await.is_err() {
            return false;
        }
        let mut metrics = self.raft.metrics();
        let id = self.raft.id().0;
        let handed = metrics.wait_until(|metrics| metrics.current_leader.is_some_and(|leader| leader != id));
        tokio::time::timeout(HAND_OVER_PATIENCE, handed).await.is_ok_and(|handed| handed.is_ok())
    }
}
