//! A stopping node leaves the cluster if its scheduler will not start it again.
//!
//! Raft can only remove a voter while a quorum is up, so the last but one must be removed before it stops. A restart, a
//! rolling update and a partition change nothing: the scheduler still wants a task on that host. Leaving is an ordinary
//! membership change, and a node that is started again after it joins with its data.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::atomic::Ordering;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::future::{BoxFuture, join_all};
use futures_util::stream::FuturesUnordered;
use tokio::time::Instant;

use super::MembershipManager;
use crate::node::{Lifecycle, MemberState, Node, RaftHandle};
use crate::peer::{Answer, Ask, Links};
use crate::types::error::Error;
use crate::types::id::NodeId;
use crate::types::membership::{ChangeError, MemberChange, Placement};

/// How long a peer may take to ask its scheduler.
const PLACEMENT_TIMEOUT: Duration = Duration::from_secs(3);

/// How long a leaving node waits for the end of an election.
const ELECTION_TIMEOUT: Duration = Duration::from_secs(3);

/// How long a voter may take to show that it is up.
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);

/// How long a leaving node waits for an unreachable voter before it removes that voter.
const RESTART_GRACE: Duration = Duration::from_secs(12);
const RETRY_PAUSE: Duration = Duration::from_millis(250);

/// Decides on which hosts the nodes run, as Docker Swarm does.
pub trait Scheduler: fmt::Debug + Send + Sync + 'static {
    /// Where this node runs, and where nodes are meant to run now. The future may be dropped.
    ///
    /// # Errors
    /// Why the scheduler could not be asked.
    fn placement(&self) -> BoxFuture<'_, Result<Placement, String>>;
}

/// Removes this node from the cluster when its scheduler no longer wants it.
pub(crate) struct Departure {
    raft: RaftHandle,
    lifecycle: Arc<Lifecycle>,
    member_state: Arc<MemberState>,
    links: Arc<Links>,
    membership: Arc<MembershipManager>,
    /// Decides where the nodes run, if anything does.
    scheduler: OnceLock<Arc<dyn Scheduler>>,
}

impl Departure {
    pub(crate) fn new(node: &Node, membership: Arc<MembershipManager>) -> Self {
        Self {
            raft: node.raft.clone(),
            lifecycle: Arc::clone(&node.lifecycle),
            member_state: Arc::clone(&node.member_state),
            links: Arc::clone(&node.links),
            membership,
            scheduler: OnceLock::new(),
        }
    }

    /// Only the first call has an effect.
    pub(crate) fn set_scheduler(&self, scheduler: Arc<dyn Scheduler>) {
        self.scheduler.get_or_init(|| scheduler);
    }

    /// What this node's scheduler reports, if it has one and that answers.
    pub(crate) async fn placement(&self) -> Option<Placement> {
        let placement = self.scheduler.get()?.placement().await;
        placement.inspect_err(|error| tracing::debug!(error, "the scheduler did not report the placement")).ok()
    }

    /// Leaves the cluster if the scheduler no longer wants this node; true if it has left.
    pub(crate) async fn leave_if_unscheduled(&self) -> Result<bool, Error> {
        self.member_state.is_stopping.store(true, Ordering::Relaxed);
        if self.raft.members().len() < 2 || !self.is_unscheduled().await || !self.gets_a_leader().await {
            return Ok(false);
        }
        tracing::info!("this node is no longer scheduled on its host; it leaves the cluster");
        self.member_state.leaving.store(true, Ordering::Relaxed);
        let grace_end = Instant::now() + RESTART_GRACE;
        loop {
            match self.remove(self.raft.id()).await {
                // The unreachable voter may be restarting, and may be the only one that is meant to stay.
                Err(Error::Membership(ChangeError::QuorumAtRisk { .. } | ChangeError::NoSuccessor))
                    if Instant::now() < grace_end =>
                {
                    tokio::time::sleep(RETRY_PAUSE).await;
                }
                // Unreachable voters would outnumber the rest. They join again when they are back.
                Err(error @ Error::Membership(ChangeError::QuorumAtRisk { .. })) => {
                    let voter = self.unreachable_voter().await.ok_or(error)?;
                    self.remove(voter).await?;
                    // No user has asked for this removal.
                    drop(self.membership.removals.forget(voter).await);
                }
                removed => return removed.map(|()| true),
            }
        }
    }

    /// The leader may have left a moment ago.
    async fn gets_a_leader(&self) -> bool {
        let end = Instant::now() + ELECTION_TIMEOUT;
        while !self.lifecycle.status.borrow().is_ready() {
            if Instant::now() >= end {
                return false;
            }
            tokio::time::sleep(RETRY_PAUSE).await;
        }
        true
    }

    async fn is_unscheduled(&self) -> bool {
        let Some(own) = self.placement().await else { return false };
        if let Some(wanted) = &own.wanted {
            return is_left_out(&own.host, wanted);
        }
        let others = self.raft.members().into_iter().filter(|(id, _)| *id != self.raft.id());
        let mut answers: FuturesUnordered<_> = others
            .map(|(id, peer)| async move {
                (id, self.links.ask(id, Some(&peer.address), Ask::Placement, PLACEMENT_TIMEOUT).await)
            })
            .collect();
        let mut untold = BTreeSet::from([self.raft.id()]);
        while let Some((id, answer)) = answers.next().await {
            match answer {
                Ok(Answer::Placement(Some(peer))) if peer.service == own.service => match &peer.wanted {
                    Some(wanted) => return is_left_out(&own.host, wanted),
                    None => drop(untold.insert(id)),
                },
                _ => {}
            }
        }
        // Nobody can tell. If one of two voters stays a member, its stop is certain to cost the quorum.
        untold.len() == 2 && untold == self.voters()
    }

    fn voters(&self) -> BTreeSet<NodeId> {
        self.lifecycle.status.borrow().members.iter().filter(|member| member.voter).map(|member| member.id).collect()
    }

    async fn unreachable_voter(&self) -> Option<NodeId> {
        let voters = self.voters();
        let others = self.raft.members().into_iter().filter(|(id, _)| *id != self.raft.id() && voters.contains(id));
        let probes = others.map(|(id, peer)| async move {
            self.links.ask(id, Some(&peer.address), Ask::LastLog, PROBE_TIMEOUT).await.is_err().then_some(id)
        });
        join_all(probes).await.into_iter().flatten().next()
    }

    async fn remove(&self, node: NodeId) -> Result<(), Error> {
        match self.membership.change_membership(MemberChange::Remove { node, force: true }).await {
            Err(Error::Membership(ChangeError::NotAMember { .. })) => Ok(()),
            removed => removed,
        }
    }
}

/// If no host is wanted, the whole service stops, and any majority of its nodes must be able to start it again.
fn is_left_out(host: &str, wanted: &BTreeSet<String>) -> bool {
    !wanted.is_empty() && !wanted.contains(host)
}
