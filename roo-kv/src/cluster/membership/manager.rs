//! The state that all membership changes share, and the lock that lets only one of them run at a time.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use openraft::async_runtime::WatchReceiver;
use tokio::time::Instant;

use super::removals::Removals;
use crate::node::advertise::OwnAddress;
use crate::node::{Lifecycle, Node, RaftHandle};
use crate::peer::address_book::AddressBook;
use crate::peer::{Links, Stalls};
use crate::types::id::NodeId;
use crate::types::membership::VotersMax;

/// The state of openraft's membership, which decides whether a change may begin.
pub(super) enum MembershipState {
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
    pub(super) lifecycle: Arc<Lifecycle>,
    pub(super) links: Arc<Links>,
    pub(super) own_address: Arc<OwnAddress>,
    pub(super) book: Arc<AddressBook>,
    pub(super) stalls: Arc<Stalls>,
    pub(crate) removals: Removals,
    /// A member that is silent for this long is removed; `None`: never.
    pub(super) dead_after: Option<Duration>,
    /// How many members vote at most.
    pub(super) voters_max: VotersMax,
    /// Locked while the membership changes.
    pub(super) changing: tokio::sync::Mutex<()>,
    /// The members that did not answer when a node last joined, and when they were asked.
    pub(super) down_at_join: parking_lot::Mutex<BTreeMap<NodeId, Instant>>,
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
            removals: Removals::new(node),
            dead_after: node.member_state.dead_after,
            voters_max,
            changing: tokio::sync::Mutex::default(),
            down_at_join: parking_lot::Mutex::default(),
        }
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

    pub(super) fn membership_state(&self) -> MembershipState {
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
}
