//! The catalog: from the store to the proxy, and to whoever asks which instances there are.

mod confirmation;
mod fallback;
mod guards;
mod table;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::Arc;
use std::time::Duration;

use roo_discovery::registry::Unstored;
use roo_discovery::{Address, Catalog, Instance, Node, ServiceName, State};
use roo_docker::Snapshot;
use roo_kv::{Batch, Entry, Event, Key, LeaseId, Member, NodeId, Revision, Status, Store};
use roo_proxy::{Control, LatencyLimits};
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until};

use self::fallback::Fallback;
use self::guards::Guards;
pub(crate) use self::table::agent_table;
use self::table::{LocalState, Usable};
use super::docker::{self, Local, SwarmState};
use crate::features::routes::{RouteCache, Routes};
use crate::process::essential;
use crate::store::keys;
use crate::store::loading::{Loading, Tracked};

/// How long the first catalog waits for the Docker daemon's list of containers.
const DAEMON_WAIT: Duration = Duration::from_secs(1);

/// How long a lease may take to be confirmed, before its first tasks are left to the DNS.
const FIRST_CONFIRMATION_WAIT: Duration = Duration::from_secs(3);

/// This node's copy of the service catalog.
#[derive(Clone)]
pub(crate) struct CatalogCache {
    pages: watch::Receiver<Option<Arc<Catalog>>>,
}

impl CatalogCache {
    /// The catalog now; empty until it is loaded.
    pub(crate) fn now(&self) -> Arc<Catalog> {
        self.pages.borrow().clone().unwrap_or_default()
    }
}

/// Instances by key.
type Records = BTreeMap<Key, Arc<Instance>>;

fn of_service<'a>(
    records: &'a Records,
    service: &ServiceName,
) -> impl Iterator<Item = (&'a Key, &'a Arc<Instance>)> + use<'a> {
    let prefix = keys::service_prefix(service);
    let rest = records.range::<str, _>((Bound::Included(prefix.as_str()), Bound::Unbounded));
    rest.take_while(move |(key, _)| key.as_str().starts_with(&prefix))
}

/// The instances from which the catalog is built.
#[derive(Default)]
struct CatalogState {
    /// What is in the store.
    records: Records,
    /// The keys of those that are tasks of the Swarm.
    tasks: BTreeSet<Key>,
    /// The leases of those that are tasks or containers.
    leases: BTreeMap<Key, LeaseId>,
    /// Tasks of the Swarm for which nobody speaks any more. What they are, the DNS has to tell; it may have died with the
    /// engine that was asked for them.
    former: Records,
    /// Instances that only this node's registry has.
    unstored: Records,
    /// Set while the first tasks after a time without any wait for the confirmation of their lease, which nobody was tracking.
    /// The DNS may not have them yet, and a request that is held for a start would fail.
    first_tasks_wait_until: Option<Instant>,
}

/// Keeps the catalog and the proxy's services as the store has them. Ends when the store does. Containers in networks of one
/// machine are for the proxy of that machine alone, which the `swarm` knows; without it they are for others.
pub(super) fn publish(
    store: &Store,
    loading: &Loading,
    control: Control,
    swarm: Option<&SwarmState>,
    routes: RouteCache,
    unstored: watch::Receiver<Unstored>,
    latency_defaults: LatencyLimits,
) -> CatalogCache {
    let services = swarm.map(SwarmState::services);
    let containers = swarm.map(SwarmState::containers);
    let changes = loading.watch("services", keys::INSTANCE_PREFIX);
    let status = store.status_changes();
    let (leases, leases_in_use) = watch::channel(BTreeSet::new());
    let confirmed = confirmation::follow(store.clone(), leases_in_use);
    let stored_routes = routes.follow();

    let mut fallback = Fallback::default();
    fallback.observe(&status.borrow());
    guards::serve(store, routes.follow(), fallback.offered.subscribe());
    let guards = guards::follow(store.clone(), routes.follow(), services.clone());

    let (catalog, pages) = watch::channel(None);
    let publisher = Publisher {
        inputs: Inputs { changes, unstored, services, containers, confirmed, guards, stored_routes, status },
        store: store.clone(),
        control,
        routes,
        latency_defaults,
        state: CatalogState::default(),
        revision: None,
        fallback,
        published: None,
        leases,
        loaded: swarm.map(|swarm| swarm.loaded_instances.clone()),
        catalog,
    };
    essential::spawn(publisher.run());
    CatalogCache { pages }
}

/// Everything that the catalog and the proxy's services are derived from.
struct Inputs {
    /// The stored instances.
    changes: Tracked,
    unstored: watch::Receiver<Unstored>,
    services: Option<watch::Receiver<Arc<Snapshot>>>,
    containers: Option<watch::Receiver<Arc<Snapshot>>>,
    confirmed: watch::Receiver<BTreeSet<LeaseId>>,
    guards: watch::Receiver<Guards>,
    stored_routes: watch::Receiver<Option<Routes>>,
    status: watch::Receiver<Status>,
}

/// What must be updated after an input has changed.
#[derive(PartialEq, Eq)]
enum Outdated {
    Nothing,
    /// Only these services, in the proxy and in the catalog.
    Services(BTreeSet<ServiceName>),
    Proxy,
    ProxyAndCatalog,
}

/// The task that updates the catalog and the proxy's services.
struct Publisher {
    inputs: Inputs,
    store: Store,
    control: Control,
    routes: RouteCache,
    latency_defaults: LatencyLimits,
    state: CatalogState,
    /// The revision of `state`; `None` until the stored instances are loaded.
    revision: Option<Revision>,
    fallback: Fallback,
    /// The instances that the proxy has.
    published: Option<Usable>,
    /// The leases that need a confirmation.
    leases: watch::Sender<BTreeSet<LeaseId>>,
    /// The revision of the instances that the proxy has.
    loaded: Option<watch::Sender<Revision>>,
    catalog: watch::Sender<Option<Arc<Catalog>>>,
}

impl Publisher {
    async fn run(mut self) {
        self.wait_for_daemon().await;
        let mut seen = self.inputs.status.borrow_and_update().clone();
        self.fallback.observe(&seen);

        while let Some(outdated) = self.next_change(&mut seen).await {
            let Some(revision) = self.revision else { continue };

            // The proxy first: what has left must not be sent anything once the catalog says so.
            match &outdated {
                Outdated::Nothing => continue,
                Outdated::Services(services) => self.update_services_in_proxy(services),
                Outdated::Proxy | Outdated::ProxyAndCatalog => self.update_proxy(seen.node_id).await,
            }
            if let Some(loaded) = &self.loaded {
                loaded.send_replace(revision);
            }
            match outdated {
                Outdated::Services(services) => self.update_services_in_catalog(services),
                Outdated::ProxyAndCatalog => self.update_catalog(&seen.members),
                Outdated::Nothing | Outdated::Proxy => {}
            }
        }
    }

    async fn wait_for_daemon(&mut self) {
        let Some(containers) = &mut self.inputs.containers else { return };
        // Stored addresses are unconfirmed at first, so a node that became ready now could not serve its own containers.
        let listed = containers.wait_for(|snapshot| snapshot.state != roo_docker::State::Connecting);
        let _ = tokio::time::timeout(DAEMON_WAIT, listed).await;
        let _ = self.inputs.stored_routes.wait_for(Option::is_some).await;
    }

    /// Waits until an input changes. `None` if the store has ended.
    async fn next_change(&mut self, seen: &mut Status) -> Option<Outdated> {
        let outdated = tokio::select! {
            // A confirmation holds only for the records that were written before it.
            biased;
            batch = self.inputs.changes.next_all() => self.apply_stored(batch.ok()?),
            Ok(()) = self.inputs.unstored.changed() => {
                self.apply_unstored();
                Outdated::ProxyAndCatalog
            }
            Some(()) = changed(&mut self.inputs.services) => Outdated::Proxy,
            Some(()) = changed(&mut self.inputs.containers) => Outdated::Proxy,
            Ok(()) = self.inputs.confirmed.changed() => Outdated::Proxy,
            () = self.state.end_wait() => Outdated::Proxy,
            Ok(()) = self.inputs.guards.changed() => Outdated::Proxy,
            Ok(()) = self.inputs.stored_routes.changed(), if self.fallback.depends_on_routes() => Outdated::Proxy,
            () = self.fallback.due(), if self.revision.is_some() => Outdated::Proxy,
            changed = self.inputs.status.changed() => {
                changed.ok()?;
                self.apply_status(seen)
            }
        };
        Some(outdated)
    }

    fn apply_stored(&mut self, batch: Batch) -> Outdated {
        self.revision = Some(batch.revision);
        if let Some(services) = self.state.apply(batch)
            && self.can_update_alone(&services)
        {
            return Outdated::Services(services);
        }

        let in_use: BTreeSet<LeaseId> = self.state.leases.values().copied().collect();
        if *self.leases.borrow() != in_use {
            self.leases.send_replace(in_use);
        }
        Outdated::ProxyAndCatalog
    }

    /// Whether nothing else depends on these services. A registration can give its port to Docker's service of the same name.
    fn can_update_alone(&self, services: &BTreeSet<ServiceName>) -> bool {
        let Some(published) = self.published.as_ref().filter(|_| !self.fallback.is_active()) else { return false };
        let snapshots = [latest(self.inputs.services.as_ref()), latest(self.inputs.containers.as_ref())];
        let is_in_docker = |service: &ServiceName| {
            let mut known = snapshots.iter().flatten().flat_map(|snapshot| &snapshot.services);
            known.any(|own| own.name.eq_ignore_ascii_case(service.as_str()))
        };
        !services.iter().any(|service| is_in_docker(service) || published.has_from_docker(service))
    }

    fn apply_unstored(&mut self) {
        let instances = self.inputs.unstored.borrow_and_update().clone();
        self.state.unstored = instances.iter().map(|(id, instance)| (keys::record(id), instance.clone())).collect();
    }

    fn apply_status(&mut self, seen: &mut Status) -> Outdated {
        // The status changes with every write; where the members are hardly ever.
        let status = self.inputs.status.borrow_and_update();
        let have_moved = !member_addresses(&status.members).eq(member_addresses(&seen.members));
        if !self.fallback.observe(&status) && !have_moved {
            return Outdated::Nothing;
        }

        seen.clone_from(&status);
        if have_moved { Outdated::ProxyAndCatalog } else { Outdated::Proxy }
    }

    async fn update_proxy(&mut self, node: NodeId) {
        let inputs = &mut self.inputs;
        let local =
            Local { node, services: latest(inputs.services.as_ref()), containers: latest(inputs.containers.as_ref()) };
        let stored = inputs.stored_routes.borrow_and_update().clone().unwrap_or_default();
        let rules = self.fallback.update(&self.store, &local, &stored, &self.state.records, &inputs.guards.borrow());
        let follows_store = !self.fallback.is_active();
        let usable = Usable::of(
            &self.state,
            &LocalState { follows_store, confirmed: &inputs.confirmed.borrow(), local: &local },
        );

        if let Some(rules) = rules {
            // As in a stored rollout: the old instances leave, the routes change, and the new instances join.
            let table = usable.without_new(self.published.as_ref()).table();
            self.control.set_services(table.with_latency_limits(usable.latency_limits(self.latency_defaults)));
            self.routes.serve_overrides(rules).await;
        }

        if self.published.as_ref() != Some(&usable) {
            self.control.set_services(usable.table().with_latency_limits(usable.latency_limits(self.latency_defaults)));
            log_fallback(self.published.as_ref(), &usable);
            self.published = Some(usable);
        }
    }

    fn update_services_in_proxy(&mut self, services: &BTreeSet<ServiceName>) {
        let Some(published) = &mut self.published else { return };
        for service in services {
            let table = published.update_service(service, &self.state, self.latency_defaults);
            self.control.set_service(service.as_str(), &table);
        }
    }

    fn update_services_in_catalog(&self, services: BTreeSet<ServiceName>) {
        let mut catalog = self.catalog.borrow().as_deref().cloned().unwrap_or_default();
        for service in services {
            let instances = self.state.of_service(&service).map(|(_, instance)| instance.clone());
            catalog.set_service(service, instances);
        }
        self.catalog.send_replace(Some(Arc::new(catalog)));
    }

    fn update_catalog(&self, members: &[Member]) {
        let instances = self.state.unstored.values().chain(self.state.records.values()).cloned();
        let catalog = Catalog::new(instances, members.iter().filter_map(node));
        self.catalog.send_replace(Some(Arc::new(catalog)));
    }
}

fn log_fallback(before: Option<&Usable>, now: &Usable) {
    match (before.is_some_and(Usable::needs_dns), now.needs_dns()) {
        (false, true) => {
            tracing::info!("no Swarm manager confirms the stored task addresses; resolving services by DNS")
        }
        (true, false) => tracing::info!("no unconfirmed task addresses are left"),
        _ => {}
    }
}

impl CatalogState {
    fn has_tasks(&self) -> bool {
        !self.former.is_empty() || !self.tasks.is_empty()
    }

    /// The stored instances come last, because they win.
    fn of_service<'a>(&'a self, service: &ServiceName) -> impl Iterator<Item = (&'a Key, &'a Arc<Instance>)> + use<'a> {
        of_service(&self.unstored, service).chain(of_service(&self.records, service))
    }

    /// Waits until `first_tasks_wait_until`, and clears it. Cancel safe.
    async fn end_wait(&mut self) {
        let Some(deadline) = self.first_tasks_wait_until else { return std::future::pending().await };
        sleep_until(deadline).await;
        self.first_tasks_wait_until = None;
    }

    /// Returns the services that have changed. `None` after a reset, or if a task or a container has changed.
    fn apply(&mut self, batch: Batch) -> Option<BTreeSet<ServiceName>> {
        let had_no_tasks = !batch.reset && !self.has_tasks();
        if batch.reset {
            self.records.clear();
            self.tasks.clear();
            self.leases.clear();
        }

        // The old and the new values.
        let mut changed: Vec<Arc<Instance>> = Vec::new();
        for event in batch.events {
            match event {
                Event::Put { key, entry, .. } => match parse(&key, &entry).map(Arc::new) {
                    Ok(instance) => {
                        if instance.source.as_str() == docker::SOURCE {
                            self.former.clear();
                            self.tasks.insert(key.clone());
                        } else {
                            self.tasks.remove(&key);
                        }
                        match entry.lease.filter(|_| docker::writes(instance.source.as_str())) {
                            Some(lease) => self.leases.insert(key.clone(), lease),
                            None => self.leases.remove(&key),
                        };
                        changed.push(instance.clone());
                        changed.extend(self.records.insert(key, instance));
                    }
                    Err(error) => {
                        tracing::warn!(%key, error, "a stored instance is invalid; keeping its previous value");
                    }
                },
                Event::Delete { key, expired, .. } => {
                    self.tasks.remove(&key);
                    self.leases.remove(&key);
                    let gone = self.records.remove(&key);
                    changed.extend(gone.clone());
                    let is_lost = |gone: &Arc<Instance>| expired && gone.source.as_str() == docker::SOURCE;
                    if let Some(lost) = gone.filter(is_lost).filter(|lost| lost.state == State::Up) {
                        self.former.insert(key, lost);
                    }
                }
            }
        }

        if had_no_tasks && self.has_tasks() {
            self.first_tasks_wait_until = Some(Instant::now() + FIRST_CONFIRMATION_WAIT);
        }

        let changes_all = batch.reset || changed.iter().any(|instance| docker::writes(instance.source.as_str()));
        (!changes_all).then(|| changed.iter().map(|instance| instance.service.clone()).collect())
    }
}

/// Waits for a change where there is somebody to tell of it.
async fn changed<T>(told: &mut Option<watch::Receiver<T>>) -> Option<()> {
    match told {
        Some(told) => told.changed().await.ok(),
        None => std::future::pending().await,
    }
}

fn latest<T: Clone>(receiver: Option<&watch::Receiver<T>>) -> Option<T> {
    receiver.map(|receiver| receiver.borrow().clone())
}

fn parse(key: &Key, entry: &Entry) -> Result<Instance, String> {
    let instance = Instance::parse(&entry.value).map_err(|error| error.to_string())?;
    let own = keys::instance(&instance.service, &instance.id);
    if own == *key { Ok(instance) } else { Err(format!("its fields belong to the key `{own}`")) }
}

/// The ID and address of each member.
fn member_addresses(members: &[Member]) -> impl Iterator<Item = (NodeId, &str)> {
    members.iter().map(|member| (member.id, member.address.as_str()))
}

/// A member of the cluster as a node of the catalog, once it is known where it is.
fn node(member: &Member) -> Option<Node> {
    let host = member.address.parse::<Address>().ok()?.host;
    Some(Node { name: member.id.to_string().parse().ok()?, host })
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use bytes::Bytes;
    use roo_discovery::SERVICE_DOMAIN;
    use roo_kv::Revision;
    use roo_route::{Destination, DestinationHost};

    use super::*;

    fn put(key: &str, value: &str) -> Event {
        let (create_revision, mod_revision) = (Revision(1), Revision(1));
        let value = Bytes::copy_from_slice(value.as_bytes());
        Event::Put {
            key: key.parse().unwrap(),
            entry: Entry { value, create_revision, mod_revision, version: 1, lease: None },
            previous: None,
        }
    }

    fn record(id: &str, port: u16) -> String {
        format!(r#"{{"version":1,"service":"shop","id":"{id}","address":"10.0.0.1:{port}","source":"api"}}"#)
    }

    fn ports(records: &Records) -> Vec<u16> {
        records.values().map(|instance| instance.address.port).collect()
    }

    #[test]
    fn what_is_not_understood_says_what_it_said_before() {
        let mut catalog_state = CatalogState::default();
        let batch = |reset, events| Batch { reset, events, revision: Revision(1) };
        let (a, b) = ("com.roo.service:shop:a", "com.roo.service:shop:b");
        catalog_state.apply(batch(true, vec![put(a, &record("a", 1)), put(b, &record("b", 2))]));
        assert_eq!(ports(&catalog_state.records), [1, 2]);
        // Of a later version, and under the key of another.
        let later = record("a", 3).replace("\"version\":1", "\"version\":2");
        catalog_state.apply(batch(false, vec![put(a, &later), put(b, &record("a", 4))]));
        assert_eq!(ports(&catalog_state.records), [1, 2]);
        let delete = Event::Delete { key: a.parse().unwrap(), revision: Revision(2), expired: true, previous: None };
        catalog_state.apply(batch(false, vec![delete]));
        assert_eq!(ports(&catalog_state.records), [2]);
        catalog_state.apply(batch(true, Vec::new()));
        assert!(catalog_state.records.is_empty());
    }

    #[test]
    fn tasks_are_remembered_that_nobody_has_taken_out() {
        let mut catalog_state = CatalogState::default();
        let batch = |events| Batch { reset: false, events, revision: Revision(1) };
        let task = |id| record(id, 80).replace("\"api\"", "\"docker\"");
        let (a, b) = ("com.roo.service:shop:a", "com.roo.service:shop:b");
        let delete = |key: &str, expired| Event::Delete {
            key: key.parse().unwrap(),
            revision: Revision(2),
            expired,
            previous: None,
        };
        catalog_state.apply(batch(vec![put(a, &task("a")), put(b, &task("b"))]));
        catalog_state.apply(batch(vec![delete(a, false), delete(b, true)]));
        assert!(catalog_state.records.is_empty());
        assert_eq!(catalog_state.former.keys().map(ToString::to_string).collect::<Vec<_>>(), [b]);
        catalog_state.apply(batch(vec![put(a, &task("a"))]));
        assert!(catalog_state.former.is_empty(), "somebody knows again");
    }

    #[tokio::test(start_paused = true)]
    async fn the_first_task_waits_for_its_confirmation_before_it_is_left_to_the_dns() {
        let needs_dns = |catalog_state: &CatalogState| {
            let local = Local { node: NodeId(1), services: None, containers: None };
            let local_state = LocalState { follows_store: true, confirmed: &BTreeSet::new(), local: &local };
            Usable::of(catalog_state, &local_state).needs_dns()
        };
        let task = record("a", 80).replace("\"api\"", "\"docker\"");
        let batch = |reset| Batch { reset, events: vec![put("com.roo.service:shop:a", &task)], revision: Revision(1) };
        let (mut running, mut starting) = (CatalogState::default(), CatalogState::default());
        running.apply(batch(false));
        assert!(!needs_dns(&running));
        running.end_wait().await;
        assert!(needs_dns(&running));
        running.apply(batch(false));
        assert!(needs_dns(&running), "a later write does not interrupt the fallback");
        starting.apply(batch(true));
        assert!(needs_dns(&starting), "a node that starts serves the stored tasks at once");
    }

    #[test]
    fn a_container_in_a_bridge_is_for_its_own_node_alone() {
        let mut catalog_state = CatalogState::default();
        let local = record("a", 1).replace("\"api\"", r#""container","metadata":{"bridge":"br1"}"#);
        let events = vec![put("com.roo.service:shop:a", &local), put("com.roo.service:shop:b", &record("b", 2))];
        catalog_state.apply(Batch { reset: true, events, revision: Revision(1) });
        let seen = |state, bridge: &str| {
            let containers = roo_docker::Snapshot { state, bridges: [bridge.to_owned()].into(), ..Default::default() };
            let local = Local { node: NodeId(1), services: None, containers: Some(containers.into()) };
            let table = Usable::of(
                &catalog_state,
                &LocalState { follows_store: true, confirmed: &BTreeSet::new(), local: &local },
            )
            .table();
            ["port: 1,", "port: 2,"].map(|port| format!("{table:?}").contains(port))
        };
        assert_eq!(seen(roo_docker::State::Connecting, "br2"), [true, true]);
        assert_eq!(seen(roo_docker::State::Watching, "br1"), [true, true]);
        assert_eq!(seen(roo_docker::State::Watching, "br2"), [false, true]);
    }

    #[test]
    fn the_catalog_and_the_proxy_mean_the_same_domain() {
        let destination: Destination = format!("http://shop.{SERVICE_DOMAIN}").parse().unwrap();
        assert_eq!(destination.host, DestinationHost::Service("shop".into()));
    }

    #[test]
    fn a_registration_outdates_one_service_and_a_task_all() {
        let mut catalog_state = CatalogState::default();
        let mut outdated = |reset, value: &str| {
            let batch = Batch { reset, events: vec![put("com.roo.service:shop:a", value)], revision: Revision(1) };
            catalog_state.apply(batch).map(|services| services.len())
        };
        assert_eq!(outdated(true, &record("a", 1)), None);
        assert_eq!(outdated(false, &record("a", 2)), Some(1));
        assert_eq!(outdated(false, &record("a", 2).replace("\"api\"", "\"docker\"")), None);
        assert_eq!(outdated(false, &record("a", 3)), None, "it replaces a task");
    }
}
