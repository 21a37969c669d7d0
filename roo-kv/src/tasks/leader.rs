//! What the leader does on its own: caring for the membership and ending leases.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use futures_util::{StreamExt, stream};
use tokio::time::Instant;

use crate::cluster::membership::MembershipManager;
use crate::node::Node;
use crate::state;
use crate::types::command::{Command, Reply};
use crate::types::id::LeaseId;

/// Between looks.
const PAUSE: Duration = Duration::from_millis(200);

/// Of the leases that end together, so many are written at a time: other writes find their place between them.
const TIME_OUTS_AT_ONCE: usize = 512;

/// A new leader takes so many leases over at a time: its heartbeats go out between them.
const TAKEN_AT_ONCE: usize = 1024;

/// Runs until the node stops; acts only while the node leads.
pub(crate) async fn run(node: Arc<Node>, membership: Arc<MembershipManager>) {
    let stop = node.lifecycle.stop.clone();
    // The term in which the node leads, and since when a quorum has acknowledged it without a break.
    let mut reign: Option<(u64, Instant)> = None;
    loop {
        tokio::select! {
            biased;
            () = stop.cancelled() => return,
            () = tokio::time::sleep_until(next_check(&node)) => {}
        }
        match node.raft.leading() {
            // Only a leader whose word counts may judge who is away and what has ended.
            Some(term) if node.raft.has_recent_quorum() => {
                let (_, since) = reign.filter(|(known, _)| *known == term).unwrap_or((term, Instant::now()));
                reign = Some((term, since));
                end_leases(&node, term).await;
                membership.reconcile(since).await;
            }
            Some(_) => {
                reign = None;
                // Nobody can keep them alive meanwhile.
                node.lessor.clock.postpone_expiries(Instant::now());
            }
            None => {
                reign = None;
                node.lessor.clock.step_down();
            }
        }
        if reign.is_none() {
            membership.forget_stalls();
        }
    }
}

/// A lease ends as promptly on a lone node as in a cluster.
fn next_check(node: &Node) -> Instant {
    let knows_leases = node.raft.leading().is_some_and(|term| node.lessor.knows_leases(term));
    let next = if knows_leases { node.lifecycle.next_check(PAUSE) } else { node.lifecycle.next_urgent_check(PAUSE) };
    let prompt = Instant::now() + PAUSE;
    if next > prompt && node.lessor.clock.has_deadline_by(next) { prompt } else { next }
}

async fn end_leases(node: &Arc<Node>, term: u64) {
    if !node.lessor.knows_leases(term) && !take_over_leases(node, term).await {
        return;
    }
    let ended = node.lessor.clock.take_expired(Instant::now());
    if !ended.is_empty() {
        node.lifecycle.tracker.spawn(time_out(Arc::clone(node), term, ended));
    }
}

async fn time_out(node: Arc<Node>, term: u64, leases: Vec<LeaseId>) {
    let node = &node;
    let leads = |_: &LeaseId| std::future::ready(node.lessor.knows_leases(term) && !node.lifecycle.stop.is_cancelled());
    let end = |id| async move {
        let ended = node.proposer.write(Command::LeaseTimeOut { id, term }).await;
        match ended {
            Ok(Reply::LeaseEndedAt { .. } | Reply::LeaseNotFound { .. }) => node.lessor.clock.remove(id),
            _ => node.lessor.clock.retry_expiry(id),
        }
    };
    stream::iter(leases).take_while(leads).for_each_concurrent(TIME_OUTS_AT_ONCE, end).await;
}

async fn take_over_leases(node: &Arc<Node>, term: u64) -> bool {
    node.lessor.clock.start_loading(term, node.view.times_replaced());
    // Everything that was committed before this leadership must be applied, or a lease could be missed.
    let Some(index) = node.raft.confirmed_index().await else { return false };
    node.reader.applied(Some(index)).await;
    load_leases(node, term).await.inspect_err(|error| tracing::error!(%error, "cannot read the leases")).is_ok()
}

async fn load_leases(node: &Node, term: u64) -> io::Result<()> {
    let mut after = None;
    loop {
        // Of the present state each time: one that has ended meanwhile must not come back.
        let page = state::leases_after(&node.view.state().records, after, TAKEN_AT_ONCE)?;
        let leases = page.iter().map(|(id, record)| (*id, Duration::from_millis(record.ttl_ms)));
        node.lessor.clock.load(term, leases, Instant::now());
        if page.len() < TAKEN_AT_ONCE {
            node.lessor.clock.finish_loading(term, Instant::now());
            return Ok(());
        }
        after = page.last().map(|(id, _)| *id);
        tokio::task::yield_now().await;
    }
}
