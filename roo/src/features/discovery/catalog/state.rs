//! The instances from which the catalog is built, and which services a change of them affects.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::Arc;
use std::time::Duration;

use roo_discovery::{Instance, ServiceName, State};
use roo_kv::{Batch, Entry, Event, Key, LeaseId};
use tokio::time::{Instant, sleep_until};

use crate::features::discovery::docker;
use crate::store::keys;

/// How long a lease may take to be confirmed, before its first tasks are left to the DNS.
const FIRST_CONFIRMATION_WAIT: Duration = Duration::from_secs(3);

/// Instances by key.
pub(super) type Records = BTreeMap<Key, Arc<Instance>>;

pub(super) fn of_service<'a>(
    records: &'a Records,
    service: &ServiceName,
) -> impl Iterator<Item = (&'a Key, &'a Arc<Instance>)> + use<'a> {
    let prefix = keys::service_prefix(service);
    let rest = records.range::<str, _>((Bound::Included(prefix.as_str()), Bound::Unbounded));
    rest.take_while(move |(key, _)| key.as_str().starts_with(&prefix))
}

/// The instances from which the catalog is built.
#[derive(Default)]
pub(super) struct CatalogState {
    /// What is in the store.
    pub(super) records: Records,
    /// The keys of those that are tasks of the Swarm.
    tasks: BTreeSet<Key>,
    /// The leases of those that are tasks or containers.
    pub(super) leases: BTreeMap<Key, LeaseId>,
    /// Tasks of the Swarm for which nobody speaks any more. What they are, the DNS has to tell; it may have died with the
    /// engine that was asked for them.
    pub(super) former: Records,
    /// Instances that only this node's registry has.
    pub(super) unstored: Records,
    /// Set while the first tasks after a time without any wait for the confirmation of their lease, which nobody was tracking.
    /// The DNS may not have them yet, and a request that is held for a start would fail.
    pub(super) first_tasks_wait_until: Option<Instant>,
}

/// The services whose instances have changed.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Changed {
    /// None of the changed instances is a task or a container.
    Registrations(BTreeSet<ServiceName>),
    /// Some are tasks or containers, which can change the usable addresses of other services too.
    Docker(BTreeSet<ServiceName>),
    All,
}

impl Changed {
    /// `instances` are the old and the new values.
    fn of(instances: &[Arc<Instance>]) -> Self {
        let services = instances.iter().map(|instance| instance.service.clone()).collect();
        if instances.iter().any(|instance| docker::writes(instance.source.as_str())) {
            Self::Docker(services)
        } else {
            Self::Registrations(services)
        }
    }
}

impl CatalogState {
    fn has_tasks(&self) -> bool {
        !self.former.is_empty() || !self.tasks.is_empty()
    }

    /// The stored instances come last, because they win.
    pub(super) fn of_service<'a>(
        &'a self,
        service: &ServiceName,
    ) -> impl Iterator<Item = (&'a Key, &'a Arc<Instance>)> + use<'a> {
        of_service(&self.unstored, service).chain(of_service(&self.records, service))
    }

    /// Waits until `first_tasks_wait_until`, and clears it. Cancel safe.
    pub(super) async fn end_wait(&mut self) {
        let Some(deadline) = self.first_tasks_wait_until else { return std::future::pending().await };
        sleep_until(deadline).await;
        self.first_tasks_wait_until = None;
    }

    /// Whether a task or a container is an instance of `service`, usable or not.
    pub(super) fn has_from_docker(&self, service: &ServiceName) -> bool {
        self.of_service(service).any(|(_, instance)| docker::writes(instance.source.as_str()))
    }

    /// Replaces the instances that only this node's registry has.
    pub(super) fn set_unstored(&mut self, unstored: Records) -> Changed {
        let mut before = std::mem::replace(&mut self.unstored, unstored);
        let mut changed = Vec::new();
        for (key, instance) in &self.unstored {
            let former = before.remove(key);
            if former.as_ref() != Some(instance) {
                changed.push(instance.clone());
                changed.extend(former);
            }
        }
        changed.extend(before.into_values());
        Changed::of(&changed)
    }

    /// Applies changes of the stored instances.
    pub(super) fn apply(&mut self, batch: Batch) -> Changed {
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

        if batch.reset { Changed::All } else { Changed::of(&changed) }
    }
}

fn parse(key: &Key, entry: &Entry) -> Result<Instance, String> {
    let instance = Instance::parse(&entry.value).map_err(|error| error.to_string())?;
    let own = keys::instance(&instance.service, &instance.id);
    if own == *key { Ok(instance) } else { Err(format!("its fields belong to the key `{own}`")) }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use bytes::Bytes;
    use roo_kv::{NodeId, Revision};

    use super::*;
    use crate::features::discovery::catalog::table::{LocalState, Usable};
    use crate::features::discovery::docker::Local;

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

    fn shop() -> BTreeSet<ServiceName> {
        ["shop".parse().unwrap()].into()
    }

    #[test]
    fn a_registration_or_a_task_changes_one_service_and_a_reset_all() {
        let mut catalog_state = CatalogState::default();
        let mut changed = |reset, value: &str| {
            let batch = Batch { reset, events: vec![put("com.roo.service:shop:a", value)], revision: Revision(1) };
            catalog_state.apply(batch)
        };
        assert_eq!(changed(true, &record("a", 1)), Changed::All);
        assert_eq!(changed(false, &record("a", 2)), Changed::Registrations(shop()));
        assert_eq!(changed(false, &record("a", 2).replace("\"api\"", "\"docker\"")), Changed::Docker(shop()));
        assert_eq!(changed(false, &record("a", 3)), Changed::Docker(shop()), "it replaces a task");
    }

    #[test]
    fn an_instance_from_gossip_changes_one_service() {
        let parsed = |value: String| {
            let instance = Instance::parse(value.as_bytes()).unwrap();
            (keys::instance(&instance.service, &instance.id), Arc::new(instance))
        };
        let others: Records =
            (0..100).map(|number| parsed(record("a", 1).replace("shop", &format!("shop{number}")))).collect();
        let mut catalog_state = CatalogState { unstored: others.clone(), ..CatalogState::default() };

        // It joins, moves and leaves.
        for port in [Some(1), Some(2), None] {
            let mut unstored = others.clone();
            unstored.extend(port.map(|port| parsed(record("a", port))));
            assert_eq!(catalog_state.set_unstored(unstored), Changed::Registrations(shop()));
        }
        assert_eq!(catalog_state.set_unstored(others), Changed::Registrations(BTreeSet::new()));
    }
}
