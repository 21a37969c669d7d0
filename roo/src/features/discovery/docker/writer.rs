//! Writes what labels and tasks say into the store, while this node holds the lock.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use roo_docker::{Handle, Snapshot, State};
use roo_kv::{Compare, Error, Key, LeaseId, Op, ReadLevel, Store, Watch};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use super::change::RouteWrite;
use super::desired_rules::Conflict;
use super::destinations::Destinations;
use super::document::BuiltRules;
use super::instances::{self, Door, Records};
use super::plan::{Plan, plan, service_of, tell};
use super::plan_inputs::PlanInputs;
use super::report::Report;
use super::{SOURCE_PREFIX, SwarmState, document, level, stopped};
use crate::features::routes::stopped::{Stopped, StoppedList};
use crate::features::routes::{RouteCache, Routes};
use crate::store::lock::{Fenced, Lock, Locks};
use crate::store::vault::Vault;
use crate::store::{as_seen, keys, put_or_delete};

/// Who holds this lock writes the routes and tasks of the Swarm.
pub(crate) const LOCK: &str = "swarm";
const LOCK_TTL: Duration = Duration::from_secs(3);
/// How often the lock is kept or asked for.
const TICK: Duration = Duration::from_secs(1);
/// How long a node that ends tries to give the lock back.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(1);
/// Routes beyond this size go into the next transaction, so that one service's labels cannot block all writes.
const ROUTE_BYTES_MAX: usize = 16 << 20;
/// Changes of tasks in one transaction.
const CHANGES_MAX: usize = 128;

/// Compares labels and tasks with the store, tells what can't be followed, and brings the store in line while it holds the
/// lock.
pub(super) struct Writer {
    store: Store,
    vault: Arc<Vault>,
    /// The feature level, if it was below this release's when labels were last compared.
    lag: Option<level::Lag>,
    locks: Locks,
    routes: watch::Receiver<Option<Routes>>,
    served: RouteCache,
    snapshots: watch::Receiver<Arc<Snapshot>>,
    handle: Handle,
    conflicts: watch::Sender<Vec<Conflict>>,
    /// What was compared last.
    seen: Arc<Snapshot>,
    /// What had to be written then, and was not yet.
    changes: Vec<RouteWrite>,
    inputs: PlanInputs,
    built: BuiltRules,
    destinations: Destinations,
    /// The services that routes led to.
    led: BTreeSet<String>,
    instances: Watch,
    records: Records,
    /// Instances under keys of tasks that are none.
    foreign: BTreeSet<Key>,
    /// Of these, the ones that were complained of.
    told: BTreeSet<Key>,
    /// Whether the store's tasks were read at least once.
    has_records: bool,
    /// The revision of the policies in the last plan.
    policies_seen: roo_kv::Revision,
    /// What the tasks hang on.
    lease: Option<LeaseId>,
    lock: Option<Lock>,
    /// The report that the store should have.
    report: Option<Bytes>,
    /// The report that was written under the present lock.
    reported: Option<Bytes>,
    stopped_changes: Watch,
    stopped: Stopped,
    /// The list of stopped services' routes that the store should have.
    own_stopped: StoppedList,
    /// Whether stored routes were checked for private keys under the present lock.
    is_scrubbed: bool,
}

/// The lock is no longer ours, and nothing more may be written.
struct Lost;

impl Writer {
    pub(super) fn new(swarm: &SwarmState, vault: Arc<Vault>, conflicts: watch::Sender<Vec<Conflict>>) -> Self {
        let store = swarm.store.clone();
        Self {
            locks: Locks::new(store.clone()),
            instances: store.watch(keys::INSTANCE_PREFIX),
            stopped_changes: store.watch(keys::STOPPED_PREFIX),
            stopped: Stopped::default(),
            own_stopped: StoppedList::default(),
            store,
            vault,
            lag: None,
            routes: swarm.routes.follow(),
            served: swarm.routes.clone(),
            snapshots: swarm.services(),
            handle: swarm.handle.clone(),
            conflicts,
            seen: Arc::default(),
            changes: Vec::new(),
            inputs: PlanInputs::default(),
            built: BuiltRules::default(),
            destinations: Destinations::default(),
            led: BTreeSet::new(),
            records: Records::new(),
            foreign: BTreeSet::new(),
            told: BTreeSet::new(),
            has_records: false,
            policies_seen: roo_kv::Revision::default(),
            lease: None,
            lock: None,
            report: None,
            reported: None,
            is_scrubbed: false,
        }
    }

    /// Ends at `shutdown`, or when the store or the watch of the engine does. Gives the lock back.
    pub(super) async fn run(mut self, shutdown: CancellationToken) {
        let ended = shutdown.run_until_cancelled(self.follow()).await.is_some();
        if ended && !shutdown.is_cancelled() {
            tracing::error!(
                "the Swarm watcher has stopped; routes from labels are not updated until the node restarts"
            );
        }
        if let Some(held) = self.lock.take() {
            // If this fails the lock runs out by itself.
            let _ = tokio::time::timeout(RELEASE_TIMEOUT, self.locks.release(held)).await;
        }
    }

    async fn follow(&mut self) {
        let mut tick = tokio::time::interval(TICK);
        tick.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        self.look();
        loop {
            let mut due = false;
            tokio::select! {
                _ = tick.tick() => due = true,
                changed = self.snapshots.changed() => if changed.is_ok() { self.look() } else { return },
                changed = self.routes.changed() => {
                    if changed.is_err() {
                        return;
                    }
                    if !self.apply_routes() {
                        continue;
                    }
                }
                batch = self.stopped_changes.next() => {
                    let Ok(batch) = batch else { return };
                    self.stopped.apply(batch);
                    self.look();
                }
                batch = self.instances.next() => match batch {
                    Ok(batch) => {
                        if batch.reset {
                            // After a restore the id may be that of another lease.
                            self.lease = None;
                        }
                        instances::apply_foreign(&mut self.foreign, &batch, instances::SOURCE);
                        self.has_records = true;
                        // If another instance has freed the key of a task, the next tick writes that task.
                        if !instances::apply(&mut self.records, batch, instances::SOURCE) {
                            continue;
                        }
                    }
                    Err(_) => return,
                },
            }
            if level::lag(&self.store) != self.lag {
                self.look();
            }
            if due && self.served.state().revision_of_policies() != self.policies_seen {
                self.look();
            }
            // Only a manager that sees the services may write: others would take down what they can't see.
            if self.seen.state != State::Watching {
                if let Some(held) = self.lock.take() {
                    // If this fails the lock runs out by itself.
                    let _ = self.locks.release(held).await;
                }
                continue;
            }
            if due || self.lock.is_none() {
                self.lock = self.hold().await;
            }
            if let Some(held) = self.lock.clone()
                && self.settle(&held, due).await.is_err()
            {
                self.lock = None;
            }
        }
    }

    /// Follows a change of routes. Returns whether there may be something new to write.
    fn apply_routes(&mut self) -> bool {
        let Some(current) = self.routes.borrow_and_update().clone() else { return false };
        if self.inputs.update(&current) {
            self.look();
            return true;
        }
        self.follow_destinations(&current)
    }

    /// Whoever may come to write has to know the tasks of the services that routes lead to. Returns whether those
    /// services may have changed.
    fn follow_destinations(&mut self, current: &Routes) -> bool {
        if !self.may_be_manager() {
            // It would keep outdated routes in memory.
            self.destinations = Destinations::default();
            return false;
        }

        let has_changed = self.destinations.update(current);
        if has_changed {
            self.led = self.destinations.names();
            self.handle.follow(self.led.clone());
        }
        has_changed
    }

    fn may_be_manager(&self) -> bool {
        matches!(self.seen.state, State::Connecting | State::Watching)
    }

    /// Compares labels and store anew.
    fn look(&mut self) {
        let Some(current) = self.routes.borrow_and_update().clone() else { return };
        self.seen = self.snapshots.borrow_and_update().clone();
        self.inputs = PlanInputs::new(SOURCE_PREFIX, &self.seen, current.clone());
        self.follow_destinations(&current);

        // A node without a Swarm manager writes nothing, so a change of one route need not make it read all.
        if self.may_be_manager() {
            let stored = current.iter().filter_map(|(key, stored)| Some((key, stored.revision, stored.route()?)));
            self.own_stopped = stopped::list(SOURCE_PREFIX, &self.seen, stored);
        }

        // What was seen of services that are no longer seen says nothing.
        let is_watching = self.seen.state == State::Watching;
        self.lag = level::lag(&self.store);
        let served = self.served.state();
        self.policies_seen = served.revision_of_policies();
        let Plan { changes, conflicts } = if is_watching {
            plan(&self.seen, &current, &served, &self.stopped, self.lag.as_ref(), &mut self.built)
        } else {
            Plan::default()
        };
        self.report = Report::of(&self.seen, &conflicts).with_updates(&self.seen, &self.handle).into_value();
        if is_watching || !matches!(self.seen.state, State::Unreachable { .. }) {
            tell(&self.conflicts, conflicts);
        }
        self.changes = changes;
    }

    /// Keeps the lock, or asks for it.
    async fn hold(&mut self) -> Option<Lock> {
        match self.lock.take() {
            // Not to be able to ask does not mean that it is lost; writes are fenced anyway.
            Some(held) => self.locks.keep(&held).await.unwrap_or(true).then_some(held),
            None => {
                // Whoever had it meanwhile may have begun another one.
                self.lease = None;
                (self.reported, self.is_scrubbed) = (None, false);
                self.locks.take(LOCK, LOCK_TTL).await.ok().flatten()
            }
        }
    }

    /// Writes what differs.
    async fn settle(&mut self, lock: &Lock, due: bool) -> Result<(), Lost> {
        // Tasks first: those of a new route are there when it comes, and one that stops can't wait.
        if self.has_records && self.seen.tasks_error.is_none() {
            self.settle_tasks(lock, due).await?;
        }
        if !self.settle_routes(lock).await? {
            return Ok(());
        }
        self.publish_report(lock).await?;
        if let Some(op) = self.stopped_list_op(lock) {
            self.write(lock, Vec::new(), vec![op]).await?;
        }
        if !self.is_scrubbed {
            self.is_scrubbed = self.remove_private_keys(lock).await?;
        }
        Ok(())
    }

    /// The write of the list of stopped services' routes; `None` if the store has that list already.
    fn stopped_list_op(&self, lock: &Lock) -> Option<Op> {
        let key = keys::stopped(LOCK);
        let is_outdated = self.stopped.is_outdated(&key, &self.own_stopped, lock.lease);
        is_outdated.then(|| put_or_delete(key, self.own_stopped.value(), Some(lock.lease)))
    }

    /// Writes the changes of routes in one transaction. `false`: it must be tried again.
    async fn settle_routes(&mut self, lock: &Lock) -> Result<bool, Lost> {
        let (mut conditions, mut ops, mut bytes) = (Vec::new(), Vec::new(), 0);
        for change in &self.changes {
            let parts = change.parts(&self.vault, None);
            let Ok((condition, op)) =
                parts.inspect_err(|error| tracing::warn!(%error, "cannot encrypt a route; retrying"))
            else {
                return Ok(false);
            };
            bytes += 2 * condition.key.as_str().len() + if let Op::Put { value, .. } = &op { value.len() } else { 0 };
            conditions.push(condition);
            ops.push(op);
            if bytes > ROUTE_BYTES_MAX {
                break;
            }
        }
        if !ops.is_empty() && !self.write(lock, conditions, ops).await? {
            return Ok(false);
        }
        // This write has changed the routes, or another one that it conflicted with. Either starts a new plan.
        self.changes.clear();
        Ok(true)
    }

    /// The report is attached to the lock's lease, so it disappears when no manager keeps it current.
    async fn publish_report(&mut self, lock: &Lock) -> Result<(), Lost> {
        if self.report == self.reported {
            return Ok(());
        }
        let op = put_or_delete(keys::swarm_report(), self.report.clone(), Some(lock.lease));
        if self.write(lock, Vec::new(), vec![op]).await? {
            self.reported = self.report.clone();
        }
        Ok(())
    }

    /// Rewrites routes in which an earlier version stored the private key of a CA label. Parsing drops the key, so [`plan`]
    /// sees no difference. `false`: it must be tried again.
    async fn remove_private_keys(&mut self, lock: &Lock) -> Result<bool, Lost> {
        let Some(routes) = self.routes.borrow().clone() else { return Ok(false) };
        for (key, stored) in routes.iter() {
            if !stored.parsed.as_ref().is_ok_and(|(_, route)| service_of(route).is_some()) {
                continue;
            }
            let Ok(entry) = self.store.get(key, ReadLevel::Stale).await else { return Ok(false) };
            let Some(entry) = entry else { continue };
            let Some(value) = document::without_private_key(&entry.value) else { continue };
            let put = Op::Put { key: key.clone(), value, lease: entry.lease };
            if !self.write(lock, vec![as_seen(key, Some(entry.mod_revision))], vec![put]).await? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    async fn settle_tasks(&mut self, lock: &Lock, due: bool) -> Result<(), Lost> {
        let snapshot = self.seen.clone();
        if self.records.is_empty()
            && snapshot.services.iter().all(|service| service.tasks.is_empty() && !service.awaited)
        {
            // Nobody keeps it alive from now on.
            self.lease = None;
            return Ok(());
        }
        // A renewal confirms the stored addresses to all nodes, so it follows the writes.
        let taken_over =
            if self.lease.is_none() { self.records.values().find_map(|record| record.lease) } else { None };
        let lease = if taken_over.is_some() { taken_over } else { self.renew(false).await };
        let Some(lease) = lease else { return Ok(()) };
        let mut changes = instances::plan(&snapshot, &self.records, lease, &Door::SWARM, |_| false);
        changes.retain(|change| !change.is_early(&snapshot, &self.records, &self.led));
        changes.retain(|change| !self.is_foreign(change.key()));
        for changes in changes.chunks(CHANGES_MAX) {
            let (conditions, mut ops): (_, Vec<_>) = changes.iter().map(|change| change.parts(lease)).unzip();
            // In the same transaction, so that other writers can replace a route once the store has none of its tasks.
            // A nearly full disk would refuse it, and the deletions with it.
            if !self.store.status().disk_full {
                ops.extend(self.stopped_list_op(lock));
            }
            if !self.write(lock, conditions, ops).await? {
                return Ok(());
            }
        }
        let is_due = if taken_over.is_some() { changes.is_empty() } else { due };
        if is_due {
            self.renew(true).await;
        }
        Ok(())
    }

    /// Whether something else than a task is where this one should be, which is left alone.
    fn is_foreign(&mut self, key: &Key) -> bool {
        let foreign = self.foreign.contains(key);
        if foreign && self.told.insert(key.clone()) {
            tracing::warn!(%key, "cannot register a Swarm task because another instance has its key; remove that instance");
        }
        foreign
    }

    /// After a failure the lease must be taken over again.
    async fn renew(&mut self, due: bool) -> Option<LeaseId> {
        let renewed = self.lease(due).await;
        self.lease = renewed
            .inspect_err(|error| tracing::debug!(%error, "cannot renew the lease of Swarm tasks; retrying"))
            .ok();
        self.lease
    }

    /// What the tasks hang on: the lease that they have already, or a new one.
    async fn lease(&mut self, due: bool) -> Result<LeaseId, Error> {
        let known = self.lease.or_else(|| self.records.values().find_map(|record| record.lease));
        if let Some(lease) = known {
            if self.lease.is_some() && !due {
                return Ok(lease);
            }
            match self.store.lease_keep_alive(lease).await {
                Ok(_) => return Ok(lease),
                Err(Error::LeaseNotFound { .. }) => {}
                Err(error) => return Err(error),
            }
        }
        self.store.lease_grant(instances::TTL).await
    }

    /// Writes all of it if nobody has changed any of it meanwhile: whatever changes wakes us again. `false`: the store
    /// did not take it, which the next look tries again.
    async fn write(&mut self, lock: &Lock, conditions: Vec<Compare>, ops: Vec<Op>) -> Result<bool, Lost> {
        // Writes to a slow disk can outlast the lock's TTL. If a renewal fails, the write is still fenced.
        let keep_renewing = async {
            loop {
                let _ = self.locks.keep(lock).await;
                tokio::time::sleep(TICK).await;
            }
        };
        let written = tokio::select! {
            written = self.locks.write(lock, conditions, ops) => written,
            never = keep_renewing => never,
        };

        match written {
            Ok(Fenced::Written(_) | Fenced::Otherwise) => Ok(true),
            Ok(Fenced::Lost) => Err(Lost),
            Err(Error::LeaseNotFound { .. }) => {
                self.lease = None;
                Ok(false)
            }
            Err(error) => {
                tracing::warn!(%error, "cannot store the routes and tasks of the swarm; retrying");
                Ok(false)
            }
        }
    }
}

impl instances::Change {
    pub(super) fn parts(&self, lease: LeaseId) -> (Compare, Op) {
        match self {
            Self::Put { key, instance, seen } => {
                let value = Bytes::from(instance.to_json());
                (as_seen(key, *seen), Op::Put { key: key.clone(), value, lease: Some(lease) })
            }
            Self::Delete { key, seen } => (as_seen(key, Some(*seen)), Op::Delete { key: key.clone() }),
        }
    }
}
