//! Routes from the labels of containers that belong to no service of a swarm, and these containers as instances. Each node
//! writes for its own engine, on a lease of its own: when the node is gone, so are they.
//!
//! Several nodes may want the same route, since they run the same service. The first one writes it; another one takes its
//! place when it is gone. Which containers of a name are meant by it: [`origins`].

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use roo_docker::{LabelRoute, Service, Snapshot, State};
use roo_kv::{Batch, Entry, Error, Event, Key, LeaseId, Revision, Store, Txn, Watch};
use roo_route::Route;
use tokio::sync::watch;

use super::change::RouteWrite;
use super::daemon::Addresses;
use super::desired_rules::{Conflict, DesiredRule, Effect, service_of};
use super::document::BuiltRules;
use super::instances::{self, Door, PLAIN_SOURCE, Record, Records};
use super::plan::{Ownership, Rival, Version, plan, tell};
use super::plan_inputs::PlanInputs;
use super::{SwarmState, document, level, origins, rollout, stopped};
use crate::features::routes::stopped::{Stopped, StoppedList};
use crate::features::routes::{RouteCache, Routes, value};
use crate::store::vault::Vault;
use crate::store::{keys, mirror, put_or_delete};

/// Begins the `source` of routes that come from containers; the service's name follows.
pub(crate) const SOURCE_PREFIX: &str = crate::features::routes::value::CONTAINER_SOURCE_PREFIX;
/// How often the lease is kept.
const TICK: Duration = Duration::from_secs(2);

/// The routes in the store, by key.
type StoredRoutes = BTreeMap<Key, Stored>;

#[derive(Debug, Clone)]
struct Stored {
    revision: Revision,
    lease: Option<LeaseId>,
    /// `None` unless it comes from a container and is understood.
    route: Option<Route>,
}

impl Stored {
    fn of(vault: &Vault, key: &Key, entry: &Entry) -> Self {
        let is_of_container = || value::source(&entry.value).is_some_and(|source| source.starts_with(SOURCE_PREFIX));
        let route = (entry.lease.is_some() && is_of_container()).then(|| value::decode(vault, key, &entry.value).ok());
        Self { revision: entry.mod_revision, lease: entry.lease, route: route.flatten() }
    }

    /// Whose route it is.
    fn service(&self) -> Option<&str> {
        service_of(SOURCE_PREFIX, self.route.as_ref()?)
    }
}

/// Whether `stored` is an open rule of the service that `desired` protects. It would route to the protected containers too.
pub(super) fn would_expose(stored: &Route, desired: &DesiredRule<'_>) -> bool {
    let is_of_service = service_of(SOURCE_PREFIX, stored) == Some(desired.service);
    is_of_service && !stored.restricts_access() && desired.route.restricts_access()
}

/// Writes the routes and instances of this node's standalone containers to the store.
pub(super) struct ContainerWriter {
    store: Store,
    vault: Arc<Vault>,
    snapshots: watch::Receiver<Arc<Snapshot>>,
    conflicts: watch::Sender<Vec<Conflict>>,
    instances: Watch,
    routes: Watch,
    stopped_changes: Watch,
    stopped: Option<Stopped>,
    records: Option<Records>,
    stored_routes: Option<StoredRoutes>,
    lease: Option<LeaseId>,
    is_renewal_due: bool,
    /// The last snapshot for which the store was left without outdated addresses.
    stored: Option<Arc<Snapshot>>,
    expiring_leases: BTreeSet<LeaseId>,
    unhealthy: UnhealthyContainers,
    /// The routes that this node's proxy has loaded.
    served: watch::Receiver<Option<Routes>>,
    cache: RouteCache,
    inputs: PlanInputs,
    built: Mutex<BuiltRules>,
    addresses: watch::Receiver<Addresses>,
    writes: rollout::Writes,
}

/// Containers that the local Docker daemon reported as stopping or unhealthy. They may recover, unlike those that a user
/// has marked as stopping.
#[derive(Default)]
struct UnhealthyContainers {
    /// The value is whether the store has recorded that state.
    unhealthy: BTreeMap<Key, bool>,
    /// Marked as stopping in the store, but not by the daemon.
    stopped: BTreeSet<Key>,
}

impl UnhealthyContainers {
    fn follow(&mut self, snapshot: &Snapshot, records: &Records) {
        let stops = |record: &Record| record.instance.state == roo_discovery::State::Stopping;
        self.unhealthy.retain(|key, heard| {
            let Some(record) = records.get(key) else { return false };
            let is_back = *heard && !stops(record);
            *heard |= stops(record);
            !is_back
        });
        let unhealthy: BTreeSet<Key> = instances::stopping(snapshot).collect();
        self.stopped.retain(|key| records.get(key).is_some_and(stops));
        for (key, _) in records.iter().filter(|(key, record)| stops(record) && !unhealthy.contains(*key)) {
            if !self.unhealthy.contains_key(key) {
                self.stopped.insert(key.clone());
            }
        }
        for key in unhealthy.difference(&self.stopped) {
            self.unhealthy.entry(key.clone()).or_default();
        }
    }

    fn contains(&self, key: &Key) -> bool {
        self.unhealthy.contains_key(key)
    }
}

impl ContainerWriter {
    pub(super) fn new(
        swarm: &SwarmState,
        vault: Arc<Vault>,
        conflicts: watch::Sender<Vec<Conflict>>,
        addresses: watch::Receiver<Addresses>,
        loaded: watch::Receiver<Revision>,
    ) -> Self {
        let store = swarm.store.clone();
        Self {
            instances: store.watch(keys::INSTANCE_PREFIX),
            routes: store.watch(keys::ROUTE_PREFIX),
            stopped_changes: store.watch(keys::STOPPED_PREFIX),
            stopped: None,
            store,
            vault,
            snapshots: swarm.containers(),
            conflicts,
            records: None,
            stored_routes: None,
            lease: None,
            is_renewal_due: true,
            stored: None,
            expiring_leases: BTreeSet::new(),
            unhealthy: UnhealthyContainers::default(),
            served: swarm.routes.follow(),
            cache: swarm.routes.clone(),
            inputs: PlanInputs::default(),
            built: Mutex::default(),
            addresses,
            writes: rollout::Writes::new(loaded),
        }
    }

    /// Ends when the store does. After a shutdown, what was written stays for the time of the lease, so that a node
    /// that is started anew finds it.
    pub(super) async fn run(mut self) {
        let mut tick = tokio::time::interval(TICK);
        tick.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);

        loop {
            let mut due = false;
            // A batch that reports this node's own write ends a wait, whatever else it has.
            let was_waiting = !self.writes.are_reported();
            tokio::select! {
                _ = tick.tick() => due = true,
                changed = self.snapshots.changed() => if changed.is_err() { return },
                Ok(()) = self.served.changed() => {
                    let served = self.served.borrow_and_update().clone().unwrap_or_default();
                    if !self.inputs.update(&served) {
                        continue;
                    }
                }
                Ok(()) = self.addresses.changed() => {}
                batch = self.instances.next() => match batch {
                    Ok(batch) => {
                        if batch.reset {
                            // After a restore the id may be that of another lease.
                            self.lease = None;
                        }
                        self.writes.saw_instances(&batch);
                        let has_changed = instances::apply(self.records.get_or_insert_default(), batch, PLAIN_SOURCE);
                        if !has_changed && !was_waiting {
                            continue;
                        }
                    }
                    Err(_) => return,
                },
                batch = self.stopped_changes.next() => match batch {
                    Ok(batch) => self.stopped.get_or_insert_default().apply(batch),
                    Err(_) => return,
                },
                batch = self.routes.next() => match batch {
                    Ok(batch) => {
                        self.writes.saw_routes(&batch);
                        if !self.apply_routes(batch) && !was_waiting {
                            continue;
                        }
                    }
                    Err(_) => return,
                },
            }

            match self.reconcile(due).await {
                Ok(()) => {}
                Err(Error::LeaseNotFound { .. }) => self.lease = None,
                Err(error) => {
                    tracing::debug!(%error, "cannot store the routes and instances of containers; retrying");
                }
            }
        }
    }

    /// Follows the stored routes. Returns whether a new plan is needed. Every route of a container has a lease.
    fn apply_routes(&mut self, batch: Batch) -> bool {
        let stored_routes = self.stored_routes.get_or_insert_default();
        let is_input = |event: &Event| {
            let had_lease = stored_routes.get(event.key()).is_some_and(|stored| stored.lease.is_some());
            let has_lease = matches!(event, Event::Put { entry, .. } if entry.lease.is_some());
            had_lease || has_lease || self.inputs.includes(event.key())
        };
        let is_outdated = batch.reset || batch.events.iter().any(is_input);

        mirror::apply(stored_routes, batch, |key, entry| Some(Stored::of(&self.vault, key, &entry)));
        is_outdated
    }

    async fn reconcile(&mut self, due: bool) -> Result<(), Error> {
        let snapshot = self.snapshots.borrow_and_update().clone();
        self.inputs = PlanInputs::new(SOURCE_PREFIX, &snapshot, self.served.borrow().clone().unwrap_or_default());
        let (Some(records), Some(_), Some(stopped)) = (&self.records, &self.stored_routes, &self.stopped) else {
            return Ok(());
        };
        if snapshot.state == State::Connecting || snapshot.synced_at.is_none() {
            return Ok(());
        }

        let status = self.store.status();
        let mut door = Door::plain(status.node_id);
        door.addresses = match *self.addresses.borrow() {
            _ if snapshot.state == State::Watching => Addresses::Valid,
            // No other node dials them.
            Addresses::ValidLocally if status.members.len() == 1 => Addresses::Valid,
            addresses => addresses,
        };

        // From before a start.
        let former = || records.values().find(|record| is_own(record, &door, &snapshot))?.lease;
        let stopped_key = keys::stopped(&status.node_id.to_string());
        let Some(lease) = self.lease.or_else(former).or_else(|| stopped.lease_of(&stopped_key)) else {
            if !snapshot.services.is_empty() {
                self.lease = Some(self.store.lease_grant(instances::TTL).await?);
                return Box::pin(self.reconcile(false)).await;
            }
            return Ok(());
        };
        self.is_renewal_due |= self.lease.replace(lease).is_none() || due;

        // A renewal confirms the stored addresses to other nodes, so it follows the writes.
        if !self.writes.are_reported() {
            // A node that gets no log entries never sees its writes.
            let is_stored =
                self.stored.as_ref().is_some_and(|it| it.state == snapshot.state && it.services == snapshot.services);
            if is_stored && due {
                self.store.lease_keep_alive(lease).await?;
            }
            return Ok(());
        }

        self.write_changes(snapshot, door, lease, due).await
    }

    /// Writes the list of stopped services and the instances, renews the lease, and then writes the routes.
    async fn write_changes(
        &mut self,
        snapshot: Arc<Snapshot>,
        door: Door,
        lease: LeaseId,
        due: bool,
    ) -> Result<(), Error> {
        let (Some(records), Some(stored_routes), Some(stopped)) = (&self.records, &self.stored_routes, &self.stopped)
        else {
            return Ok(());
        };
        let own = records.iter().filter(|(_, record)| record.lease == Some(lease) || is_own(record, &door, &snapshot));
        let own: Records = own.map(|(key, record)| (key.clone(), record.clone())).collect();
        self.unhealthy.follow(&snapshot, records);

        let routes = self.plan_routes(&snapshot, records, stored_routes, stopped, lease);

        let served = self.served.borrow().clone().unwrap_or_default();
        let admitted =
            rollout::admitted(&snapshot, &own, &services_with_pending_routes(stored_routes, &routes, &served));
        let mut changes = instances::plan(&admitted, &own, lease, &door, |key| self.unhealthy.contains(key));
        // Another node that asks the same engine may have been first. It is relieved when it is gone.
        changes.retain(|change| own.contains_key(change.key()) || !records.contains_key(change.key()));

        // The list comes first, so that other writers can replace a route by the time it responds with 503. Its error
        // is returned last, because a nearly full disk refuses the list but still takes the deletion of an instance.
        let own_routes = stored_routes.iter().filter(|(_, stored)| stored.lease == Some(lease));
        let own_routes = own_routes.filter_map(|(key, stored)| Some((key, stored.revision, stored.route.as_ref()?)));
        let list = stopped::list(SOURCE_PREFIX, &snapshot, own_routes);
        let list_result = write_stopped(&self.store, stopped, &list, lease).await;

        self.stored = None;
        let are_correct = self.writes.instances(&self.store, changes, lease).await?;
        self.stored = are_correct.then(|| snapshot.clone());
        if are_correct && std::mem::take(&mut self.is_renewal_due) {
            self.store.lease_keep_alive(lease).await?;
        }

        if are_correct
            && !routes.is_empty()
            && let Some(txn) = routes_txn(&routes, &self.vault, lease)
        {
            self.writes.routes(&self.store, txn).await?;
        }

        if due {
            self.expiring_leases = expiring_leases(&self.store, &snapshot, stored_routes, lease).await;
        }
        list_result
    }

    /// Returns the route changes, and reports the conflicts.
    fn plan_routes(
        &self,
        snapshot: &Snapshot,
        records: &Records,
        stored_routes: &StoredRoutes,
        stopped: &Stopped,
        lease: LeaseId,
    ) -> Vec<RouteWrite> {
        let served = self.cache.state();
        let containers = Containers {
            records: records.values().collect(),
            stored_routes,
            served: &served.routes,
            own: lease,
            expiring_leases: &self.expiring_leases,
        };

        let lag = level::lag(&self.store);
        let mut plan = plan(snapshot, &containers, &served, stopped, lag.as_ref(), &mut self.built.lock());
        if self.store.status().members.len() > 1 {
            plan.conflicts.extend(unreachable_containers(snapshot, &containers));
        }
        tell(&self.conflicts, plan.conflicts);
        plan.changes
    }
}

/// Whether this node has written the record. A record that names no node counts if the local daemon has its container.
fn is_own(record: &Record, door: &Door, snapshot: &Snapshot) -> bool {
    let is_seen = |id: &str| snapshot.services.iter().any(|s| s.tasks.iter().any(|task| task.id == id));
    door.has_written(&record.instance).unwrap_or_else(|| is_seen(record.instance.id.as_str()))
}

/// Writes this node's list of stopped services, unless the store has it already.
async fn write_stopped(store: &Store, stopped: &Stopped, list: &StoppedList, lease: LeaseId) -> Result<(), Error> {
    let key = keys::stopped(&store.status().node_id.to_string());
    if stopped.is_outdated(&key, list, lease) {
        let success = vec![put_or_delete(key, list.value(), Some(lease))];
        store.txn(Txn { compare: Vec::new(), success, failure: Vec::new() }).await?;
    }
    Ok(())
}

/// The transaction that makes the changes. `None` if a route cannot be encrypted.
fn routes_txn(changes: &[RouteWrite], vault: &Vault, lease: LeaseId) -> Option<Txn> {
    let parts: Result<(Vec<_>, Vec<_>), _> = changes.iter().map(|change| change.parts(vault, Some(lease))).collect();
    let (compare, success) =
        parts.inspect_err(|error| tracing::warn!(%error, "cannot encrypt a route; retrying")).ok()?;
    Some(Txn { compare, success, failure: Vec::new() })
}

/// The services with routes in the store or the proxy that have a route change waiting to be written or loaded.
fn services_with_pending_routes<'a>(
    stored_routes: &'a StoredRoutes,
    changes: &'a [RouteWrite],
    served: &'a Routes,
) -> BTreeSet<&'a str> {
    let in_store = |key: &Key| stored_routes.get(key)?.service();
    let in_proxy = |key: &Key| service_of(SOURCE_PREFIX, served.get(key)?.route()?);
    let is_loaded =
        |key: &&Key| stored_routes.get(*key).map(|one| one.revision) == served.get(*key).map(|one| one.revision);
    let unloaded = stored_routes.keys().chain(served.keys()).filter(|key| !is_loaded(key));
    let with_routes: BTreeSet<&str> = stored_routes.values().filter_map(Stored::service).collect();
    let unwritten = changes.iter().flat_map(|change| match change {
        RouteWrite::Put { key, route, .. } => {
            [in_store(key), service_of(SOURCE_PREFIX, route).filter(|service| with_routes.contains(service))]
        }
        RouteWrite::Delete { key, .. } | RouteWrite::Keep { key, .. } => [in_store(key), None],
    });
    unloaded.flat_map(|key| [in_store(key), in_proxy(key)]).chain(unwritten).flatten().collect()
}

/// The leases of other nodes that are no longer renewed, and own routes that this node's labels declare too.
async fn expiring_leases(
    store: &Store,
    snapshot: &Snapshot,
    stored_routes: &StoredRoutes,
    own: LeaseId,
) -> BTreeSet<LeaseId> {
    let wanted = document::asked_keys(snapshot);
    let leases: BTreeSet<LeaseId> =
        wanted.filter_map(|key| stored_routes.get(&key)?.lease).filter(|lease| *lease != own).collect();
    let mut expiring_leases = BTreeSet::new();
    for lease in leases {
        if store.lease(lease).await.is_ok_and(|found| found.left < instances::TTL / 2) {
            expiring_leases.insert(lease);
        }
    }
    expiring_leases
}

/// The containers and the routes in the store, as one node sees them.
struct Containers<'a> {
    records: Vec<&'a Record>,
    stored_routes: &'a StoredRoutes,
    /// Has the content of other writers' routes too.
    served: &'a Routes,
    /// Its lease.
    own: LeaseId,
    /// The leases of nodes that are gone.
    expiring_leases: &'a BTreeSet<LeaseId>,
}

impl Containers<'_> {
    /// The leases of those that are called so and may be there for this origin.
    fn leases(&self, service: &str, origin: &str) -> impl Iterator<Item = Option<LeaseId>> {
        let serves = |record: &&&Record| {
            let Record { instance, .. } = record;
            instance.service.as_str().eq_ignore_ascii_case(service) && origins::may_serve(instance, origin)
        };
        self.records.iter().filter(serves).map(|record| record.lease)
    }

    fn run_on_other_nodes(&self, service: &str, origin: &str) -> bool {
        self.leases(service, origin).any(|lease| lease != Some(self.own))
    }

    /// Whether this node takes over a route: the other node's container that it was written for is gone, and the
    /// service has a container on this node.
    fn should_take_over(&self, stored: &Stored, desired: &DesiredRule<'_>) -> bool {
        let Some(writer) = stored.lease else { return false };
        let service = desired.service;
        let origin = &desired.rule.to_string();
        let is_gone = || {
            self.expiring_leases.contains(&writer) || self.leases(service, origin).all(|lease| lease != Some(writer))
        };
        let is_of_service = || stored.service().is_some_and(|own| own.eq_ignore_ascii_case(service));
        is_gone() && is_of_service() && self.leases(service, origin).any(|lease| lease == Some(self.own))
    }
}

/// A node owns the routes on its lease.
impl Ownership for Containers<'_> {
    const SOURCE: &'static str = SOURCE_PREFIX;

    fn own(&self) -> impl Iterator<Item = (&Key, Version<'_>)> {
        let own = self.stored_routes.iter().filter(|(_, stored)| stored.lease == Some(self.own));
        own.map(|(key, stored)| (key, (stored.revision, stored.route.as_ref())))
    }

    fn foreign(&self, key: &Key) -> Option<Version<'_>> {
        let stored = self.stored_routes.get(key).filter(|stored| stored.lease != Some(self.own))?;
        let served = self.served.get(key).filter(|served| served.revision == stored.revision);
        Some((stored.revision, served.and_then(|served| served.route())))
    }

    fn rival(&self, key: &Key, desired: &DesiredRule<'_>) -> Rival {
        match self.stored_routes.get(key) {
            Some(stored) if self.should_take_over(stored, desired) => Rival::Replaceable,
            Some(Stored { route: Some(route), .. }) if would_expose(route, desired) => Rival::Replaceable,
            Some(Stored { route: Some(route), .. }) if *route == desired.route => Rival::Equal,
            _ => Rival::Conflicting(desired.conflict("another route already has this origin").lost()),
        }
    }

    /// Another node that leads requests there will say so itself.
    fn is_used_elsewhere(&self, key: &Key, service: &str) -> bool {
        self.run_on_other_nodes(service, key.as_str().strip_prefix(keys::ROUTE_PREFIX).unwrap_or_default())
    }
}

/// Warns of containers that other nodes cannot reach, although they serve the routes and have no local container.
fn unreachable_containers(snapshot: &Snapshot, containers: &Containers<'_>) -> Vec<Conflict> {
    let is_bridged = |service: &&Service| service.tasks.iter().any(|task| task.bridge.is_some());
    let told = |service: &Service| {
        let is_alone = |route: &&LabelRoute| !containers.run_on_other_nodes(&service.name, &document::rule(route));
        let name = service.name.to_ascii_lowercase();
        let needs_it = |route: &&LabelRoute| route.to.iter().any(|target| target.service().as_ref() == Some(&name));
        let route = service.routes.iter().filter(needs_it).find(is_alone)?;
        let (cause, fix) = if service.tasks.iter().any(|task| task.bridge.as_ref() == Some(&task.id)) {
            (
                "its container is in the host's network, and the other nodes of the cluster do not know that address, so they \
             respond with 503",
                "set roo.to to a URL with an address of the machine",
            )
        } else {
            (
                "its container is in a bridge network, which the other nodes of the cluster cannot reach, so they \
             respond with 503",
                "connect it to an attachable overlay network that all nodes are in",
            )
        };
        let conflict = Conflict::new(&service.name, route, &route.label, cause.to_owned()).with_fix(fix);
        Some(Conflict { effect: Effect::Warning, ..conflict })
    };
    snapshot.services.iter().filter(is_bridged).filter_map(told).collect()
}

#[cfg(test)]
#[path = "containers_test.rs"]
mod tests;
