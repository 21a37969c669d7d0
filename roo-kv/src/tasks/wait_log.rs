//! Logs what the node waits for: when the wait begins or changes, and then once a minute.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use crate::cluster::Cluster;
use crate::cluster::diagnostics::full_disk_wait;
use crate::node::Node;
use crate::types::status::Phase;
use crate::types::wait::Wait;

const INTERVAL: Duration = Duration::from_millis(250);
const REPEAT_AFTER: Duration = Duration::from_mins(1);

/// A new wait is logged once it has lasted this long, which leaves out most steps of a normal start.
const STABLE_AFTER: Duration = Duration::from_secs(1);

/// Waits that keep changing are logged after this time anyway.
const UNSTABLE_AFTER: Duration = Duration::from_secs(10);

/// The most lines within [`REPEAT_AFTER`].
const LINES_MAX: usize = 4;

/// How long a member has no leader before that is logged. Longer than an election, and than it takes for a stopped node
/// to count as unreachable.
const QUORUM_LOST_AFTER: Duration = Duration::from_secs(6);

#[derive(Debug, PartialEq, Eq)]
enum Line {
    New,
    Repeated,
}

/// Decides when a wait is logged.
#[derive(Default)]
struct Schedule {
    /// The latest wait, and since when it is unchanged.
    current: Option<(Wait, Instant)>,
    /// When the node began to wait.
    began: Option<Instant>,
    /// The last wait that was logged since then.
    logged: Option<Wait>,
    /// The times of the lines within [`REPEAT_AFTER`].
    lines: VecDeque<Instant>,
}

impl Schedule {
    fn next(&mut self, wait: Option<&Wait>, now: Instant) -> Option<Line> {
        let Some(wait) = wait else {
            (self.current, self.began, self.logged) = (None, None, None);
            return None;
        };
        self.current.take_if(|(current, _)| current != wait);
        let is_stable = now - self.current.get_or_insert_with(|| (wait.clone(), now)).1 >= STABLE_AFTER;
        let is_overdue = now - *self.began.get_or_insert(now) >= UNSTABLE_AFTER;
        self.lines.retain(|at| now - *at < REPEAT_AFTER);
        let line = match &self.logged {
            _ if self.lines.len() >= LINES_MAX => return None,
            None if is_stable || is_overdue => Line::New,
            Some(_) if self.lines.is_empty() => Line::Repeated,
            Some(logged) if is_stable && logged != wait => Line::New,
            _ => return None,
        };
        self.logged = Some(wait.clone());
        self.lines.push_back(now);
        Some(line)
    }
}

/// Runs until the node stops.
pub(crate) async fn run(node: Arc<Node>, cluster: Arc<Cluster>) {
    node.lifecycle.stop.run_until_cancelled(log_waits(&node, &cluster)).await;
}

async fn log_waits(node: &Node, cluster: &Cluster) {
    let mut schedule = Schedule::default();
    let mut leaderless_since = None;
    let mut is_loss_logged = false;

    loop {
        node.lifecycle.pause(INTERVAL).await;

        let foreign = node.handshake.foreign_clusters();
        let diverged = node.diverged.list();
        if !foreign.is_empty() || !diverged.is_empty() || node.quorum.leaderless_for().is_some() {
            cluster.diagnostics.load(None).await;
        }
        for peer in &diverged {
            cluster.diagnostics.load(Some(&peer.address)).await;
        }
        for other in &foreign {
            cluster.diagnostics.load(Some(&other.meeting.address)).await;
        }

        let phase = node.lifecycle.status.borrow().phase.clone();
        let now = Instant::now();
        leaderless_since = (phase == Phase::NoLeader).then(|| leaderless_since.unwrap_or(now));
        if leaderless_since.is_some_and(|since| now - since < QUORUM_LOST_AFTER - STABLE_AFTER) {
            continue;
        }
        if phase == Phase::Ready && std::mem::take(&mut is_loss_logged) {
            tracing::info!("quorum restored; the cluster has a leader again");
        }

        let wait = cluster.diagnostics.wait(node);
        // The other nodes may well have a quorum.
        let is_disk_full = phase == Phase::NoLeader && full_disk_wait(node, &node.lifecycle.status.borrow()).is_some();
        match schedule.next(wait.as_ref(), now).zip(wait) {
            Some((_, wait)) if is_disk_full => tracing::error!("this node has fallen behind; waiting for {wait}"),
            Some((_, wait)) if phase == Phase::NoLeader => {
                is_loss_logged = true;
                tracing::error!(
                    "quorum lost; requests are still served, but nothing can be written; waiting for {wait}"
                );
            }
            Some((Line::New, wait)) => tracing::info!("waiting for {wait}"),
            Some((Line::Repeated, wait)) => tracing::warn!("still waiting for {wait}"),
            None => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The seconds at which a line is logged in three minutes, if `reason` gives the wait of each second.
    fn logged(reason: fn(u64) -> Option<u64>) -> Vec<u64> {
        let (mut schedule, start) = (Schedule::default(), Instant::now());
        let is_logged = |second: &u64| {
            let wait = reason(*second).map(|reason| Wait::brief(reason.to_string()));
            schedule.next(wait.as_ref(), start + Duration::from_secs(*second)).is_some()
        };
        (0..180).filter(is_logged).collect()
    }

    #[test]
    fn a_wait_is_logged_each_minute_and_never_floods_the_log() {
        assert_eq!(logged(|_| Some(0)), [1, 61, 121]);
        assert_eq!(logged(|second| Some((second >= 30).into())), [1, 31, 91, 151]);
        assert_eq!(logged(Some), [10, 70, 130]);
        assert_eq!(logged(|second| Some(second / 2)).len(), 3 * LINES_MAX);
        assert_eq!(logged(|second| (second % 3 > 0).then_some(0)).len(), 3 * LINES_MAX);
        assert!(logged(|_| None).is_empty());
    }
}
