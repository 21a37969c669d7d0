//! Brings this node to the stored settings, in turn with the other nodes.
//!
//! No process coordinates a change, since every process is replaced by it. Instead, each node does this:
//!
//! 1. It takes the lock `settings`, and hands over to a process with the new values.
//! 2. That process records that it is done, and releases the lock. Both are writes, so it is part of the quorum again.
//! 3. If the handover fails, the node turns the change into a rollback. Nodes that have the new values then hand over again.
//!
//! The leader ends the change when no reachable node is left. It also releases the lock of a node that has failed during its turn.

use std::sync::Arc;
use std::time::Duration;

use roo_kv::{LeaseId, ReadLevel, Revision, Role, Store};
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, sleep};

use super::model::{ChangeState, NodeProgress, NodeState};
use super::record::Record;
use super::running::Running;
use super::{Handover, Request};
use crate::config::stored::Values;
use crate::context::Context;
use crate::context::problems::{Problems, TaskProblem};
use crate::model::Id;
use crate::model::check::Check;
use crate::process::supervisor;
use crate::store::loading::Loading;
use crate::store::lock::Locks;
use crate::store::vault::{ReadError, Vault};
use crate::store::{as_seen, keys};
use crate::task::spawn_blocking;

const LOCK: &str = "settings";
/// Nobody renews the lock during a handover, so this must cover [`DRAIN_WAIT`], a handover that times out, and the start of
/// the former settings.
const LOCK_TTL: Duration = Duration::from_secs(180);
/// Longer than the default of `--drain-timeout`.
const DRAIN_WAIT: Duration = Duration::from_secs(30);

const POLL_INTERVAL: Duration = Duration::from_millis(100);
const RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// How long the leader waits for unreachable nodes. A new leader has not heard from all nodes at once.
const UNREACHABLE_WAIT: Duration = Duration::from_secs(3);
/// How long it waits for an unreachable node that has the lock. In a handover, a node is unreachable only until its new process
/// has opened the store.
const HOLDER_WAIT: Duration = Duration::from_secs(20);
/// How long it waits for reachable nodes that do not take their turn, for example because their disk is full.
const IDLE_WAIT: Duration = Duration::from_secs(30);

const PROBLEM_SUBJECT: &str = "settings";

pub(super) struct Rollout {
    store: Store,
    vault: Arc<Vault>,
    problems: Problems,
    running: Arc<Running>,
    requests: mpsc::Sender<Request>,
    failure: Option<FailedHandover>,
    /// Whether this process has looked for a lock that its predecessor took.
    has_checked_predecessor: bool,
    /// The record's revision, and since when the leader has seen no node work on it.
    idle: (Option<Revision>, Instant),
    /// The lock's lease, and since when the leader has not reached its holder.
    abandoned: Option<(LeaseId, Instant)>,
}

/// This node does not try these values again until the next change.
struct FailedHandover {
    values: Values,
    change: u64,
    reason: String,
}

enum Outcome {
    Settled,
    Unfinished,
}

impl Rollout {
    pub(super) fn new(context: &Context<'_>, running: Arc<Running>, requests: mpsc::Sender<Request>) -> Self {
        Self {
            store: context.store.clone(),
            vault: context.vault.clone(),
            problems: context.problems.clone(),
            running,
            requests,
            failure: None,
            has_checked_predecessor: false,
            idle: (None, Instant::now()),
            abandoned: None,
        }
    }

    /// Runs until the store stops.
    pub(super) async fn run(mut self, loading: Loading) {
        loading.wait().await;
        let mut changes = self.store.watch(keys::SETTINGS);
        loop {
            let pause = match self.step().await {
                Ok(Outcome::Settled) => None,
                Ok(Outcome::Unfinished) | Err(ReadError::Store(_)) => Some(POLL_INTERVAL),
                Err(error @ ReadError::Unreadable { .. }) => {
                    let fix = "start it with the cluster's secret, and with the release of the other nodes";
                    self.set_problem(format!("does not follow the stored settings: {error}"), fix);
                    Some(RETRY_INTERVAL)
                }
            };

            tokio::select! {
                batch = changes.next_all() => if batch.is_err() { return },
                () = sleep(pause.unwrap_or_default()), if pause.is_some() => {}
            }
        }
    }

    async fn step(&mut self) -> Result<Outcome, ReadError> {
        let record = self.load(ReadLevel::Stale).await?;
        self.report_problems(&record);
        if record.in_progress().is_none() && !self.must_hand_over(&record) && self.own_lock().await?.is_none() {
            return Ok(Outcome::Settled);
        }
        if !self.store.status().is_ready() || !self.store.is_current() {
            self.abandoned = None;
            return Ok(Outcome::Unfinished);
        }
        self.release_abandoned_lock().await?;

        let record = self.load(ReadLevel::Linearizable).await?;
        self.check_predecessor(&record).await?;
        let must_hand_over = self.must_hand_over(&record);
        // The result is recorded before the lock is released, so that no other node goes on with a change that has failed.
        if !must_hand_over && record.state_of(&self.node()).is_some_and(|state| state != NodeState::Done) {
            self.record_result(record).await?;
        } else if let Some(lease) = self.own_lock().await? {
            self.store.lease_revoke(lease).await?;
        } else if must_hand_over {
            self.take_turn().await?;
        } else {
            self.finish_if_leader(record).await?;
        }
        Ok(Outcome::Unfinished)
    }

    /// A node that is killed or frozen during its turn would otherwise block all others for [`LOCK_TTL`].
    async fn release_abandoned_lock(&mut self) -> Result<(), ReadError> {
        let status = self.store.status();
        let is_reachable =
            |holder: &[u8]| status.members.iter().any(|it| it.reachable && Id::of(it.id).0.as_bytes() == holder);
        let lock = self.store.get(&keys::lock(LOCK), ReadLevel::Stale).await?;
        let lock = lock.filter(|lock| status.role == Role::Leader && !is_reachable(&lock.value));
        let Some(lease) = lock.and_then(|lock| lock.lease) else {
            self.abandoned = None;
            return Ok(());
        };

        let since = self.abandoned.filter(|(known, _)| *known == lease).map_or_else(Instant::now, |(_, since)| since);
        self.abandoned = Some((lease, since));
        if since.elapsed() >= HOLDER_WAIT {
            tracing::warn!("a node has become unreachable during its handover; the others go on without it");
            self.store.lease_revoke(lease).await?;
        }
        Ok(())
    }

    fn must_hand_over(&self, record: &Record) -> bool {
        self.running.is_outdated_by(&record.target()) && self.failure_of(record).is_none()
    }

    /// Why the handover to the record's target has failed.
    fn failure_of(&self, record: &Record) -> Option<&str> {
        let failure = self.failure.as_ref()?;
        (failure.change == record.last_id() && failure.values == record.target()).then_some(&failure.reason)
    }

    /// If the predecessor has begun a handover, but this process has the former settings, then the new process has failed.
    async fn check_predecessor(&mut self, record: &Record) -> Result<(), ReadError> {
        if self.has_checked_predecessor {
            return Ok(());
        }

        let has_begun = match record.state_of(&self.node()) {
            Some(state) => state == NodeState::HandingOver,
            None => self.own_lock().await?.is_some(),
        };
        if has_begun && self.running.is_outdated_by(&record.target()) {
            self.fail(record, "its new process did not become ready; see its log".to_owned());
        }
        self.has_checked_predecessor = true;
        Ok(())
    }

    fn fail(&mut self, record: &Record, reason: String) {
        self.failure = Some(FailedHandover { values: record.target(), change: record.last_id(), reason });
    }

    /// Hands over, if no other node does. It returns only if this process keeps running.
    async fn take_turn(&mut self) -> Result<(), ReadError> {
        if Locks::new(self.store.clone()).take(LOCK, LOCK_TTL).await?.is_none() {
            return Ok(());
        }
        // The node before this one may have begun a rollback.
        let mut record = self.load(ReadLevel::Linearizable).await?;
        if !self.must_hand_over(&record) {
            return Ok(());
        }
        if record.in_progress().is_some() {
            record.set_progress(self.progress(&record, NodeState::HandingOver));
            if !self.save(&record).await? {
                return Ok(());
            }
        }

        let reason = self.hand_over(&record).await;
        self.fail(&record, reason);
        Ok(())
    }

    /// Returns the reason if it fails.
    async fn hand_over(&self, record: &Record) -> String {
        // Without a change to refuse, the node takes as many of the stored settings as it can.
        let edited = record.edited_names();
        if !edited.is_empty() {
            let running = self.running.clone();
            let values = record.target();
            let checked = spawn_blocking(move || running.check_start(&values, &edited)).await;
            if let Err(reason) = checked.unwrap_or_else(|error| Err(error.to_string())) {
                return reason;
            }
        }

        wait_for_older_processes().await;
        tracing::info!(change = record.last_id(), "applying the stored settings");
        let (refusal, refused) = oneshot::channel();
        // If the node stops instead, the request is dropped like an accepted one.
        let _ = self.requests.send(Request::Handover(Handover { values: record.target(), refusal })).await;
        match refused.await {
            Ok(reason) => reason,
            Err(_) => std::future::pending().await,
        }
    }

    async fn record_result(&self, mut record: Record) -> Result<(), ReadError> {
        let is_applying = record.in_progress().is_some_and(|change| change.state == ChangeState::Applying);
        let done = self.progress(&record, NodeState::Done);
        match self.failure_of(&record).filter(|_| is_applying) {
            Some(reason) => record.roll_back(format!("node {} cannot start with it: {reason}", done.name)),
            None => record.set_progress(done),
        }
        self.save(&record).await.map(drop)
    }

    async fn finish_if_leader(&mut self, mut record: Record) -> Result<(), ReadError> {
        let status = self.store.status();
        let is_locked = self.store.get(&keys::lock(LOCK), ReadLevel::Stale).await?.is_some();
        let may_finish = status.role == Role::Leader && record.in_progress().is_some() && !is_locked;
        if !may_finish || self.idle.0 != record.revision {
            self.idle = (record.revision, Instant::now());
        }

        let remaining = status.members.iter().filter(|it| record.state_of(&Id::of(it.id)) != Some(NodeState::Done));
        let wait = remaining.map(|member| if member.reachable { IDLE_WAIT } else { UNREACHABLE_WAIT }).max();
        if !may_finish || self.idle.1.elapsed() < wait.unwrap_or_default() {
            return Ok(());
        }

        record.finish();
        let mut txn = self.txn(&record)?;
        txn.compare.push(as_seen(&keys::lock(LOCK), None));
        self.store.txn(txn).await?;
        Ok(())
    }

    fn report_problems(&self, record: &Record) {
        if let Some(reason) = self.failure_of(record).filter(|_| record.in_progress().is_none()) {
            self.set_problem(format!("runs with outdated settings: {reason}"), "restart the node");
        } else if let Some(ignored) = &self.running.ignored {
            let names = Vec::from_iter(ignored.names.iter().map(String::as_str)).join(", ");
            let fix = "change them with `roo config set` or `roo config unset`, or correct the node and restart it";
            self.set_problem(format!("ignores the stored {names}: {}", ignored.reason), fix);
        } else {
            self.problems.clear(Check::Node, PROBLEM_SUBJECT);
        }
    }

    fn set_problem(&self, message: String, fix: &'static str) {
        let problem = TaskProblem { is_error: true, message, fix, ..TaskProblem::default() };
        if self.problems.set(Check::Node, PROBLEM_SUBJECT, problem.clone()).as_ref() != Some(&problem) {
            tracing::error!("this node {}; {fix}", problem.message);
        }
    }

    fn node(&self) -> Id {
        Id::of(self.store.status().node_id)
    }

    /// The listed name is kept if it tells this node from others on the same machine.
    fn progress(&self, record: &Record, state: NodeState) -> NodeProgress {
        let id = self.node();
        let own_name = &self.running.node_name;
        let listed = record.in_progress().and_then(|change| change.nodes.iter().find(|node| node.id == id));
        let name = listed.map(|node| &node.name).filter(|name| name.starts_with(own_name)).unwrap_or(own_name);
        NodeProgress { name: name.clone(), id, state }
    }

    /// The lease of the lock, if a process of this node has taken it.
    async fn own_lock(&self) -> Result<Option<LeaseId>, ReadError> {
        let lock = self.store.get(&keys::lock(LOCK), ReadLevel::Stale).await?;
        Ok(lock.filter(|lock| lock.value == self.node().0.as_bytes()).and_then(|lock| lock.lease))
    }

    async fn load(&self, level: ReadLevel) -> Result<Record, ReadError> {
        Record::load(&self.store, &self.vault, level).await
    }

    /// `false`: another node has written the record meanwhile.
    async fn save(&self, record: &Record) -> Result<bool, ReadError> {
        Ok(self.store.txn(self.txn(record)?).await?.succeeded)
    }

    fn txn(&self, record: &Record) -> Result<roo_kv::Txn, ReadError> {
        record.to_txn(&self.vault).map_err(|error| ReadError::unreadable(&keys::settings(), error))
    }
}

/// A script can make five changes within seconds. The fifth would cut the requests that were open during the first.
async fn wait_for_older_processes() {
    if supervisor::is_crowded() {
        tracing::info!("waiting for older processes to finish their requests");
    }

    let deadline = Instant::now() + DRAIN_WAIT;
    while supervisor::is_crowded() && Instant::now() < deadline {
        sleep(POLL_INTERVAL).await;
    }
}
