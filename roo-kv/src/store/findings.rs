//! What a node knows to be wrong with its cluster or its data directory.

use std::path::PathBuf;

use super::Store;
use super::data_dir::WAL;
use crate::cluster::superseded;
use crate::raft::Room;
use crate::types::id::{ClusterId, NodeId};
use crate::types::wait::Wait;

impl Store {
    /// The other clusters that this node has recently met among its peers, each with the address of one of its nodes. No I/O.
    #[must_use]
    pub fn foreign_clusters(&self) -> Vec<(ClusterId, String)> {
        self.node.handshake.foreign_clusters().into_iter().map(|it| (it.meeting.cluster, it.meeting.address)).collect()
    }

    /// The nodes, the routes and the time of the last write of this cluster, and of the
    /// [foreign cluster](Self::foreign_clusters) at `address`. No I/O.
    #[must_use]
    pub fn foreign_cluster_comparison(&self, address: &str) -> String {
        self.cluster.diagnostics.foreign_cluster_comparison(&self.node, address)
    }

    /// How to end the conflict with the node at `address`, which is in one of the
    /// [`foreign_clusters`](Self::foreign_clusters). No I/O.
    #[must_use]
    pub fn foreign_cluster_fix(&self, address: &str) -> String {
        self.cluster.diagnostics.foreign_cluster_fix(&self.node, address)
    }

    /// The peers that keep another history of this node's own cluster, as after its first node has returned from an old
    /// snapshot. The wait compares both sides, and says how to keep one. No I/O.
    #[must_use]
    pub fn diverged_peers(&self) -> Vec<(NodeId, Wait)> {
        let peers = self.node.diverged.list();
        peers.iter().map(|peer| (peer.id, self.cluster.diagnostics.choice_of_history(&self.node, peer))).collect()
    }

    /// Sets the prefix of the keys that a [comparison](Self::foreign_cluster_comparison) counts as routes. Only the first
    /// call has an effect.
    pub fn set_route_prefix(&self, prefix: &'static str) {
        self.node.route_prefix.get_or_init(|| prefix);
    }

    /// The peers that run on two machines at once, each with both addresses. No I/O.
    #[must_use]
    pub fn duplicate_nodes(&self) -> Vec<(NodeId, [String; 2])> {
        self.node.handshake.processes.duplicates()
    }

    /// Whether a node is up at the address of this member, but has another secret than this node. No I/O.
    #[must_use]
    pub fn has_other_secret(&self, member: NodeId) -> bool {
        self.node.members_with_other_secret().iter().any(|it| it.id == member)
    }

    /// Why this node's state stays outdated until a person acts, if it does. A mere loss of the quorum is no such cause.
    /// No I/O.
    #[must_use]
    pub fn outdated_because(&self) -> Option<&'static str> {
        self.cluster.diagnostics.outdated_because(&self.node)
    }

    /// Whether the leader has said that somebody removed this node. It stays out until it is restarted. No I/O.
    #[must_use]
    pub fn was_removed(&self) -> bool {
        self.node.member_state.was_removed.load(std::sync::atomic::Ordering::Relaxed)
    }

    /// Whether this node cannot store entries: its store has failed or makes no progress, or its disk has no space for the
    /// log or for the leader's snapshot. A lack of progress counts ten seconds after a call has first noticed it. No I/O.
    #[must_use]
    pub fn cannot_store(&self) -> bool {
        let has_failed = matches!(self.node.lifecycle.status.borrow().phase, crate::Phase::Failed { .. });
        has_failed
            || self.node.is_overdue() && self.node.watchdog.is_stalled()
            || match self.node.log.room() {
                Room::Enough => false,
                Room::Little => !self.is_current(),
                Room::None => true,
            }
    }

    /// The directories into which this node has moved data after a rescue or a fork. Lists the data directory.
    #[must_use]
    pub fn set_aside_directories(&self) -> Vec<PathBuf> {
        superseded::list(self.node.identity.disk(), &self.node.data_dir).unwrap_or_default()
    }

    /// Whether the log was deleted while this node runs, so that the next start would not find the data. Lists the log's
    /// directory.
    #[must_use]
    pub fn is_data_deleted(&self) -> bool {
        match self.node.identity.disk().list(&self.node.data_dir.join(WAL)) {
            // The log of a new node has no file yet.
            Ok(files) => files.is_empty() && self.node.freshness.applied().is_some(),
            Err(error) => error.kind() == std::io::ErrorKind::NotFound,
        }
    }
}
