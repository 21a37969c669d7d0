//! All hosts and instances at one moment, in persistent maps: a copy is O(1) and a change O(log n).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, OnceLock};

use parking_lot::Mutex;
use rpds::{RedBlackTreeMapSync, RedBlackTreeSetSync};

use super::addresses::Addresses;
use super::loopback::Translated;
use crate::{Address, HostName, HostRecord, Instance, InstanceId, Label, Labels, Record, RecordId, ServiceName, State};

type InstanceMap = RedBlackTreeMapSync<InstanceId, Arc<Instance>>;

/// The instances of one service.
pub struct Instances(pub(super) InstanceMap);

impl Instances {
    /// In any state, by id.
    pub fn iter(&self) -> impl Iterator<Item = &Arc<Instance>> {
        self.0.values()
    }
}

/// The instances that are not in the store: heard, or derived from labels. Cheap to clone.
#[derive(Clone, Default)]
pub struct Unstored(pub(super) RedBlackTreeMapSync<RecordId, Arc<Instance>>);

impl Unstored {
    /// By id.
    pub fn iter(&self) -> impl Iterator<Item = (&RecordId, &Arc<Instance>)> {
        self.0.iter()
    }
}

/// An immutable view of the registry.
#[derive(Clone, Default)]
pub struct Snapshot {
    hosts: RedBlackTreeMapSync<HostName, Arc<HostRecord>>,
    services: RedBlackTreeMapSync<ServiceName, InstanceMap>,
    /// Computed on first use. Each change of a service replaces its cell.
    addresses: RedBlackTreeMapSync<ServiceName, Arc<OnceLock<Addresses>>>,
    /// The instances that come from the labels of a host.
    derived: RedBlackTreeSetSync<RecordId>,
    /// The hosts that reach the cluster over loopback.
    on_loopback: RedBlackTreeSetSync<HostName>,
    /// This snapshot for callers on other machines, computed on first use. Each change replaces the cell.
    pub(super) for_other_machines: Arc<Mutex<Option<Translated>>>,
}

impl Snapshot {
    /// The hosts that announce themselves, by name.
    pub fn hosts(&self) -> impl Iterator<Item = &Arc<HostRecord>> {
        self.hosts.values()
    }

    pub(super) fn has_loopback_hosts(&self) -> bool {
        !self.on_loopback.is_empty()
    }

    pub(super) fn loopback_hosts(&self) -> impl Iterator<Item = &Arc<HostRecord>> {
        self.on_loopback.iter().filter_map(|name| self.hosts.get(name))
    }

    /// The address of an instance in this snapshot. For an instance from a host's labels it
    /// [depends on the caller](super::Registry::snapshot_for).
    pub fn address_of(&self, instance: &Instance) -> Address {
        if self.derived.is_empty() {
            return instance.address.clone();
        }

        let id = RecordId::Instance(instance.service.clone(), instance.id.clone());
        match self.get(&id) {
            Some(Record::Instance(shown)) if self.is_derived(&id) => shown.address.clone(),
            _ => instance.address.clone(),
        }
    }

    /// The host with this name, in any case.
    pub(crate) fn host(&self, name: &str) -> Option<&Arc<HostRecord>> {
        self.hosts.get(name).or_else(|| self.hosts().find(|host| host.name.as_str().eq_ignore_ascii_case(name)))
    }

    /// [`hosts`](Self::hosts), and the other instances that are up as hosts named by their address. O(n).
    pub fn all_hosts(&self) -> Vec<Arc<HostRecord>> {
        let mut all: BTreeMap<HostName, (Arc<HostRecord>, Vec<Label>)> =
            self.hosts().map(|host| (host.name.clone(), (host.clone(), Vec::new()))).collect();
        let up = self.registered_instances().filter(|instance| instance.state == State::Up);
        for host in up.filter_map(|instance| HostRecord::of_instance(instance)) {
            let labels = host.labels.to_vec();
            all.entry(host.name.clone()).or_insert_with(|| (Arc::new(host), Vec::new())).1.extend(labels);
        }
        let merged = |(host, added): (Arc<HostRecord>, Vec<Label>)| {
            if added.is_empty() {
                return host;
            }
            let labels = Labels::unbounded(host.labels.iter().cloned().chain(added));
            Arc::new(HostRecord { labels, ..HostRecord::clone(&host) })
        };
        all.into_values().map(merged).collect()
    }

    /// The services that have an instance, by name.
    pub fn services(&self) -> impl Iterator<Item = &ServiceName> {
        self.services.keys()
    }

    /// The instances of a service in any state, by id.
    pub fn instances<'a>(&'a self, service: &str) -> impl Iterator<Item = &'a Arc<Instance>> + use<'a> {
        self.services.get(service).into_iter().flat_map(InstanceMap::values)
    }

    /// The instances of a service that take requests.
    pub fn up<'a>(&'a self, service: &str) -> impl Iterator<Item = &'a Arc<Instance>> + use<'a> {
        self.instances(service).filter(|instance| instance.state == State::Up)
    }

    /// The addresses of a service's instances that take requests. `None` if it has no instance in any state.
    pub(crate) fn addresses(&self, service: &str) -> Option<&Addresses> {
        Some(self.addresses.get(service)?.get_or_init(|| Addresses::of(self.up(service))))
    }

    /// The services in which these records have an instance that takes requests, sorted and each once.
    pub fn services_of<'a>(&self, ids: impl Iterator<Item = &'a RecordId>) -> Vec<String> {
        let mut services = BTreeSet::new();
        for record in ids.filter_map(|id| self.get(id)) {
            match record {
                Record::Host(host) => services.extend(host.instances().iter().map(|it| it.service.to_string())),
                Record::Instance(it) => services.extend((it.state == State::Up).then(|| it.service.to_string())),
            }
        }
        services.into_iter().collect()
    }

    /// The instances of all services in any state.
    pub fn all_instances(&self) -> impl Iterator<Item = &Arc<Instance>> {
        self.services.values().flat_map(InstanceMap::values)
    }

    /// All hosts, and the instances that do not come from their labels.
    pub fn records(&self) -> impl Iterator<Item = Record> {
        let hosts = self.hosts().cloned().map(Record::Host);
        hosts.chain(self.registered_instances().cloned().map(Record::Instance))
    }

    /// Only the records that `keep` accepts. O(n).
    pub fn filtered(&self, keep: impl Fn(&RecordId) -> bool) -> Snapshot {
        let hosts = self.hosts().cloned().map(Record::Host);
        let mut kept = Snapshot::default();
        for record in hosts.chain(self.all_instances().cloned().map(Record::Instance)) {
            let id = record.id();
            if keep(&id) {
                kept.set(&id, Some(record), self.is_derived(&id));
            }
        }
        kept
    }

    pub(crate) fn get(&self, id: &RecordId) -> Option<Record> {
        match id {
            RecordId::Host(name) => self.hosts.get(name).cloned().map(Record::Host),
            RecordId::Instance(service, id) => self.services.get(service)?.get(id).cloned().map(Record::Instance),
        }
    }

    pub(super) fn of_service(&self, service: &ServiceName) -> InstanceMap {
        self.services.get(service).cloned().unwrap_or_default()
    }

    pub(super) fn is_derived(&self, id: &RecordId) -> bool {
        self.derived.contains(id)
    }

    pub(crate) fn set(&mut self, id: &RecordId, record: Option<Record>, is_derived: bool) {
        self.for_other_machines = Arc::default();
        if is_derived {
            self.derived.insert_mut(id.clone());
        } else if self.is_derived(id) {
            self.derived.remove_mut(id);
        }
        match (&record, id) {
            (Some(Record::Host(host)), _) if host.is_on_loopback() => self.on_loopback.insert_mut(host.name.clone()),
            (_, RecordId::Host(name)) => drop(self.on_loopback.remove_mut(name)),
            (_, RecordId::Instance(..)) => {}
        }

        match (record, id) {
            (Some(Record::Host(host)), _) => self.hosts.insert_mut(host.name.clone(), host),
            (Some(Record::Instance(instance)), _) => {
                let service = instance.service.clone();
                let instances = self.of_service(&service).insert(instance.id.clone(), instance);
                self.services.insert_mut(service, instances);
            }
            (None, RecordId::Host(name)) => drop(self.hosts.remove_mut(name)),
            (None, RecordId::Instance(service, id)) => match self.of_service(service).remove(id) {
                rest if rest.is_empty() => drop(self.services.remove_mut(service)),
                rest => self.services.insert_mut(service.clone(), rest),
            },
        }

        if let RecordId::Instance(service, _) = id {
            if self.services.contains_key(service) {
                self.addresses.insert_mut(service.clone(), Arc::default());
            } else {
                self.addresses.remove_mut(service);
            }
        }
    }

    fn registered_instances(&self) -> impl Iterator<Item = &Arc<Instance>> {
        let id = |instance: &Instance| RecordId::Instance(instance.service.clone(), instance.id.clone());
        self.all_instances().filter(move |instance| !self.is_derived(&id(instance)))
    }
}
