//! Computes the node's status and publishes it.

use std::sync::atomic::Ordering;
use std::sync::{Arc, PoisonError};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use openraft::ServerState;
use openraft::async_runtime::WatchReceiver;
use openraft::metrics::RaftMetrics;
use tokio::sync::watch;
use tokio::time::Instant;

use super::advertise::OwnAddress;
use super::freshness::Freshness;
use super::level::ReadinessGate;
use super::member_state::FIRST_WAIT;
use super::quorum::Quorum;
use super::watchdog::Watchdog;
use super::{Ending, Lifecycle, MemberState, Node, RaftHandle};
use crate::peer::address_book::AddressBook;
use crate::peer::identity::{Identity, Standing};
use crate::raft::{LogStore, Room, Types};
use crate::snapshot::Shelf;
use crate::types::id::{NodeId, Revision};
use crate::types::status::{Member, Phase, Role, Status};
use crate::types::wait::Wait;
use crate::view::View;

/// Between looks at things that no channel tells of, such as who is reachable.
const STATUS_PAUSE: Duration = Duration::from_millis(500);

/// Between two descriptions at least: under load something changes with every entry of the log.
const STATUS_PAUSE_MIN: Duration = Duration::from_millis(20);

/// A node without peers may describe itself so often in a row without that pause. Its periodic read changes the status
/// a few times at once, and each pause in between would wake the idle process again.
const LONE_BURST: u32 = 8;

/// What a member waits for while it is not current.
fn catch_up() -> Wait {
    let fix = "check its disk, and that it and the other nodes reach each other's Raft port";
    Wait::new("this node to catch up with the leader", fix)
}

fn refill() -> Wait {
    Wait::with_command(
        "a leader to refill this node's damaged log",
        "start the other members; if they cannot elect a leader, run",
        "rescue",
        "on the node with the most data",
    )
}

fn has_peers(status: &Status) -> bool {
    status.members.iter().any(|member| member.id != status.node_id)
}

/// When the next description may begin. After a quiet time, that moment is in the past for `burst` descriptions.
fn end_of_pause(previous_end: Instant, described: Instant, burst: u32) -> Instant {
    let quiet = described.saturating_duration_since(previous_end);
    described - quiet.min(burst * STATUS_PAUSE_MIN) + STATUS_PAUSE_MIN
}

/// The only writer of the published [`Status`].
pub(crate) struct StatusReporter {
    raft: RaftHandle,
    lifecycle: Arc<Lifecycle>,
    member_state: Arc<MemberState>,
    quorum: Arc<Quorum>,
    freshness: Arc<Freshness>,
    identity: Arc<Identity>,
    own_address: Arc<OwnAddress>,
    book: Arc<AddressBook>,
    log: LogStore,
    view: Arc<View>,
    shelf: Arc<Shelf>,
    gate: ReadinessGate,
    watchdog: Arc<Watchdog>,
    /// How many batches the log had written at the last look.
    batches: u64,
}

impl StatusReporter {
    pub(crate) fn new(node: &Node) -> Self {
        Self {
            raft: node.raft.clone(),
            lifecycle: Arc::clone(&node.lifecycle),
            member_state: Arc::clone(&node.member_state),
            quorum: Arc::clone(&node.quorum),
            freshness: Arc::clone(&node.freshness),
            identity: Arc::clone(&node.identity),
            own_address: Arc::clone(&node.own_address),
            book: Arc::clone(&node.book),
            log: node.log.clone(),
            view: Arc::clone(&node.view),
            shelf: Arc::clone(&node.shelf),
            gate: ReadinessGate::new(Arc::clone(&node.levels)),
            watchdog: Arc::clone(&node.watchdog),
            batches: 0,
        }
    }

    /// Publishes the status whenever something in it changed.
    pub(crate) async fn run(mut self) {
        let mut metrics = self.raft.metrics();
        let mut progress = self.view.progress();
        let mut reads = self.freshness.reads.subscribe();
        let mut publisher = Publisher::new();
        let mut pause_until = Instant::now();

        loop {
            let described = Instant::now();
            // Outside of the watch's lock, which everybody who asks for the status takes; nobody else writes it.
            let before = self.lifecycle.status.borrow().clone();
            let mut now = self.describe(&before);

            // Among others a node has more to do while its disk is at work, or hangs: it sends entries, or passes writes on.
            self.log.let_block(now.members.len() == 1);
            self.raft.set_heartbeats(has_peers(&now));
            self.quorum.observe(&now);
            self.note_peers(&now);
            self.require_current(&mut now);
            if let Some(wait) = self.gate.check(&now) {
                now.phase = self.forming(wait);
            }
            let burst = if has_peers(&now) { 0 } else { LONE_BURST };
            pause_until = end_of_pause(pause_until, described, burst);
            publisher.publish(&self.lifecycle.status, before, now);
            self.note_progress();

            tokio::select! {
                biased;
                () = self.lifecycle.stop.cancelled() => return,
                // Raft's own end shows in the metrics it leaves behind.
                changed = WatchReceiver::changed(&mut metrics) => if changed.is_err() { tokio::time::sleep(STATUS_PAUSE).await },
                // It never ends before this task does.
                _ = progress.changed() => {}
                _ = reads.changed() => {}
                () = self.lifecycle.pause(STATUS_PAUSE) => {}
            }
            tokio::time::sleep_until(pause_until).await;
        }
    }

    /// This thread runs, which is progress unless the node has fallen behind while a write to its log hangs.
    fn note_progress(&mut self) {
        let batches = self.log.written_batches();
        let is_hanging = std::mem::replace(&mut self.batches, batches) == batches && self.log.is_writing();
        if !is_hanging || self.freshness.is_current() {
            self.watchdog.record_progress();
        }
    }

    /// Records whether another node could refill this one. A damaged log may hold an outdated membership.
    fn note_peers(&self, status: &Status) {
        if !status.members.is_empty() && !self.log.is_damaged() {
            self.log.watermark().update(|watermark| watermark.has_peers = Some(has_peers(status)));
        }
    }

    /// Takes readiness out of `status` while the node is not current.
    fn require_current(&self, status: &mut Status) {
        if status.is_ready() && !self.freshness.is_current() {
            status.phase = self.forming(catch_up());
        }
    }

    /// What is to be said about the node now.
    fn describe(&self, before: &Status) -> Status {
        let metrics = self.raft.metrics().borrow_watched().clone();
        let progress = *self.view.progress().borrow();
        let standing = self.identity.standing();

        // A leader that a quorum has left does not step down by itself, but nothing can be written through it. And
        // a follower forgets a lost leader only when another is elected, for which there may be too few.
        let leads = |id: &NodeId| match *id == self.raft.id() {
            true => self.raft.has_recent_quorum(),
            false => self.freshness.reaches_leader(),
        };
        let leader = metrics.current_leader.map(NodeId).filter(leads);
        let address = self.own_address.current();
        let members = self.members(&metrics, leader, &address);

        let phase = match (&before.phase, self.lifecycle.ending.get(), &metrics.running_state) {
            (Phase::Failed { reason }, ..) | (_, Some(Ending { reason, .. }), _) => {
                Phase::Failed { reason: reason.clone() }
            }
            (_, _, Err(fatal)) if !self.lifecycle.stop.is_cancelled() => Phase::Failed { reason: fatal.to_string() },
            _ => self.phase(&standing, leader, !members.is_empty()),
        };
        let role = match metrics.state {
            ServerState::Leader if leader.is_some() => Role::Leader,
            ServerState::Candidate => Role::Candidate,
            ServerState::Leader | ServerState::Follower => Role::Follower,
            _ => Role::Learner,
        };

        Status {
            node_id: self.raft.id(),
            cluster_id: standing.cluster(),
            phase,
            role,
            leader,
            term: metrics.current_term,
            last_log: metrics.last_log_index,
            committed: metrics.local_committed.map(|id| id.index),
            applied: progress.applied,
            snapshot: self.shelf.newest().and_then(|(header, _)| header.meta.applied).map(|id| id.index),
            revision: progress.revision,
            members,
            disk_full: self.log.room() != Room::Enough,
            address,
            started: before.started,
        }
    }

    /// The members as this node sees them. `address` is this node's own.
    fn members(&self, metrics: &RaftMetrics<Types>, leader: Option<NodeId>, address: &str) -> Vec<Member> {
        // What the leader knows from replication is newer than what nodes tell each other.
        let replicated = |id: NodeId| Some(metrics.replication.as_ref()?.get(&id.0)?.as_ref()?.index);
        // A report is up to some seconds old. While the leader replicates, a reachable node has kept the lag that it reported.
        let reported = |id: NodeId| {
            let stored = self.book.stored(id)?;
            let own = metrics.last_log_index.filter(|_| leader.is_some() && self.book.is_reachable(id));
            Some(stored.index.max(own.unwrap_or(0).saturating_sub(stored.lag)))
        };
        let stored = |id: NodeId| match id == self.raft.id() {
            true => metrics.last_log_index,
            false => replicated(id).or_else(|| reported(id)),
        };
        let newest = metrics.membership_config.nodes().filter_map(|(id, _)| stored(NodeId(*id))).max();

        let voters = metrics.membership_config.membership().get_joint_config();
        metrics
            .membership_config
            .nodes()
            .map(|(id, peer)| {
                let node = NodeId(*id);
                let own = node == self.raft.id();
                let known = if own { Some(address.to_owned()) } else { self.book.address(node) };
                Member {
                    id: node,
                    address: known.unwrap_or_else(|| peer.address.clone()),
                    voter: voters.iter().any(|voters| voters.contains(id)),
                    held: peer.held,
                    leader: leader == Some(node),
                    reachable: own || self.book.is_reachable(node),
                    last_heard: (!own && !self.book.is_reachable(node))
                        .then(|| self.book.last_heard_at(node))
                        .flatten(),
                    behind: stored(node).zip(newest).map(|(stored, newest)| newest.saturating_sub(stored)),
                }
            })
            .collect()
    }

    fn phase(&self, standing: &Standing, leader: Option<NodeId>, has_members: bool) -> Phase {
        let belongs = has_members && !self.member_state.excluded.load(Ordering::Relaxed);
        match (standing, leader) {
            _ if self.log.is_damaged() => self.forming(refill()),
            (Standing::Member { .. }, Some(_)) if belongs => Phase::Ready,
            (Standing::Member { .. }, None) if belongs => Phase::NoLeader,
            _ => {
                let wait = self.member_state.waiting_for.lock().unwrap_or_else(PoisonError::into_inner).clone();
                self.forming(wait)
            }
        }
    }

    /// Returns the phase that shows `wait`, and keeps the value for [`Store::wait`](crate::Store::wait).
    fn forming(&self, wait: Wait) -> Phase {
        let waiting_for = wait.to_string();
        self.member_state.set_reported_wait(wait);
        Phase::Forming { waiting_for }
    }
}

/// Stores every new status at once, but wakes the receivers for mere progress of the log only every [`STATUS_PAUSE`]. Most of
/// them wait for the phase, the role or the members.
struct Publisher {
    notified: Instant,
    has_unnotified: bool,
}

impl Publisher {
    fn new() -> Self {
        Self { notified: Instant::now(), has_unnotified: false }
    }

    fn publish(&mut self, sender: &watch::Sender<Status>, mut before: Status, now: Status) {
        self.has_unnotified |= before != now;
        if !self.has_unnotified {
            return;
        }
        copy_progress(&now, &mut before);
        let notifies = before != now || self.notified.elapsed() >= STATUS_PAUSE;
        if notifies {
            *self = Self::new();
        }
        sender.send_if_modified(|status| {
            *status = now;
            notifies
        });
    }
}

/// Copies the fields that change with every entry of the log.
fn copy_progress(from: &Status, to: &mut Status) {
    (to.last_log, to.committed, to.applied, to.revision) = (from.last_log, from.committed, from.applied, from.revision);
    for (to, from) in to.members.iter_mut().zip(&from.members) {
        to.behind = from.behind;
    }
}

/// The status of a node that has just started.
pub(crate) fn first_status(node_id: NodeId, address: String) -> Status {
    let started = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    Status {
        node_id,
        cluster_id: None,
        phase: Phase::Forming { waiting_for: Wait::brief(FIRST_WAIT).to_string() },
        role: Role::Learner,
        leader: None,
        term: 0,
        last_log: None,
        committed: None,
        applied: None,
        snapshot: None,
        revision: Revision(0),
        members: Vec::new(),
        disk_full: false,
        address,
        started: u64::try_from(started.as_millis()).unwrap_or(u64::MAX),
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn after_a_quiet_time_only_a_burst_goes_without_a_pause() {
        for burst in [0, LONE_BURST] {
            let mut end = Instant::now();
            let described = end + STATUS_PAUSE;
            for _ in 0..burst {
                end = end_of_pause(end, described, burst);
                assert!(end <= described);
            }
            assert_eq!(end_of_pause(end, described, burst), described + STATUS_PAUSE_MIN);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn progress_is_readable_at_once_and_wakes_receivers_later() {
        let (sender, mut receiver) = watch::channel(first_status(NodeId(1), "a:1".to_owned()));
        let mut publisher = Publisher::new();
        let mut wakes = |change: fn(&mut Status)| {
            let before = sender.borrow().clone();
            let mut now = before.clone();
            change(&mut now);
            publisher.publish(&sender, before, now.clone());
            let has_changed = receiver.has_changed().unwrap();
            assert_eq!(*receiver.borrow_and_update(), now);
            has_changed
        };
        assert!(wakes(|status| status.phase = Phase::Ready));
        assert!(!wakes(|status| status.revision = Revision(1)));
        tokio::time::advance(STATUS_PAUSE).await;
        assert!(wakes(|_| ()));
        tokio::time::advance(STATUS_PAUSE).await;
        assert!(!wakes(|_| ()));
    }
}
