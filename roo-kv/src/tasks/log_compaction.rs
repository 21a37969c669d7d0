//! Keeps the log short without an operator: takes a snapshot when one is due and lets go of the log before it.

use std::sync::Arc;
use std::time::Duration;

use openraft::async_runtime::WatchReceiver;
use tokio::time::Instant;

use crate::node::Node;
use crate::snapshot::LogMeter;
use crate::types::id::NodeId;

/// Between looks, and between the steps in which a long log goes.
const PAUSE: Duration = Duration::from_millis(250);
const STEP_PAUSE: Duration = Duration::from_millis(50);

/// What is older leaves the log, even if there is room for it: within twice this time, unless a node catches up.
const AGE_MAX: Duration = Duration::from_hours(24);

/// Runs until the node stops.
pub(crate) async fn run(node: Arc<Node>, meter: Arc<LogMeter>) {
    let stop = node.lifecycle.stop.clone();
    let mut purged = None;
    let mut last_applied = None;
    let mut next = node.lifecycle.next_urgent_check(PAUSE);
    let mut age = Age::new(Instant::now());
    loop {
        tokio::select! {
            biased;
            () = stop.cancelled() => return,
            () = tokio::time::sleep_until(next) => {}
        }
        let snapshot = node.raft.metrics().borrow_watched().snapshot.as_ref().map(|id| id.index);
        let state = node.view.state();
        let state_bytes = state.records.bytes() as u64;
        let applied = state.meta.applied.map(|applied| applied.index);
        let old = age.old(applied, Instant::now());
        drop(state);

        let has_grown = std::mem::replace(&mut last_applied, applied) != applied;
        next = if has_grown { node.lifecycle.next_urgent_check(PAUSE) } else { node.lifecycle.next_check(PAUSE) };
        if let Some(snapshot) = snapshot
            && let Some(upto) = meter.purgeable(snapshot, state_bytes, old, is_anybody_before(&node, snapshot))
            && purged < Some(upto)
        {
            purged = Some(upto);
            next = Instant::now() + STEP_PAUSE;
            tracing::debug!(upto, snapshot, "purging log entries that a snapshot covers");
            warn_if_failed(node.raft.trigger().purge_log(upto).await);
        }
        // While one is being written, this does nothing.
        if meter.is_due(snapshot, state_bytes) || snapshot < old {
            warn_if_failed(node.raft.trigger().snapshot().await);
        }
    }
}

/// Whether this node leads, and another one that answers has not got as far as an entry.
fn is_anybody_before(node: &Node, index: u64) -> bool {
    let replication = node.raft.metrics().borrow_watched().replication.clone().unwrap_or_default();
    let mut behind = replication.into_iter().filter(|(_, stored)| stored.is_none_or(|stored| stored.index < index));
    behind.any(|(id, _)| node.book.is_reachable(NodeId(id)))
}

/// How old the log is, counted from when the node has started: nothing leaves it too early.
struct Age {
    /// The last entry at some time.
    noted: (Option<u64>, Instant),
    old: Option<u64>,
}

impl Age {
    fn new(now: Instant) -> Self {
        Self { noted: (None, now), old: None }
    }

    /// The last entry that has become too old, given the last of all.
    fn old(&mut self, last: Option<u64>, now: Instant) -> Option<u64> {
        let (before, at) = self.noted;
        if now.duration_since(at) >= AGE_MAX {
            (self.old, self.noted) = (before, (last, now));
        }
        self.old
    }
}

/// The engine has stopped, and with it soon this task.
fn warn_if_failed<E: std::fmt::Display>(triggered: Result<(), E>) {
    if let Err(error) = triggered {
        tracing::debug!(%error, "cannot compact the log now");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_was_there_a_day_ago_is_too_old() {
        let (start, hour) = (Instant::now(), Duration::from_hours(1));
        let mut age = Age::new(start);
        let old: Vec<_> = (0..80).map(|hours: u32| age.old(Some(hours.into()), start + hour * hours)).collect();
        assert!(old[..48].iter().all(Option::is_none));
        assert!(old[48..72].iter().all(|old| *old == Some(24)));
        assert!(old[72..].iter().all(|old| *old == Some(48)));
    }
}
