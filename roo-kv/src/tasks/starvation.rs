//! Keeps a node that is short of CPU from replacing a leader that still works.
//!
//! Such a node cannot tell the leader's delays from its own and would lead no better, and an election among starved nodes
//! stops writes for seconds. So it gives a connected leader more time than the election timeout.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep};

use crate::node::Node;
use crate::raft::ELECTION_MS;

const INTERVAL: Duration = Duration::from_millis(200);
/// A node is starved for [`STARVED_FOR`] after a timer was this late.
const LATENESS_MAX: Duration = Duration::from_millis(ELECTION_MS.start);
const STARVED_FOR: Duration = Duration::from_mins(1);
/// How long a starved node waits for a leader that returns no read index.
const LEADER_TIMEOUT: Duration = Duration::from_secs(3);

/// Runs until the node stops.
pub(crate) async fn run(node: Arc<Node>) {
    let mut late_at = None;
    loop {
        let began = Instant::now();
        let Some(()) = node.lifecycle.stop.run_until_cancelled(sleep(INTERVAL)).await else { return };
        if began.elapsed() > INTERVAL + LATENESS_MAX {
            late_at = Some(Instant::now());
        }
        let defers = late_at.is_some_and(|at| at.elapsed() < STARVED_FOR)
            && node.failover.is_leader_connected()
            && node.freshness.reached_leader_within(LEADER_TIMEOUT);
        node.failover.allow_campaigns(!defers && !node.log.is_damaged());
    }
}
