//! This node's handle on Raft: the leader, the members and the end of the log.

use std::collections::BTreeMap;
use std::ops::Deref;
use std::time::Duration;

use openraft::ServerState;
use openraft::async_runtime::WatchReceiver;
use openraft::raft::linearizable_read::LinearizerOption;

use super::QUORUM_SILENCE_MAX;
use crate::raft::Raft;
use crate::types::id::NodeId;
use crate::types::log::{LogIdForm, Peer};

/// openraft's handle, with the queries that the other parts share. Cheap to clone.
#[derive(Clone)]
pub(crate) struct RaftHandle {
    id: NodeId,
    raft: Raft,
}

impl RaftHandle {
    pub(crate) fn new(id: NodeId, raft: Raft) -> Self {
        Self { id, raft }
    }

    pub(crate) fn id(&self) -> NodeId {
        self.id
    }

    /// The leader as far as this node knows, and the address the membership has for it.
    pub(crate) fn leader(&self) -> Option<(NodeId, Option<String>)> {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let id = metrics.current_leader?;
        let address = metrics.membership_config.get_node(&id).map(|peer| peer.address.clone());
        Some((NodeId(id), address))
    }

    /// Returns when `known` is no longer the leader. Never returns after Raft has stopped.
    pub(crate) async fn leader_changed(&self, known: Option<NodeId>) {
        let mut metrics = self.raft.server_metrics();
        if metrics.wait_until(|metrics| metrics.current_leader.map(NodeId) != known).await.is_err() {
            std::future::pending::<()>().await;
        }
    }

    /// The term in which this node leads, if it does.
    pub(crate) fn leading(&self) -> Option<u64> {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        (metrics.state == ServerState::Leader).then_some(metrics.current_term)
    }

    /// Whether a quorum acknowledged this leader lately.
    pub(crate) fn has_recent_quorum(&self) -> bool {
        self.has_quorum_within(QUORUM_SILENCE_MAX)
    }

    /// Whether a quorum acknowledged a message that this leader sent less than `age` ago.
    pub(crate) fn has_quorum_within(&self, age: Duration) -> bool {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        // A lone voter is its own quorum; nobody acknowledges anything to it.
        // Not by `voter_ids`, which builds a set: this runs for every write.
        let mut voters = metrics.membership_config.membership().get_joint_config().iter().flatten().peekable();
        let alone = voters.peek().is_some() && voters.all(|id| *id == self.id.0);
        let acknowledged = || {
            let at = metrics.last_quorum_acked.as_ref();
            at.is_some_and(|at| openraft::Instant::elapsed(&**at) < age)
        };
        metrics.state == ServerState::Leader && (alone || acknowledged())
    }

    /// Turns the leader's heartbeat timer on or off. Without other members, the timer would only wake an idle node.
    pub(crate) fn set_heartbeats(&self, is_enabled: bool) {
        let config = self.raft.runtime_config();
        // Each call of the setter wakes Raft.
        if config.is_heartbeat_enabled() != is_enabled {
            config.heartbeat(is_enabled);
        }
    }

    /// The commit index, once a quorum has confirmed that this node still leads. That takes up to two round trips.
    pub(crate) async fn confirmed_index(&self) -> Option<u64> {
        let read_index = LinearizerOption::new(Some(Duration::ZERO), true).with_wait_timeout(QUORUM_SILENCE_MAX);
        self.raft.get_read_log_id(read_index).await.ok().map(|(log_id, _)| log_id.index())
    }

    /// The index of the last entry in this node's log.
    pub(crate) fn last_stored(&self) -> Option<u64> {
        self.raft.metrics().borrow_watched().last_log_index
    }

    /// All members and their addresses as agreed on.
    pub(crate) fn members(&self) -> BTreeMap<NodeId, Peer> {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        metrics.membership_config.nodes().map(|(id, peer)| (NodeId(*id), peer.clone())).collect()
    }

    pub(crate) fn voter_count(&self) -> usize {
        self.raft.metrics().borrow_watched().membership_config.voter_ids().count()
    }

    /// One member, without copying the others.
    pub(crate) fn member(&self, id: NodeId) -> Option<Peer> {
        self.raft.metrics().borrow_watched().membership_config.get_node(&id.0).cloned()
    }

    /// Founds the cluster with these members; does nothing if that has happened.
    pub(crate) async fn bootstrap(&self, founders: &BTreeMap<u64, String>) {
        if !matches!(self.raft.is_initialized().await, Ok(false)) {
            return;
        }
        let peers: BTreeMap<u64, Peer> =
            founders.iter().map(|(id, address)| (*id, Peer::at(address.clone()))).collect();
        if let Err(error) = self.raft.initialize(peers).await {
            tracing::error!(%error, "cannot write the first entry of the cluster");
        }
    }

    /// Where this node's log ends.
    pub(crate) async fn last_log(&self) -> Option<LogIdForm> {
        let state = self.raft.with_raft_state(|state| state.log_ids.last().map(LogIdForm::from));
        state.await.ok().flatten()
    }
}

impl Deref for RaftHandle {
    type Target = Raft;

    fn deref(&self) -> &Raft {
        &self.raft
    }
}
