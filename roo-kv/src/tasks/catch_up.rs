//! Declares the node current once it has applied the leader's commit index: after its start, and after it fell behind.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::{sleep, timeout};

use crate::node::freshness::LAG_MAX;
use crate::node::{ATTEMPT_PATIENCE, Node, RETRY_PAUSE};
use crate::peer::{Answer, Ask, ReadAnswer};
use crate::types::status::{Phase, Status};

/// How long a node that starts waits for a leader before it serves its own last state.
const LEADER_WAIT: Duration = Duration::from_secs(3);

/// Runs until the node stops.
pub(crate) async fn run(node: Arc<Node>) {
    let both = futures_util::future::join(keep_current(&node), serve_without_leader(&node));
    node.lifecycle.stop.run_until_cancelled(both).await;
    // A store that has failed right after its start is shut down, but its process goes on serving.
    if matches!(node.lifecycle.status.borrow().phase, Phase::Failed { .. }) {
        node.freshness.serve_own_state();
    }
}

fn has_leader(status: &Status) -> bool {
    status.leader.is_some() && !matches!(status.phase, Phase::Failed { .. })
}

async fn keep_current(node: &Node) {
    let mut is_current = node.freshness.is_current.subscribe();
    loop {
        while catch_up(node).await.is_none() {
            sleep(RETRY_PAUSE).await;
        }
        node.freshness.set_current();
        drop(is_current.wait_for(|is_current| !is_current).await);
    }
}

async fn catch_up(node: &Node) -> Option<()> {
    has_leader(&node.lifecycle.status.borrow()).then_some(())?;
    apply_read_index(node).await?;
    if node.log.is_damaged() {
        finish_refill(node).await?;
    }
    // For what was committed in the meantime.
    apply_read_index(node).await
}

async fn apply_read_index(node: &Node) -> Option<()> {
    let ReadAnswer::At(index) = node.reader.reads.answer().await? else { return None };
    timeout(LAG_MAX, node.reader.applied(index)).await.ok()
}

/// Lets a node with a damaged log vote again. It needs the leader's whole log, because the leader may have counted its
/// lost acknowledgements for entries that were not committed yet.
async fn finish_refill(node: &Node) -> Option<()> {
    let (leader, address) = node.raft.leader()?;
    let answer = node.links.ask(leader, address.as_deref(), Ask::LastLog, ATTEMPT_PATIENCE).await;
    let Ok(Answer::LastLog(Some(last))) = answer else { return None };
    timeout(LAG_MAX, node.reader.applied(Some(last.index))).await.ok()?;
    if let Err(error) = node.log.set_refilled().await {
        tracing::warn!(%error, "cannot record that the log is refilled; retrying");
        sleep(LAG_MAX).await;
        return None;
    }
    node.raft.runtime_config().elect(true);
    tracing::info!("the leader has refilled the damaged log");
    Some(())
}

async fn serve_without_leader(node: &Node) {
    // Counted in steps, so that a pause of the process does not use up the wait.
    const STEP: Duration = Duration::from_millis(100);
    let mut waited = Duration::ZERO;
    while node.freshness.serving_revision.borrow().is_none() {
        sleep(STEP).await;
        waited = if has_leader(&node.lifecycle.status.borrow()) { Duration::ZERO } else { waited + STEP };
        if waited >= LEADER_WAIT && node.freshness.serve_own_state() {
            tracing::info!("there is no leader; serving this node's last state");
        }
    }
}
