//! Applies a read index twice a second, which is what makes a node current. A single node does so once a second.

use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use tokio::time::{Instant, sleep, timeout, timeout_at};

use crate::cluster::fork;
use crate::node::diverged::Side;
use crate::node::{ATTEMPT_PATIENCE, Node};
use crate::peer::{Answer, Ask, ReadAnswer};
use crate::types::status::{Phase, Status};

/// How long a node that starts waits for a leader before it serves its own last state.
const LEADER_WAIT: Duration = Duration::from_secs(3);

/// How long it waits in all, if there is a leader but it cannot catch up.
const CATCH_UP_WAIT: Duration = Duration::from_secs(10);

/// Between two requests for a read index, while the node is current and while it is not.
const INTERVAL: Duration = Duration::from_millis(500);
const RETRY_INTERVAL: Duration = Duration::from_millis(100);

/// Between two comparisons of a current node's history with the leader's.
const COMPARE_INTERVAL: Duration = Duration::from_secs(5);

/// After this time a newer read index is requested.
const APPLY_TIMEOUT: Duration = Duration::from_secs(2);

/// Runs until the node stops.
pub(crate) async fn run(node: Arc<Node>) {
    let all = futures_util::future::join3(keep_current(&node), serve_last_state(&node), compare_histories(&node));
    node.lifecycle.stop.run_until_cancelled(all).await;
    // A store that has failed right after its start is shut down, but its process goes on serving.
    if matches!(node.lifecycle.status.borrow().phase, Phase::Failed { .. }) {
        node.freshness.serve_own_state();
    }
}

fn has_leader(status: &Status) -> bool {
    status.leader.is_some() && !matches!(status.phase, Phase::Failed { .. })
}

/// The requests of a current node overlap, so that it stays current on slow links.
async fn keep_current(node: &Node) {
    let mut in_flight = FuturesUnordered::new();
    loop {
        let (leader, is_current) = (node.raft.leader().map(|(id, _)| id), node.freshness.is_current());
        if is_current || in_flight.is_empty() {
            in_flight.push(catch_up(node));
        }
        let finishing = async {
            while in_flight.next().await.is_some() {}
            node.raft.leader_changed(leader).await;
        };
        let next = if is_current { node.lifecycle.next_check(INTERVAL) } else { Instant::now() + RETRY_INTERVAL };
        drop(timeout_at(next, finishing).await);
    }
}

async fn catch_up(node: &Node) -> Option<()> {
    // A lone leader confirms reads for a node of another history until that node has told it of the conflict.
    if node.raft.leader().is_some_and(|(leader, _)| node.diverged.side_of(leader) == Some(Side::LoneLeader)) {
        return None;
    }
    // The backlog first, so that the node starts to serve with what was committed in the meantime.
    if !node.freshness.is_current() {
        let (applied, agrees) =
            futures_util::future::join(apply_read_index(node), fork::agrees_with_leader(node)).await;
        applied.filter(|()| agrees)?;
    }
    if node.log.is_damaged() {
        finish_refill(node).await?;
    }
    let requested = Instant::now();
    apply_read_index(node).await?;
    node.freshness.record_applied(requested);
    let has_peers = node.lifecycle.status.borrow().members.len() > 1;
    node.activity.record_quorum(requested, node.view.state().meta.applied, has_peers);
    Some(())
}

/// The other nodes may return from snapshots so fast that this node stays current.
async fn compare_histories(node: &Node) {
    loop {
        node.lifecycle.pause(COMPARE_INTERVAL).await;
        fork::agrees_with_leader(node).await;
    }
}

async fn apply_read_index(node: &Node) -> Option<()> {
    let ReadAnswer::At(index) = node.reader.reads.answer().await? else { return None };
    node.freshness.record_answer();
    timeout(APPLY_TIMEOUT, node.reader.applied(index)).await.ok()
}

/// Lets a node with a damaged log vote again. It needs the leader's whole log, because the leader may have counted its
/// lost acknowledgements for entries that were not committed yet.
async fn finish_refill(node: &Node) -> Option<()> {
    let (leader, address) = node.raft.leader()?;
    let answer = node.links.ask(leader, address.as_deref(), Ask::LastLog, ATTEMPT_PATIENCE).await;
    let Ok(Answer::LastLog(Some(last))) = answer else { return None };
    timeout(APPLY_TIMEOUT, node.reader.applied(Some(last.index))).await.ok()?;
    if let Err(error) = node.log.set_refilled().await {
        tracing::warn!(%error, "cannot record that the log is refilled; retrying");
        sleep(APPLY_TIMEOUT).await;
        return None;
    }
    node.raft.runtime_config().elect(true);
    tracing::info!("the leader has refilled the damaged log");
    Some(())
}

async fn serve_last_state(node: &Node) {
    // Counted in steps, so that a pause of the process does not use up the wait.
    const STEP: Duration = Duration::from_millis(100);
    let (mut waited, mut leaderless) = (Duration::ZERO, Duration::ZERO);
    while node.freshness.serving_revision.borrow().is_none() {
        sleep(STEP).await;
        waited += STEP;
        leaderless = if has_leader(&node.lifecycle.status.borrow()) { Duration::ZERO } else { leaderless + STEP };
        if (leaderless >= LEADER_WAIT || waited >= CATCH_UP_WAIT) && node.freshness.serve_own_state() {
            tracing::info!("cannot catch up with a leader; serving this node's last state");
        }
    }
}
