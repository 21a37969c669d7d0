//! Which containers a route leads to that are called alike.
//!
//! Containers of several nodes may have one name and be different sites, and a service of the Swarm may be called like them. All
//! are instances of one service then, but requests for a host only reach those whose own labels ask for it.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use roo_discovery::{Instance, Metadata};
use roo_docker::{Service, Snapshot, State, Task};
use roo_proxy::{Endpoint, OwnTasks};

use super::containers::SOURCE_PREFIX as PLAIN_SOURCE_PREFIX;
use super::instances::{PLAIN_SOURCE, SOURCE};
use super::{SOURCE_PREFIX, document};
use crate::store::keys;

/// Begins the names under which a container tells its origins.
const ORIGINS: &str = "origins";
/// Stands for origins that can't be read.
const MORE: &str = "*";
/// The name under which a container tells which network of its own machine it is in.
const BRIDGE: &str = "bridge";
/// Bytes of a value in [`Metadata`].
const VALUE_MAX: usize = 512;

/// What a container tells of itself: the origins that its service asks for, and where it is if others don't reach it.
pub(super) fn told(service: &Service, task: Option<&Task>) -> Metadata {
    let asked = service.routes.iter().chain(&service.faulty).filter_map(document::key).collect::<BTreeSet<_>>();
    let asked = asked.iter().filter_map(|key| key.as_str().strip_prefix(keys::ROUTE_PREFIX));
    let mut values: Vec<String> = Vec::new();
    for origin in asked.chain(service.unclear.then_some(MORE)) {
        match values.last_mut() {
            Some(value) if value.len() + 1 + origin.len() <= VALUE_MAX => {
                value.push(' ');
                value.push_str(origin);
            }
            _ => values.push(origin.to_owned()),
        }
    }
    let origins = values.into_iter().enumerate().map(|(place, value)| (name(place), value));
    let bridge = task.and_then(|task| Some((BRIDGE.to_owned(), task.bridge.clone()?)));
    Metadata::try_new(origins.chain(bridge).chain(service.metadata.clone()).collect()).unwrap_or_default()
}

fn name(place: usize) -> String {
    if place == 0 { ORIGINS.to_owned() } else { format!("{ORIGINS}-{place}") }
}

/// The origins that a container tells; [`MORE`] if there may be others, as in a record that an earlier release has stored.
fn of(instance: &Instance) -> Vec<&str> {
    let values = (0..).map_while(|place| instance.metadata.value(&name(place)));
    let told: Vec<&str> = values.flat_map(|value| value.split(' ')).collect();
    if told.is_empty() { vec![MORE] } else { told }
}

/// Whether a container may be there for this origin.
pub(super) fn may_serve(instance: &Instance, origin: &str) -> bool {
    of(instance).iter().any(|told| *told == origin || *told == MORE)
}

/// Which containers this node reaches although others don't.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Near {
    /// The engine was not heard yet: they may all be.
    Unknown,
    /// Those in these networks.
    In(BTreeSet<String>),
}

impl Near {
    /// As the engine of this machine tells.
    pub(crate) fn of(seen: &Snapshot) -> Self {
        if seen.state == State::Connecting { Self::Unknown } else { Self::In(seen.bridges.clone()) }
    }

    /// Whether the way to an instance does not end before it.
    pub(crate) fn reaches(&self, instance: &Instance) -> bool {
        let bridge = instance.metadata.value(BRIDGE).filter(|_| instance.source.as_str() == PLAIN_SOURCE);
        match (self, bridge) {
            (Self::In(bridges), Some(bridge)) => bridges.contains(bridge),
            _ => true,
        }
    }
}

/// What names that containers have stand for in the routes that labels ask for. An `endpoint` is `None` for who can't be reached.
pub(crate) fn own_tasks<'a>(
    instances: impl Iterator<Item = &'a Arc<Instance>>,
    endpoint: impl Fn(&Instance) -> Option<Endpoint>,
) -> Vec<(String, OwnTasks)> {
    let mut services: BTreeMap<&str, [Vec<&Instance>; 2]> = BTreeMap::new();
    for instance in instances {
        let [plain, tasks] = services.entry(instance.service.as_str()).or_default();
        match instance.source.as_str() {
            PLAIN_SOURCE => plain.push(instance),
            SOURCE => tasks.push(instance),
            _ => {}
        }
    }
    services.retain(|_, [plain, tasks]| !plain.is_empty() || !tasks.is_empty());
    let mut own = Vec::new();
    for (service, [plain, tasks]) in services {
        let has_containers = !plain.is_empty();
        let mut by_origin: HashMap<String, Vec<Endpoint>> = HashMap::new();
        for instance in plain {
            for origin in of(instance) {
                by_origin.entry(origin.to_owned()).or_default().extend(endpoint(instance));
            }
        }
        let others = by_origin.remove(MORE).unwrap_or_default();
        let name = service.to_owned();
        let containers = OwnTasks { name: name.clone(), by_origin, others, are_all: true };
        own.push((format!("{PLAIN_SOURCE_PREFIX}{service}"), containers));
        if has_containers {
            let others = tasks.into_iter().filter_map(&endpoint).collect();
            own.push((format!("{SOURCE_PREFIX}{service}"), OwnTasks { name, others, ..OwnTasks::default() }));
        }
    }
    own
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use roo_docker::{Description, read_labels};

    use super::*;

    fn instance(id: &str, source: &str, hosts: &str) -> Arc<Instance> {
        let labels = [("roo.host", hosts), ("roo.port", "80")];
        let container_labels = labels.map(|(label, value)| (label.to_owned(), value.to_owned())).into();
        let described = Description { name: "web".to_owned(), container_labels, ..Description::default() };
        let record =
            format!(r#"{{"version":1,"service":"web","id":"{id}","address":"10.0.0.1:80","source":"{source}"}}"#);
        let metadata =
            if hosts.is_empty() { Metadata::default() } else { told(&read_labels(vec![described]).0[0], None) };
        Arc::new(Instance { metadata, ..Instance::parse(record.as_bytes()).unwrap() })
    }

    #[test]
    fn however_many_origins_there_are_all_are_told() {
        let hosts: Vec<String> = (0..300).map(|number| format!("shop{number}.example")).collect();
        let instance = instance("a", PLAIN_SOURCE, &hosts.join(","));
        assert_eq!(of(&instance).len(), 300);
        assert!(hosts.iter().all(|host| may_serve(&instance, &format!("{host}:https"))));
        assert!(!may_serve(&instance, "other.example:https"));
    }

    #[test]
    fn sites_that_are_called_alike_are_kept_apart() {
        let endpoint = |instance: &Instance| {
            let host = roo_route::DestinationHost::Name(instance.id.as_str().into());
            (instance.id.as_str() != "far").then_some(Endpoint { host, port: 80, weight: 1, stopping: false })
        };
        let instances = [
            instance("a", PLAIN_SOURCE, "a.example,both.example"),
            instance("b", PLAIN_SOURCE, "b.example,both.example,no host"),
            instance("old", PLAIN_SOURCE, ""),
            instance("far", PLAIN_SOURCE, "far.example"),
            instance("task", SOURCE, ""),
            instance("person", "api", ""),
        ];
        let own: BTreeMap<String, OwnTasks> = own_tasks(instances.iter(), endpoint).into_iter().collect();
        let found = |source: &str, origin: &str| -> Vec<String> {
            let own = &own[source];
            let endpoints = own.by_origin.get(origin).unwrap_or(&own.others);
            endpoints.iter().map(|endpoint| endpoint.host.to_string()).collect()
        };
        assert_eq!(found("container:web", "a.example:https"), ["a"]);
        assert_eq!(found("container:web", "b.example:https"), ["b"]);
        assert_eq!(found("container:web", "both.example:https"), ["a", "b"]);
        assert_eq!(found("container:web", "far.example:https"), [""; 0]);
        assert_eq!(
            found("container:web", "other.example:https"),
            ["b", "old"],
            "who may ask for more than can be read"
        );
        assert_eq!(found("docker:web", "a.example:https"), ["task"]);
        let own = own_tasks(instances[4..].iter(), endpoint);
        let [(source, containers)] = &own[..] else { panic!("{own:?}") };
        assert!(source == "container:web" && containers.others.is_empty() && containers.are_all, "none was told yet");
    }
}
