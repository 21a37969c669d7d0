//! The difference between the tasks that are seen and the instances in the store. Pure.
//!
//! All tasks hang on one lease, which the holder of the lock keeps alive: if nobody can see tasks any more they go, and the
//! DNS has to tell where services are.
//!
//! A service whose last task is being replaced has one more instance, which stops and is nowhere: it stands for the task that
//! is awaited, so that requests wait for it too.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use roo_discovery::{Address, Host, Instance, InstanceId, Metadata, NodeName, ServiceName, Source, State, Weight};
use roo_docker::{Service, Snapshot, Task, TaskState};
use roo_kv::{Batch, Entry, Event, Key, LeaseId, NodeId, Revision};
use roo_route::{Destination, DestinationHost};

use super::daemon::Addresses;
use super::{origins, version};
use crate::store::{keys, mirror};

/// The door of tasks.
pub(crate) const SOURCE: &str = "docker";
/// The door of containers that belong to no service.
pub(crate) const PLAIN_SOURCE: &str = "container";
/// How long tasks are believed to be where they were seen last.
pub(super) const TTL: Duration = Duration::from_secs(30);
/// How long an address is dialled after a Docker daemon last confirmed it.
pub(crate) const CONFIRMED_FOR: Duration = Duration::from_secs(15);
/// Characters of the short id under which Docker's DNS knows a container.
const SHORT_ID_CHARS: usize = 12;
/// Begins the id of the task that is awaited.
const AWAITED: &str = "awaited";
/// Where it is: a name that never leads anywhere (RFC 6761 §6.4).
const NOWHERE: &str = "awaited.invalid";
/// Where nothing says on which port a service listens. A destination names its own.
const PORT: u16 = 80;

/// By which door tasks come into the store.
#[derive(Debug, Clone)]
pub(super) struct Door {
    source: &'static str,
    /// Who tells of them, if each node tells of its own.
    node: Option<NodeName>,
    pub(super) addresses: Addresses,
}

impl Door {
    /// That of tasks, written by one node for all.
    pub(super) const SWARM: Self = Self { source: SOURCE, node: None, addresses: Addresses::Valid };

    /// That of containers without a service, written by this node.
    pub(super) fn plain(node: NodeId) -> Self {
        Self { source: PLAIN_SOURCE, node: node.to_string().parse().ok(), addresses: Addresses::Valid }
    }

    /// Whether this very node has written an instance; `None` if it does not say who has.
    pub(super) fn has_written(&self, instance: &Instance) -> Option<bool> {
        instance.node.as_ref().map(|node| Some(node) == self.node.as_ref())
    }
}

/// The instances in the store that are tasks, by key.
pub(super) type Records = BTreeMap<Key, Record>;

/// A task in the store.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Record {
    pub(super) revision: Revision,
    pub(super) lease: Option<LeaseId>,
    pub(super) instance: Instance,
}

/// What to write.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Change {
    Put { key: Key, instance: Instance, seen: Option<Revision> },
    Delete { key: Key, seen: Revision },
}

/// Follows what is in the store. Records of other doors, and those that can't be read, are passed over. Returns whether
/// `records` may have changed.
pub(super) fn apply(records: &mut Records, batch: Batch, door: &str) -> bool {
    let is_reset = batch.reset;
    let keys: Vec<Key> = batch.events.iter().map(|event| event.key().clone()).collect();
    let had_one = keys.iter().any(|key| records.contains_key(key));

    mirror::apply(records, batch, |_, entry| record(&entry, door));
    is_reset || had_one || keys.iter().any(|key| records.contains_key(key))
}

fn record(entry: &Entry, door: &str) -> Option<Record> {
    let instance = Instance::parse(&entry.value).ok().filter(|instance| instance.source.as_str() == door)?;
    Some(Record { revision: entry.mod_revision, lease: entry.lease, instance })
}

/// Which keys hold something else than a task: a record of another door, or one that this version can't read.
pub(super) fn apply_foreign(foreign: &mut BTreeSet<Key>, batch: &Batch, door: &str) {
    if batch.reset {
        foreign.clear();
    }
    for event in &batch.events {
        match event {
            Event::Put { key, entry, .. } if record(entry, door).is_none() => drop(foreign.insert(key.clone())),
            Event::Put { key, .. } | Event::Delete { key, .. } => drop(foreign.remove(key)),
        }
    }
}

impl Change {
    pub(super) fn key(&self) -> &Key {
        match self {
            Self::Put { key, .. } | Self::Delete { key, .. } => key,
        }
    }

    /// Whether it takes out a task of a service that is led to and whose tasks nobody has looked for yet.
    pub(super) fn is_early(&self, snapshot: &Snapshot, records: &Records, led: &BTreeSet<String>) -> bool {
        let Self::Delete { key, .. } = self else { return false };
        let Some(service) = records.get(key).map(|record| record.instance.service.to_string()) else { return false };
        let exists = || snapshot.services.iter().any(|seen| seen.name.eq_ignore_ascii_case(&service));
        led.contains(&service) && !snapshot.tasks_of.contains(&service) && exists()
    }
}

/// The keys of the tasks that the snapshot itself says to stop.
pub(super) fn stopping(snapshot: &Snapshot) -> impl Iterator<Item = Key> {
    snapshot.services.iter().flat_map(|service| {
        let stopping = service.tasks.iter().filter(|task| task.state == TaskState::Stopping);
        stopping.filter_map(|task| Some(keys::instance(&service.name.parse().ok()?, &task.id.parse().ok()?)))
    })
}

/// What to write so that the store has the tasks that are seen, all on `lease`. What stops does not come back: whoever
/// said so first knew more. Only those come back of which nobody else has said so: `well`.
pub(super) fn plan(
    snapshot: &Snapshot,
    records: &Records,
    lease: LeaseId,
    door: &Door,
    well: impl Fn(&Key) -> bool,
) -> Vec<Change> {
    let mut changes = Vec::new();
    let mut seen = BTreeSet::new();
    let instances = |service| instances(service, port(service, records), lease, door);
    for mut instance in snapshot.services.iter().flat_map(instances) {
        let key = keys::instance(&instance.service, &instance.id);
        let record = records.get(&key);
        if record.is_some_and(|record| record.instance.state == State::Stopping) && !well(&key) {
            instance.state = State::Stopping;
        }
        if record.is_none_or(|record| record.lease != Some(lease) || record.instance != instance) {
            changes.push(Change::Put { key: key.clone(), instance, seen: record.map(|record| record.revision) });
        }
        seen.insert(key);
    }
    let gone = records.iter().filter(|(key, _)| !seen.contains(*key));
    changes.extend(gone.map(|(key, record)| Change::Delete { key: key.clone(), seen: record.revision }));
    // First what must get nothing new, then what may; and who is awaited before the last one is gone.
    changes.sort_by_key(|change| match change {
        Change::Put { instance, .. } if instance.state == State::Stopping => 0,
        Change::Delete { .. } => 1,
        Change::Put { .. } => 2,
    });
    changes
}

/// Where a service listens: as its labels have it, and while they don't say, as it was.
fn port(service: &Service, records: &Records) -> u16 {
    let former = || {
        let mut records = records.values().map(|record| &record.instance);
        let record = records.find(|instance| instance.service.as_str().eq_ignore_ascii_case(&service.name))?;
        Some(record.address.port)
    };
    let is_there = !service.tasks.is_empty() || service.awaited;
    service.port.or_else(|| if is_there { former() } else { None }).unwrap_or(PORT)
}

/// The tasks of a service, and the one that is awaited: one for each who awaits.
fn instances(service: &Service, port: u16, lease: LeaseId, door: &Door) -> Vec<Instance> {
    let state = |task: &Task| match task.state {
        TaskState::Running => State::Up,
        TaskState::Stopping => State::Stopping,
    };
    let host = |task: &Task| match (door.addresses, &task.bridge) {
        (Addresses::Valid, _) | (Addresses::ValidLocally, Some(_)) => Some(Host::Ip(task.address)),
        _ => container_host(&task.id),
    };
    let tasks = service.tasks.iter().filter_map(|task| Some((task.id.clone(), host(task)?, state(task), Some(task))));
    let awaited = || (format!("{AWAITED}-{lease}"), Host::Name(NOWHERE.into()), State::Stopping, None);
    let instance = |(id, host, state, task): (String, Host, State, Option<&Task>)| {
        // Swarm may call a service as no service may be called.
        Some(Instance {
            service: service.name.parse::<ServiceName>().ok()?,
            id: id.parse::<InstanceId>().ok()?,
            address: Address { host, port },
            node: door.node.clone(),
            source: door.source.parse::<Source>().ok()?,
            state,
            weight: Weight::default(),
            metadata: version::with_image(metadata(service, task, door), task),
            ttl: Some(TTL),
        })
    };
    tasks.chain(service.awaited.then(awaited)).filter_map(instance).collect()
}

fn metadata(service: &Service, task: Option<&Task>, door: &Door) -> Metadata {
    if door.source == PLAIN_SOURCE {
        return origins::told(service, task);
    }
    Metadata::try_new(service.metadata.clone()).unwrap_or_default()
}

/// The instances that a snapshot amounts to. `port` supplies ports that labels do not give.
pub(super) fn of(snapshot: &Snapshot, door: &Door, port: impl Fn(&str) -> Option<u16>) -> Vec<Instance> {
    let present = snapshot.services.iter().filter(|service| !service.tasks.is_empty() || service.awaited);
    let port = |service: &Service| service.port.or_else(|| port(&service.name)).unwrap_or(PORT);
    present.flat_map(|service| instances(service, port(service), LeaseId(0), door)).collect()
}

/// The name under which Docker's DNS knows this very container.
pub(crate) fn container_host(id: &str) -> Option<Host> {
    let short: String = id.chars().take(SHORT_ID_CHARS).collect();
    format!("{short}.:{PORT}").parse::<Address>().ok().map(|address| address.host)
}

/// A placeholder for the successor of a container.
pub(crate) fn awaited_after(gone: &Instance) -> Instance {
    let address = Address { host: Host::Name(NOWHERE.into()), port: gone.address.port };
    Instance { address, state: State::Stopping, ..gone.clone() }
}

/// Whether an instance stands for a task that is awaited.
pub(crate) fn is_awaited(instance: &Instance) -> bool {
    matches!(&instance.address.host, Host::Name(name) if name.as_ref() == NOWHERE)
}

/// As [`service_of`], for a URL of any scheme.
pub(super) fn service_of_url(url: &str) -> Option<String> {
    service_of(&format!("http://{}", url.split_once("://")?.1).parse().ok()?)
}

pub(crate) fn service_of(destination: &Destination) -> Option<String> {
    match &destination.host {
        DestinationHost::Service(name) => Some(name.to_string()),
        DestinationHost::Name(name) => {
            let name = name.strip_suffix('.').unwrap_or(name);
            let name = name.strip_prefix("tasks.").unwrap_or(name);
            (!name.contains('.')).then(|| name.to_owned())
        }
        DestinationHost::Address(_) | DestinationHost::Unix(_) => None,
    }
}

#[cfg(test)]
#[path = "instances_test.rs"]
mod tests;
