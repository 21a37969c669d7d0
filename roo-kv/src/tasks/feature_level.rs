//! Raises the cluster's feature level once every member announces a higher one.
//!
//! 1. The leader asks every member for its level again: one may have been rolled back since it last spoke.
//! 2. It marks its own data directory, and from then on adds no older release as a member.
//! 3. Every member marks its data directory, which older releases then refuse.
//! 4. It proposes the level with the list of these members. The state machine ignores that if the cluster has any other.
//!
//! So no member can run an older release by the time that the level is in effect, whichever step a crash interrupts. A node
//! that joins later marks its directory before it stores the leader's first entry or snapshot.
//!
//! A stored level below [`OLDEST_LEVEL`](crate::OLDEST_LEVEL) rises in the same way, because members of the previous release
//! refuse writes that need more than the stored level.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use openraft::async_runtime::WatchReceiver;

use crate::node::{ATTEMPT_PATIENCE, Node, RETRY_PAUSE};
use crate::peer::{Answer, Ask};
use crate::types::command::{Command, Reply};
use crate::types::id::NodeId;
use crate::types::level::{FEATURE_LEVEL, FIRST_LEVEL};
use crate::types::log::Peer;

/// Between checks while Raft reports no change, and after an attempt that failed.
const PAUSE: Duration = Duration::from_millis(250);

/// Runs until the cluster has the highest level of this release, or the node stops.
pub(crate) async fn run(node: Arc<Node>) {
    tokio::select! {
        biased;
        () = node.lifecycle.stop.cancelled() => {}
        () = raise_when_possible(&node) => {}
    }
}

async fn raise_when_possible(node: &Node) {
    let mut metrics = node.raft.metrics();
    while node.levels.stored() < FEATURE_LEVEL {
        let is_due = node.raft.has_recent_quorum() && next_level(node, &node.raft.members()).is_some();
        if is_due && let Err(reason) = raise(node).await {
            tracing::debug!(reason, "cannot raise the feature level yet");
            tokio::time::sleep(PAUSE).await;
        }
        // The metrics change with every entry, and report a change at once when Raft has stopped.
        tokio::time::sleep(RETRY_PAUSE).await;
        drop(tokio::time::timeout(PAUSE, WatchReceiver::changed(&mut metrics)).await);
    }
}

/// The lowest level that the members announce, if all are reachable and it is above the stored one.
fn next_level(node: &Node, members: &BTreeMap<NodeId, Peer>) -> Option<u8> {
    let lowest = members.keys().map(|id| node.announced_level(*id)).min().flatten();
    lowest.filter(|level| *level > node.levels.stored())
}

async fn raise(node: &Node) -> Result<(), String> {
    let members = node.raft.members();
    // Every directory has the first level, so this only refreshes the announcements.
    mark_others(node, &members, FIRST_LEVEL).await?;
    let level = next_level(node, &members).ok_or("a member announces a lower level now")?;
    node.levels.mark(level).await.map_err(|error| format!("cannot mark the data directory: {error}"))?;
    mark_others(node, &members, level).await?;
    let marked = members.keys().map(|id| id.0).collect();
    match node.proposer.write(Command::RaiseLevel { level, marked }).await.map_err(|error| error.to_string())? {
        Reply::Level { level: now } if now >= level => {
            tracing::info!(
                feature_level = level,
                "enabled the features of this level; nodes of releases without them cannot join"
            );
            Ok(())
        }
        _ => Err("a node has joined meanwhile".to_owned()),
    }
}

async fn mark_others(node: &Node, members: &BTreeMap<NodeId, Peer>, level: u8) -> Result<(), String> {
    let marking = members.iter().filter(|(id, _)| **id != node.id()).map(|(id, peer)| async move {
        match node.links.ask(*id, Some(&peer.address), Ask::MarkLevel { level }, ATTEMPT_PATIENCE).await {
            Ok(Answer::Marked) => Ok(()),
            Ok(_) => Err(format!("node {id}: unexpected response")),
            Err(error) => Err(format!("node {id}: {error}")),
        }
    });
    join_all(marking.collect::<Vec<_>>()).await.into_iter().collect()
}
