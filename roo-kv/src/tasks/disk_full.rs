//! What a node does about a disk that fills up: a leader without room hands over to a voter that has some.

use std::sync::Arc;
use std::time::Duration;

use crate::node::{ATTEMPT_PATIENCE, Node};
use crate::peer::{Answer, Ask};
use crate::raft::Room;
use crate::runtime::blocking;

/// Between looks.
const PAUSE: Duration = Duration::from_millis(500);

/// So much free space outlasts a longer pause.
const AMPLE_BYTES: u64 = 4 << 30;
const AMPLE_PAUSE: Duration = Duration::from_secs(4);

/// Runs until the node stops.
pub(crate) async fn watch(node: Arc<Node>) {
    let mut next = node.lifecycle.next_urgent_check(PAUSE);
    loop {
        tokio::select! {
            biased;
            () = node.lifecycle.stop.cancelled() => return,
            () = tokio::time::sleep_until(next) => {}
        }
        let log = node.log.clone();
        let free = blocking(move || Ok(log.look_for_room())).await;
        if free.is_ok() && node.log.room() != Room::Enough && node.raft.leading().is_some() {
            hand_over(&node).await;
        }

        next = match free {
            Ok(Some(AMPLE_BYTES..)) => node.lifecycle.next_check(AMPLE_PAUSE),
            _ => node.lifecycle.next_urgent_check(PAUSE),
        };
    }
}

async fn hand_over(node: &Node) {
    let status = node.lifecycle.status.borrow().clone();
    let voters = status.members.iter().filter(|member| member.voter && member.reachable && member.id != node.id());
    for voter in voters {
        let asked = node.links.ask(voter.id, Some(&voter.address), Ask::Room, ATTEMPT_PATIENCE).await;
        if matches!(asked, Ok(Answer::Room(true))) {
            tracing::warn!(successor = %voter.id, "the disk is full; transferring leadership");
            if let Err(error) = node.raft.trigger().transfer_leader(voter.id.0).await {
                tracing::debug!(%error, "cannot transfer leadership");
            }
            return;
        }
    }
}
