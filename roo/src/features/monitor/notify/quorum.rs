//! Reports quorum loss. Of the nodes with `--notify` that still reach each other, the one with the lowest ID does.
//!
//! Also reports a disk that is too full for any node to take the lock.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use roo_kv::Phase;
use serde::{Deserialize, Serialize};
use tokio_util::sync::CancellationToken;

use super::Notifier;
use super::debounce::Debounce;
use super::outbox::{Outbox, Retry};
use crate::features::monitor::finding::{Finding, Severity};
use crate::features::monitor::now_millis;
use crate::features::monitor::{Monitor, calls};
use crate::model::check::Check;
use crate::store::lock::Locks;

/// Only nodes with `--notify` answer, with a [`Peer`].
const TOPIC: &str = "notify-quorum/1";

#[derive(Clone, Copy, Serialize, Deserialize)]
struct Peer {
    has_leader: bool,
    has_reported: bool,
}

pub(super) async fn run(notifier: Notifier, stopping: CancellationToken) {
    let monitor = &notifier.monitor;
    calls::serve(monitor, TOPIC, |monitor, (): ()| async move {
        let has_reported = monitor.has_reported_quorum_loss.load(Ordering::Relaxed);
        Peer { has_leader: monitor.store.status().phase == Phase::Ready, has_reported }
    });
    let mut outbox = Outbox::default();
    let mut debounce = Debounce::new(notifier.checks);
    let mut retry = Retry::default();
    let checks = async {
        loop {
            tokio::time::sleep(notifier.interval).await;
            let has_reported = |outbox: &Outbox, check: Check| outbox.reported.values().any(|it| it.check == check);
            let quorum = quorum_loss(monitor, has_reported(&outbox, Check::Quorum)).await;
            let disk = full_disk(monitor, has_reported(&outbox, Check::Disk)).await;
            outbox.update(&quorum.into_iter().chain(disk).collect::<Vec<_>>(), &mut debounce, now_millis(), |_| {});
            monitor.has_reported_quorum_loss.store(has_reported(&outbox, Check::Quorum), Ordering::Relaxed);
            while outbox.deliver(&notifier, &mut retry).await {}
        }
    };
    stopping.run_until_cancelled(checks).await;
}

/// The problem, if there is no quorum and this node is the one to report that.
async fn quorum_loss(monitor: &Arc<Monitor>, has_reported: bool) -> Option<Finding> {
    let status = Some(monitor.store.status()).filter(|status| status.phase == Phase::NoLeader)?;
    if !has_reported {
        let answers = calls::ask_all::<Peer>(&monitor.store, TOPIC, &(), calls::TIMEOUT).await;
        let peers: Vec<_> = answers.answered.iter().map(|(node, peer)| (node.id, *peer)).collect();
        is_reporter(status.node_id, &peers).then_some(())?;
    }
    let reachable = status.members.iter().filter(|member| member.reachable).count();
    let message = format!(
        "the cluster has lost its quorum: {} reaches {reachable} of {} nodes; routes and certificates cannot change",
        calls::Node::own(&status),
        status.members.len()
    );
    Some(Finding::new(Check::Quorum, Severity::Error, message, monitor.store.wait()?.fix()))
}

/// The problem, if this node's disk is full and no other task reports that.
async fn full_disk(monitor: &Monitor, has_reported: bool) -> Option<Finding> {
    let status = Some(monitor.store.status()).filter(|status| status.disk_full)?;
    let is_unheld = Locks::new(monitor.store.clone()).holder(super::cluster::LOCK).await.is_none();
    monitor.own_disk(&status).filter(|_| has_reported || is_unheld)
}

fn is_reporter<Id: Ord>(own: Id, peers: &[(Id, Peer)]) -> bool {
    peers.iter().all(|(id, peer)| *id >= own && !peer.has_leader && !peer.has_reported)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_of_the_remaining_nodes_reports() {
        let lost = Peer { has_leader: false, has_reported: false };
        let reporters = |peers: [(u8, Peer); 2]| peers.map(|(id, _)| is_reporter(id, &peers));
        assert_eq!(reporters([(1, lost), (2, lost)]), [true, false]);
        assert_eq!(reporters([(1, lost), (2, Peer { has_reported: true, ..lost })]), [false, false]);
        assert_eq!(reporters([(1, lost), (2, Peer { has_leader: true, ..lost })]), [false, false]);
    }

    #[test]
    fn messages_match_their_samples() {
        crate::store::topic_samples::check::<(), Peer>(TOPIC);
    }
}
