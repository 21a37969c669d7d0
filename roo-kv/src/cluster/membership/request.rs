//! The changes that a user requests, such as `roo node remove`. Any node takes the request, and forwards it to the leader.

use std::time::Duration;

use tokio::time::Instant;

use super::MembershipManager;
use super::execute::{COMMIT_TIMEOUT, TRANSFER_TIMEOUT};
use super::facts::Facts;
use super::manager::MembershipState;
use super::plan::{Step, plan};
use crate::node::RETRY_PAUSE;
use crate::peer::{Answer, Ask, LinkError};
use crate::types::error::Error;
use crate::types::id::NodeId;
use crate::types::membership::{ChangeAnswer, ChangeError, MemberChange};

/// How long a request is retried, across elections and other changes.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(15);

/// How long a request is retried while the node that it names lacks log entries. That node may have joined just now.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(3);

/// The request may have reached the leader, but no response has arrived.
struct ResponseLost;

impl MembershipManager {
    /// Has the leader make a change. If the future is dropped, the change may or may not happen.
    pub(crate) async fn change_membership(&self, change: MemberChange) -> Result<(), Error> {
        let started = Instant::now();
        let mut may_have_happened = false;
        loop {
            self.lifecycle.check_running()?;
            match self.send_to_leader(change).await {
                Ok(ChangeAnswer::Done) => return Ok(()),
                Ok(ChangeAnswer::Refused(ChangeError::Behind { .. })) if started.elapsed() < CATCH_UP_TIMEOUT => {}
                // The attempt whose response was lost has removed the node.
                Ok(ChangeAnswer::Refused(ChangeError::NotAMember { .. })) if may_have_happened => return Ok(()),
                Ok(ChangeAnswer::Refused(error)) => return Err(error.into()),
                Ok(ChangeAnswer::NotNow) => {}
                Err(ResponseLost) => may_have_happened = true,
            }

            if started.elapsed() >= REQUEST_TIMEOUT {
                return Err(if may_have_happened { Error::OutcomeUnknown } else { self.lifecycle.no_leader(started) });
            }
            tokio::time::sleep(RETRY_PAUSE).await;
        }
    }

    async fn send_to_leader(&self, change: MemberChange) -> Result<ChangeAnswer, ResponseLost> {
        let Some((leader, address)) = self.raft.leader() else { return Ok(ChangeAnswer::NotNow) };
        if leader == self.raft.id() {
            return Ok(self.change_as_leader(change).await);
        }

        // The leader's own timeouts end sooner.
        let timeout = COMMIT_TIMEOUT + TRANSFER_TIMEOUT;
        match self.links.ask(leader, address.as_deref(), Ask::Change(change), timeout).await {
            Ok(Answer::Changed(answer)) => Ok(answer),
            Err(LinkError::Unreachable { .. } | LinkError::Refused(_)) => Ok(ChangeAnswer::NotNow),
            Ok(_) | Err(LinkError::Lost(_) | LinkError::Timeout(_)) => Err(ResponseLost),
        }
    }

    /// Makes a requested change, if this node leads with a quorum and no other change is in flight.
    pub(crate) async fn change_as_leader(&self, change: MemberChange) -> ChangeAnswer {
        let Some(_changing) = self.lock_if_stable() else { return ChangeAnswer::NotNow };
        if !self.raft.has_recent_quorum() {
            return ChangeAnswer::NotNow;
        }

        let Some(facts) = Facts::of(self, Instant::now()) else { return ChangeAnswer::NotNow };
        let step = match plan(change, &facts, self.voters_max) {
            Ok(Some(step)) => step,
            Ok(None) => return ChangeAnswer::Done,
            Err(error) => return ChangeAnswer::Refused(error),
        };
        if let Err(error) = self.confirm_quorum_after(&facts, &step).await {
            return ChangeAnswer::Refused(error);
        }

        // A leader that is to be removed or demoted only transfers the leadership. The caller then asks the new leader.
        let is_preparation = matches!(step, Step::HandOver { .. }) && !matches!(change, MemberChange::Transfer { .. });
        let has_succeeded = match change {
            MemberChange::Remove { node, .. } if !is_preparation => self.remove(node, &facts, &step).await,
            _ => self.execute(&facts, &step).await,
        };
        if has_succeeded && !is_preparation { ChangeAnswer::Done } else { ChangeAnswer::NotNow }
    }

    /// The record comes first, because `node` asks for it as soon as it is no member. Returns whether `step` has succeeded.
    async fn remove(&self, node: NodeId, facts: &Facts, step: &Step) -> bool {
        if self.removals.record(node).await.is_err() {
            return false;
        }

        let has_succeeded = self.execute(facts, step).await;
        // A change that is still in the log may yet be committed.
        if !has_succeeded
            && matches!(self.membership_state(), MembershipState::Stable)
            && self.raft.member(node).is_some()
        {
            drop(self.removals.forget(node).await);
        }
        has_succeeded
    }
}
