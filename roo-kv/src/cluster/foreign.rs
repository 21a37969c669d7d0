//! Asks foreign clusters for their summaries, and decides whether this node yields to a rescue of its cluster.
//!
//! A node yields only if nothing speaks against the rescue. It keeps its data in two cases:
//!
//! - Its cluster has [worked](crate::raft::Activity) after the rescue was run.
//! - The node on which the rescue was run is still a member of this cluster, so the rescue ran on a copy of that node.
//!
//! A clock that was set since makes earlier work seem to follow the rescue. So work does not count if its
//! [position](crate::raft::Position) in the log shows that the rescued node took part in it.
//!
//! Other members may know more than this node, so it asks them for [`EVIDENCE_WAIT`] first. Both clusters then report
//! each other, and a person chooses.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::future::join_all;
use tokio::time::{Instant, sleep};

use crate::node::foreign::Meeting;
use crate::node::{Ending, Node};
use crate::peer::identity::RescueRecord;
use crate::peer::{Answer, Ask};
use crate::raft::{ActivityTimes, ORDINARY_START};
use crate::runtime::{blocking, wall_clock_ms};
use crate::types::error::superseded;
use crate::types::id::{ClusterId, NodeId};

/// The least time between two requests for a summary.
const SUMMARY_PAUSE: Duration = Duration::from_secs(1);
/// A request to an address first connects to it.
const SUMMARY_TIMEOUT: Duration = Duration::from_millis(2500);

/// A node asks the other members for at least this long, and at least this often, before it yields.
const EVIDENCE_WAIT: Duration = Duration::from_secs(4);
const EVIDENCE_ROUNDS_MIN: u32 = 3;
const EVIDENCE_PAUSE: Duration = Duration::from_millis(250);
const EVIDENCE_TIMEOUT: Duration = Duration::from_millis(1500);

/// Why a cluster keeps its data although it was rescued.
#[derive(Debug, thiserror::Error)]
enum Objection {
    #[error("this cluster has worked on since the rescue")]
    WorkedOn,
    #[error("the rescue ran on a copy of node {0}, which is still running")]
    Copy(NodeId),
}

/// What a node of another cluster has reported.
struct Report {
    /// The rescues that led to its cluster, by this machine's clock.
    rescues: Vec<RescueRecord>,
    /// How far its clock is from this machine's.
    clock_difference: Duration,
}

/// Runs until the node stops.
pub(crate) async fn run(node: Arc<Node>) {
    node.lifecycle.stop.run_until_cancelled(follow_meetings(&node)).await;
}

async fn follow_meetings(node: &Node) {
    loop {
        node.handshake.foreign.met().await;
        for foreign in node.handshake.foreign.list() {
            let Some(report) = request_summary(node, &foreign.meeting).await else { continue };
            if foreign.is_open_rescue() {
                decide(node, &foreign.meeting, &report).await;
            }
        }
        // Whether this node is outdated may have changed, and the health check waits for the status.
        node.lifecycle.status.send_modify(|_| ());
        sleep(SUMMARY_PAUSE).await;
    }
}

/// Stores the summary of the other cluster. Returns `None` if it does not answer.
async fn request_summary(node: &Node, meeting: &Meeting) -> Option<Report> {
    let expected = meeting.node?;
    match node.links.ask_address(&meeting.address, Ask::Summary, SUMMARY_TIMEOUT).await {
        Ok((_, Answer::Summary(summary))) if summary.cluster == Some(meeting.cluster) => {
            let rescues = summary.timeline.own_rescues();
            let clock_difference = Duration::from_millis(summary.timeline.now.abs_diff(wall_clock_ms()));
            node.handshake.foreign.set_summary(meeting.cluster, summary);
            Some(Report { rescues, clock_difference })
        }
        _ => {
            tracing::debug!(node = %expected, address = meeting.address, "a node of another cluster sent no summary");
            None
        }
    }
}

async fn decide(node: &Node, meeting: &Meeting, report: &Report) {
    let (Some(own), Some(peer)) = (node.identity.cluster(), meeting.node) else { return };
    let recorded = report.rescues.iter().find(|rescue| rescue.former == own).copied();
    // The record of a rescue may be missing, as in data from releases up to 0.8.0. A cluster that has worked
    // just now keeps its data then.
    let just_now = wall_clock_ms().saturating_sub(ORDINARY_START.as_secs() * 1000);
    let rescue = recorded.unwrap_or(RescueRecord { former: own, node: peer, at: just_now, position: None });

    let Some(objection) = wait_for_objection(node, rescue, report.clock_difference).await else {
        return yield_to(node, own, peer, meeting).await;
    };
    // The objection must outlast a restart and the copy's original, but must not count against a later rescue.
    let after_rescue = wall_clock_ms().min(rescue.at + EVIDENCE_WAIT.as_secs() * 1000);
    let position = rescue.position.map(|position| position.after(ORDINARY_START));
    node.activity.learn(ActivityTimes { written: None, worked: Some(after_rescue), position });
    node.lifecycle.holds_writes.store(false, Ordering::Relaxed);

    let is_copy = matches!(objection, Objection::Copy(_)) || ask_members(node, own).await.contains(&rescue.node);
    node.handshake.foreign.refuse_rescue(meeting.cluster, is_copy);
    tracing::error!(
        address = meeting.address, other = %meeting.cluster, %own,
        "a peer was rescued from this cluster, but {objection}; both clusters keep their data. Follow `roo doctor` to \
         keep one of them"
    );
}

async fn wait_for_objection(node: &Node, rescue: RescueRecord, clock_difference: Duration) -> Option<Objection> {
    if rescue.node == node.id() {
        return Some(Objection::Copy(rescue.node));
    }

    let began = Instant::now();
    let mut rounds = 0;
    loop {
        if node.activity.times().worked > Some(rescue.at) && !has_seen_all_work(node, rescue, clock_difference) {
            return Some(Objection::WorkedOn);
        }
        if rounds >= EVIDENCE_ROUNDS_MIN && began.elapsed() >= EVIDENCE_WAIT {
            return None;
        }
        // Lost nodes that return together may elect a leader. A write would keep them from joining the rescued node.
        node.lifecycle.holds_writes.store(true, Ordering::Relaxed);
        if ask_members(node, rescue.former).await.contains(&rescue.node) {
            return Some(Objection::Copy(rescue.node));
        }
        rounds += 1;
        sleep(EVIDENCE_PAUSE).await;
    }
}

/// Whether the rescued node took part in all known work of this cluster, whatever the stored times say.
fn has_seen_all_work(node: &Node, rescue: RescueRecord, clock_difference: Duration) -> bool {
    let (Some(work), Some(rescued)) = (node.activity.times().position, rescue.position) else { return false };
    let rescue_age = Duration::from_millis(wall_clock_ms().saturating_sub(rescue.at));
    if node.activity.has_seen_work_within(rescue_age) {
        return false;
    }

    // Nodes that return from snapshots write under old terms again, so an earlier term does not overrule clocks that agree.
    let has_same_leader = work.entry.term == rescued.entry.term && work.entry.node == rescued.entry.node;
    (has_same_leader || clock_difference > ORDINARY_START) && work < rescued.after(ORDINARY_START)
}

/// Learns the activity that the other members know of. Returns the members that still belong to the cluster `own`.
async fn ask_members(node: &Node, own: ClusterId) -> Vec<NodeId> {
    let others = node.raft.members().into_iter().filter(|(id, _)| *id != node.id());
    let requests = others.map(|(id, peer)| async move {
        let asked = wall_clock_ms();
        match node.links.ask(id, Some(&peer.address), Ask::Summary, EVIDENCE_TIMEOUT).await {
            Ok(Answer::Summary(summary)) if summary.cluster == Some(own) => {
                node.activity.learn(summary.timeline.own_activity(asked));
                Some(id)
            }
            _ => None,
        }
    });
    join_all(requests).await.into_iter().flatten().collect()
}

/// Restarts this node, which then sets its data aside and joins the rescued cluster.
async fn yield_to(node: &Node, own: ClusterId, peer: NodeId, meeting: &Meeting) {
    // The rescued node need not be among the configured peers.
    node.book.learn(peer, &meeting.address);

    let identity = Arc::clone(&node.identity);
    let by = meeting.cluster;
    match blocking(move || identity.supersede(by)).await {
        Ok(()) => node.lifecycle.end(Ending { reason: superseded(own, by), restart: true }),
        Err(error) => {
            node.lifecycle.holds_writes.store(false, Ordering::Relaxed);
            tracing::error!(%error, "cannot record that the cluster was rescued without this node");
        }
    }
}
