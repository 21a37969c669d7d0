//! Decides which addresses the proxy may dial. Pure.
//!
//! The addresses of this machine's containers come from its Docker daemon whenever that responds. Any other task or container
//! address comes from the first of these that is available:
//! 1. the store, while this node follows it and the record's lease is confirmed;
//! 2. this node's Docker daemon;
//! 3. the store, while the lease is still confirmed;
//! 4. Docker's DNS;
//! 5. if no DNS server responds, the tasks last seen running on this machine.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::sync::Arc;

use roo_discovery::registry::Snapshot as Registered;
use roo_discovery::{Address, Host, Instance, ServiceName, State};
use roo_kv::{Key, LeaseId};
use roo_proxy::{Endpoint, LatencyLimits, OwnTasks, ServiceTable};
use roo_route::{DestinationHost, Transport};

use super::state::{CatalogState, Records, of_service};
use crate::features::discovery::docker::{self, Local, Near, PLAIN_SOURCE, SOURCE};
use crate::features::discovery::latency;
use crate::store::keys;

/// The state of this node that, besides the store's records, decides which instances are usable.
pub(super) struct LocalState<'a> {
    /// `false` while the [fallback](super::fallback) is active.
    pub(super) follows_store: bool,
    /// Leases that are being renewed.
    pub(super) confirmed: &'a BTreeSet<LeaseId>,
    pub(super) local: &'a Local,
}

/// The instances that the proxy may use.
#[derive(Clone, PartialEq)]
pub(super) struct Usable {
    near: Near,
    /// See [`Local::unready`].
    unready: Vec<String>,
    /// See [`Local::without_tasks`].
    without_tasks: Vec<String>,
    instances: Records,
    /// Services whose tasks must be resolved by DNS, with their ports.
    unconfirmed: BTreeMap<String, u16>,
    /// Unconfirmed tasks that run on this machine. No address is reassigned here while the Docker daemon is down.
    on_this_machine: Vec<Arc<Instance>>,
}

impl Usable {
    pub(super) fn of(catalog_state: &CatalogState, local_state: &LocalState<'_>) -> Self {
        let LocalState { follows_store, confirmed, local } = local_state;
        let is_stale = |key: &Key| catalog_state.leases.get(key).is_none_or(|lease| !confirmed.contains(lease));
        let has_stale_tasks =
            || catalog_state.records.iter().any(|(key, it)| it.source.as_str() == SOURCE && is_stale(key));
        let port = |service: &str| {
            let mut stored = catalog_state.records.values();
            Some(stored.find(|instance| instance.service.as_str().eq_ignore_ascii_case(service))?.address.port)
        };
        let tasks = (!follows_store || has_stale_tasks()).then(|| local.tasks(port)).flatten();
        let containers = local.containers(port);

        let mut instances = catalog_state.unstored.clone();
        let mut stale_tasks = Vec::new();
        for (key, instance) in &catalog_state.records {
            let usable = match instance.source.as_str() {
                SOURCE if tasks.is_some() => None,
                SOURCE if is_stale(key) => {
                    stale_tasks.extend(catalog_state.first_tasks_wait_until.is_none().then_some(instance));
                    None
                }
                // Replaced below if the container still runs.
                PLAIN_SOURCE if containers.is_some() && local.has_written(instance) => {
                    follows_store.then(|| Arc::new(docker::awaited_after(instance)))
                }
                PLAIN_SOURCE if is_stale(key) => by_container_id(instance),
                _ => Some(instance.clone()),
            };
            instances.extend(usable.map(|instance| (key.clone(), instance)));
        }

        for mut instance in tasks.into_iter().chain(containers).flatten() {
            let key = keys::instance(&instance.service, &instance.id);
            // A new container is stored after its routes.
            let is_new = instance.source.as_str() == PLAIN_SOURCE && !catalog_state.records.contains_key(&key);
            if is_new && *follows_store {
                continue;
            }
            // An operator or another node's daemon may have stopped it.
            let is_stopped = catalog_state.records.get(&key).is_some_and(|stored| stored.state == State::Stopping);
            if is_stopped || local.is_paused(&instance) {
                instance.state = State::Stopping;
            }
            instances.insert(key, Arc::new(instance));
        }

        let unconfirmed = stale_tasks.iter().map(|task| (task.service.to_string(), task.address.port)).collect();
        let on_this_machine =
            stale_tasks.into_iter().chain(catalog_state.former.values()).filter(|task| local.runs(task));
        let up = |task: &Arc<Instance>| Arc::new(Instance { state: State::Up, ..Instance::clone(task) });
        Self {
            near: local.near(),
            unready: local.unready(),
            without_tasks: local.without_tasks(),
            instances,
            unconfirmed,
            on_this_machine: on_this_machine.map(up).collect(),
        }
    }

    /// With a placeholder for each instance that was not usable `before`, so that requests wait for it.
    pub(super) fn without_new(&self, before: Option<&Self>) -> Self {
        let mut usable = self.clone();
        for (key, instance) in &mut usable.instances {
            if before.is_none_or(|before| !before.instances.contains_key(key)) {
                *instance = Arc::new(docker::awaited_after(instance));
            }
        }
        usable
    }

    /// Whether the table has an entry for `service` that comes from Docker.
    pub(super) fn has_from_docker(&self, service: &ServiceName) -> bool {
        self.unconfirmed.contains_key(service.as_str())
            || of_service(&self.instances, service).any(|(_, instance)| docker::writes(instance.source.as_str()))
    }

    /// Takes the instances of a service that Docker has no part in, all of which are usable. Returns a table of that service.
    pub(super) fn update_service(
        &mut self,
        service: &ServiceName,
        catalog_state: &CatalogState,
        defaults: LatencyLimits,
    ) -> ServiceTable {
        let former: Vec<Key> = of_service(&self.instances, service).map(|(key, _)| key.clone()).collect();
        for key in former {
            self.instances.remove(&key);
        }
        self.instances.extend(catalog_state.of_service(service).map(|(key, it)| (key.clone(), it.clone())));

        let own = || of_service(&self.instances, service).map(|(_, instance)| instance);
        ServiceTable::new(by_service(own()))
            .with_latency_limits(latency::by_service(own(), defaults))
            .with_stream_ports(stream_ports(own()))
    }

    /// Whether some tasks are left to the DNS.
    pub(super) fn needs_dns(&self) -> bool {
        !self.unconfirmed.is_empty()
    }

    pub(super) fn latency_limits(&self, defaults: LatencyLimits) -> Vec<(String, LatencyLimits)> {
        latency::by_service(self.instances.values(), defaults)
    }

    /// What the proxy is to know: who is there, where, and whether it takes requests.
    pub(super) fn table(&self) -> ServiceTable {
        let reached = || self.instances.values().filter(|instance| self.near.reaches(instance));
        let mut services = by_service(reached());
        for (service, port) in &self.unconfirmed {
            let host = DestinationHost::Name(format!("tasks.{service}.").into());
            services.entry(service.clone()).or_default().push(Endpoint {
                host,
                port: *port,
                weight: 1,
                stopping: false,
            });
        }
        let without_tasks = self.without_tasks.iter().filter(|name| !services.contains_key(*name));
        let without_tasks: Vec<_> = without_tasks.map(|name| (docker::SOURCE_PREFIX, name)).collect();
        let unready = self.unready.iter().map(|name| (docker::PLAIN_SOURCE_PREFIX, name)).chain(without_tasks);
        let unready = unready.map(|(source, name)| {
            (format!("{source}{name}"), OwnTasks { name: name.clone(), are_all: true, ..OwnTasks::default() })
        });
        let own_tasks = docker::own_tasks(self.instances.values(), |instance| {
            self.near.reaches(instance).then(|| endpoint(instance))
        });
        ServiceTable::new(services)
            .with_stream_ports(stream_ports(reached()))
            .with_versions(reached().filter_map(|instance| version(instance)))
            .with_tasks(by_service(reached().filter(|instance| docker::writes(instance.source.as_str()))))
            .with_own_tasks(unready.chain(own_tasks))
            .with_former_tasks(by_service(self.on_this_machine.iter()))
    }
}

/// The services for the proxy of an agent, which knows only the registry.
pub(crate) fn agent_table(registered: &Registered, defaults: LatencyLimits) -> ServiceTable {
    let limits = latency::by_service(registered.all_instances(), defaults);
    let table = ServiceTable::new(by_service(registered.all_instances()));
    table.with_latency_limits(limits).with_stream_ports(stream_ports(registered.all_instances()))
}

/// The ports that instances name for TCP and UDP, each once.
fn stream_ports<'a>(instances: impl Iterator<Item = &'a Arc<Instance>>) -> Vec<(String, Transport, u16)> {
    let mut ports = BTreeMap::new();
    for instance in instances {
        for (key, transport) in [("dispatch.tcp.port", Transport::Tcp), ("dispatch.udp.port", Transport::Udp)] {
            if let Some(port) = instance.metadata.value(key).and_then(|port| port.parse().ok()) {
                ports.insert((instance.service.as_str(), key), (instance.service.to_string(), transport, port));
            }
        }
    }
    ports.into_values().collect()
}

/// The container under the DNS name that only it can have.
fn by_container_id(instance: &Arc<Instance>) -> Option<Arc<Instance>> {
    if docker::is_awaited(instance) {
        return None;
    }
    let address = Address { host: docker::container_host(instance.id.as_str())?, port: instance.address.port };
    Some(Arc::new(Instance { address, ..Instance::clone(instance) }))
}

fn by_service<'a>(instances: impl Iterator<Item = &'a Arc<Instance>>) -> BTreeMap<String, Vec<Endpoint>> {
    let mut services: BTreeMap<String, Vec<Endpoint>> = BTreeMap::new();
    for instance in instances {
        services.entry(instance.service.to_string()).or_default().push(endpoint(instance));
    }
    services
}

fn version(instance: &Instance) -> Option<(String, Endpoint, String)> {
    Some((instance.service.to_string(), endpoint(instance), docker::version::image(instance)?.to_owned()))
}

fn endpoint(instance: &Instance) -> Endpoint {
    let host = match &instance.address.host {
        _ if docker::is_awaited(instance) => DestinationHost::Address(Ipv4Addr::UNSPECIFIED.into()),
        Host::Ip(ip) => DestinationHost::Address(*ip),
        Host::Name(name) => DestinationHost::Name(name.as_ref().into()),
    };
    let stopping = match instance.state {
        State::Up => false,
        State::Stopping => true,
    };
    Endpoint { host, port: instance.address.port, weight: instance.weight.get(), stopping }
}

#[cfg(test)]
mod tests {
    use roo_docker::{LocalTask, Service, Snapshot, State as Watch, Task, TaskState};
    use roo_kv::NodeId;

    use super::*;

    const LEASE: LeaseId = LeaseId(7);

    /// Instances of `shop` on one lease: id, source, node.
    fn catalog_state(records: &[(&str, &str, u64)]) -> CatalogState {
        let mut catalog_state = CatalogState::default();
        for (id, source, node) in records {
            let record = serde_json::json!({
                "version": 1, "service": "shop", "id": id, "address": "10.0.0.1:80", "source": source,
                "node": NodeId(*node).to_string(),
            });
            let instance = Instance::parse(record.to_string().as_bytes()).expect("an instance");
            let key = keys::instance(&instance.service, &instance.id);
            catalog_state.leases.insert(key.clone(), LEASE);
            catalog_state.records.insert(key, Arc::new(instance));
        }
        catalog_state
    }

    /// A daemon that reports the task or container `new` of `shop`.
    fn daemon(state: Watch) -> Snapshot {
        let task = Task {
            id: "new".to_owned(),
            address: [10, 0, 0, 2].into(),
            state: TaskState::Running,
            bridge: None,
            image: None,
        };
        let service = Service { name: "shop".to_owned(), tasks: vec![task], ..Service::default() };
        Snapshot { state, services: vec![service], ..Snapshot::default() }
    }

    fn usable(
        catalog_state: &CatalogState,
        follows_store: bool,
        confirmed: &[LeaseId],
        services: Snapshot,
        containers: Snapshot,
    ) -> Usable {
        let local = Local { node: NodeId(1), services: Some(services.into()), containers: Some(containers.into()) };
        Usable::of(
            catalog_state,
            &LocalState { follows_store, confirmed: &confirmed.iter().copied().collect(), local: &local },
        )
    }

    fn addresses(usable: &Usable) -> Vec<String> {
        usable.instances.values().map(|instance| instance.address.to_string()).collect()
    }

    #[test]
    fn task_addresses_come_from_the_store_the_daemon_or_the_dns() {
        let catalog_state = catalog_state(&[("old", SOURCE, 1)]);
        let away = || daemon(Watch::Unreachable { error: String::new() });
        let refused = || Snapshot { tasks_error: Some(String::new()), ..daemon(Watch::Watching) };
        for (follows_store, confirmed, services, expected) in [
            (true, &[LEASE][..], daemon(Watch::Watching), &["10.0.0.1:80"][..]),
            (false, &[LEASE], daemon(Watch::Watching), &["10.0.0.2:80"]),
            (true, &[], daemon(Watch::Watching), &["10.0.0.2:80"]),
            (false, &[LEASE], away(), &["10.0.0.1:80"]),
            (false, &[], away(), &[]),
            (true, &[], refused(), &[]),
        ] {
            let usable = usable(&catalog_state, follows_store, confirmed, services, Snapshot::default());
            assert_eq!(addresses(&usable), expected, "store: {follows_store}, confirmed: {confirmed:?}");
            assert_eq!(usable.needs_dns(), expected.is_empty());
            assert_eq!(format!("{:?}", usable.table()).contains("10.0.0.1"), expected == ["10.0.0.1:80"]);
        }
    }

    #[test]
    fn only_tasks_on_this_machine_are_kept_for_a_dns_failure() {
        let mut catalog_state = catalog_state(&[("here", SOURCE, 1), ("elsewhere", SOURCE, 1)]);
        let local_tasks = [("here".to_owned(), LocalTask { service: "shop".to_owned(), is_paused: false })].into();
        let containers = Snapshot { local_tasks, ..Snapshot::default() };
        for _ in ["unconfirmed", "expired"] {
            let usable = usable(&catalog_state, false, &[], Snapshot::default(), containers.clone());
            assert_eq!(usable.on_this_machine.iter().map(|task| task.id.as_str()).collect::<Vec<_>>(), ["here"]);
            catalog_state.former = std::mem::take(&mut catalog_state.records);
        }
    }

    #[test]
    fn unconfirmed_containers_of_other_nodes_are_resolved_by_id() {
        let catalog_state =
            catalog_state(&[("0123456789abcdef", PLAIN_SOURCE, 2), ("mine", PLAIN_SOURCE, 1), ("static", "api", 2)]);
        let usable = usable(&catalog_state, false, &[], Snapshot::default(), daemon(Watch::Watching));
        assert_eq!(addresses(&usable), ["0123456789ab.:80", "10.0.0.2:80", "10.0.0.1:80"]);
    }

    #[test]
    fn a_registration_builds_a_table_of_its_service_alone() {
        let all = |state: &CatalogState| usable(state, true, &[LEASE], Snapshot::default(), Snapshot::default());
        let mut state = catalog_state(&[("a", "api", 1), ("b", "api", 1)]);
        let template = state.records.values().next().expect("an instance").clone();
        for number in 0..100 {
            let service = format!("shop{number}").parse().expect("a name");
            let other = Instance { service, ..Instance::clone(&template) };
            state.records.insert(keys::instance(&other.service, &other.id), Arc::new(other));
        }
        let mut published = all(&state);

        state.records.remove(&keys::instance(&template.service, &template.id));
        assert!(!published.has_from_docker(&template.service));
        let table = published.update_service(&template.service, &state, LatencyLimits::default());
        assert_eq!(format!("{table:?}").matches("port: 80,").count(), 1);
        assert!(published == all(&state));

        assert!(all(&catalog_state(&[("a", "api", 1), ("b", SOURCE, 1)])).has_from_docker(&template.service));
    }
}
