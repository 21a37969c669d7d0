//! A leader that is the only voter never overrules a node with another history.
//!
//! For example, the first machine of a cluster returns from a snapshot that was taken before the other nodes joined. It
//! elects itself, so its quorum proves nothing. The later members neither believe that they were removed nor set their data
//! aside. They tell the lone leader, both sides report each other, and a person chooses.
//!
//! If the later members have a quorum without the lone leader, the lone leader yields to them as after any [`fork`].

use std::sync::Arc;
use std::time::Duration;

use super::fork;
use crate::node::diverged::{DivergedPeer, Side};
use crate::node::{ATTEMPT_PATIENCE, Node};
use crate::peer::{Answer, Ask, Summary};
use crate::types::id::NodeId;

/// Between two comparisons with a lone leader that has diverged.
const INTERVAL: Duration = Duration::from_secs(2);

/// Keeps the reports of both sides current. Runs until the node stops.
pub(crate) async fn run(node: Arc<Node>) {
    let comparing = async {
        loop {
            node.lifecycle.pause(INTERVAL).await;
            for peer in node.diverged.list() {
                if peer.side == Side::LoneLeader {
                    may_follow(&node, peer.id, Some(&peer.address)).await;
                }
            }
        }
    };
    node.lifecycle.stop.run_until_cancelled(comparing).await;
}

/// Whether `peer` may decide about this node's membership and data. False if the peer does not answer, or is a lone leader
/// with another history. Both nodes then record the conflict.
pub(crate) async fn may_follow(node: &Node, peer: NodeId, address: Option<&str>) -> bool {
    let summary = match node.links.ask(peer, address, Ask::Summary, ATTEMPT_PATIENCE).await {
        Ok(Answer::Summary(summary)) if summary.cluster == node.identity.cluster() => summary,
        _ => return false,
    };

    if summary.has_single_voter() {
        let committed = fork::last_committed(node);
        match node.links.ask(peer, address, Ask::History, ATTEMPT_PATIENCE).await {
            Ok(Answer::History(Some(history))) if fork::differs_from(node, committed, &history) => {
                record(node, peer, Side::LoneLeader, summary);
                let notice = Ask::Diverged(Box::new(node.summary()));
                drop(node.links.ask(peer, address, notice, ATTEMPT_PATIENCE).await);
                return false;
            }
            Ok(Answer::History(Some(_))) => {}
            // A learner only passes on what its leader says.
            Ok(Answer::History(None)) if summary.nodes > 1 => {}
            _ => return false,
        }
    }

    node.diverged.forget(peer);
    true
}

/// Records that `peer` is on the other side of the conflict.
pub(crate) fn record(node: &Node, peer: NodeId, side: Side, summary: Summary) {
    let Some(address) = node.book.address(peer) else { return };
    if node.diverged.record(DivergedPeer { id: peer, address: address.clone(), side, summary }) {
        tracing::error!(
            address,
            "a peer has another history of this cluster, as after a machine was restored from a snapshot; both nodes keep \
             their data. Follow `roo doctor` to keep one history"
        );
    }
}

/// Whether this node is a lone leader that must refuse a request, because the answer would mix the two histories.
pub(crate) fn refuses(node: &Node, peer: NodeId, ask: &Ask) -> bool {
    let is_lone_leader = || node.raft.leading().is_some() && node.raft.voter_count() == 1;
    match ask {
        // A vote from a log that has lost entries could elect a node that lacks acknowledged writes.
        Ask::Vote(_) | Ask::PreVote(_) if node.raft.member(peer).is_none() => is_lone_leader(),
        // A later member that has restarted finds the conflict again through this answer.
        Ask::IsMember { .. } => false,
        // The comparison goes on, and a leader with a real quorum may overrule this node.
        Ask::History | Ask::Diverged(_) | Ask::Append(_) | Ask::SnapshotOffset { .. } | Ask::Progress { .. } => false,
        _ => node.diverged.side_of(peer) == Some(Side::LaterMember) && is_lone_leader(),
    }
}
