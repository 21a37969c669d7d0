//! The service snapshot: where the instances of each service listen.

pub(crate) mod versions;

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use roo_route::{DestinationHost, Transport};
use rpds::HashTrieMapSync;

use versions::Versions;

/// An immutable set of services. Swapped in whole by [`Control::set_services`](crate::Control::set_services). A copy shares
/// its maps with the original.
#[derive(Clone, Debug)]
pub struct ServiceTable {
    endpoints: ByName,
    /// What the names of the orchestrator's services stand for.
    tasks: ByName,
    /// What they stood for when somebody last knew.
    former_tasks: ByName,
    /// What they stand for in the routes of some sources.
    own_tasks: Arc<HashMap<String, OwnTasks>>,
    latency_limits: HashTrieMapSync<String, LatencyLimits>,
    /// By service and transport.
    stream_ports: HashTrieMapSync<String, Vec<(Transport, u16)>>,
    pub(crate) versions: Versions,
    pub(crate) is_loading: bool,
    /// Tells one table from another; never reused.
    generation: u64,
}

type ByName = HashTrieMapSync<String, Vec<Endpoint>>;

/// Limits on the time from a request to the headers of its response. A service with one prefers its fastest instances.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LatencyLimits {
    /// When all instances are over it, the proxy reports that in [`ServiceUsage::slow_total`](crate::ServiceUsage).
    pub soft: Option<Duration>,
    /// An instance over it is ejected while there is a better one.
    pub hard: Option<Duration>,
}

impl LatencyLimits {
    /// Whether there is any limit.
    pub fn is_set(&self) -> bool {
        self.soft.is_some() || self.hard.is_some()
    }
}

/// What one name of tasks stands for in the routes of one source.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct OwnTasks {
    /// The name, as in [`ServiceTable::with_tasks`].
    pub name: String,
    /// The tasks by the origins that they are there for, in the spelling of [`Origin`](roo_route::Origin).
    pub by_origin: HashMap<String, Vec<Endpoint>>,
    /// Those that are there for all other origins.
    pub others: Vec<Endpoint>,
    /// Whether the DNS knows of no more, so that it is not asked where there is none.
    pub are_all: bool,
}

/// What a host stands for.
pub(crate) struct Tasks<'a> {
    pub(crate) endpoints: &'a [Endpoint],
    /// As in [`OwnTasks`].
    pub(crate) are_all: bool,
}

/// Where one instance of a service listens, and how large its share is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Endpoint {
    /// An address, or a name for the DNS. A service leads nowhere: services do not stand for services.
    pub host: DestinationHost,
    /// The port, where the destination names none.
    pub port: u16,
    /// Its share of the requests, compared with the other addresses of the route: one whose weight is twice another's
    /// gets twice as many. What is no endpoint has 1; zero counts as 1.
    pub weight: u16,
    /// It ends what it has begun and gets nothing new.
    pub stopping: bool,
}

impl ServiceTable {
    /// Builds a snapshot from names such as `shop`, in lower case, and their endpoints in the order of their turns.
    pub fn new(services: impl IntoIterator<Item = (String, Vec<Endpoint>)>) -> ServiceTable {
        ServiceTable {
            endpoints: services.into_iter().collect(),
            tasks: ByName::default(),
            former_tasks: ByName::default(),
            own_tasks: Arc::default(),
            latency_limits: HashTrieMapSync::default(),
            stream_ports: HashTrieMapSync::default(),
            versions: Versions::default(),
            is_loading: false,
            generation: next_generation(),
        }
    }

    /// Marks the table as incomplete: dispatch responds to an unknown name with 503 instead of 404.
    #[must_use]
    pub fn with_loading(self, is_loading: bool) -> ServiceTable {
        ServiceTable { is_loading, ..self }
    }

    /// Adds the tasks of the orchestrator's services, by names such as `shop_web`. A destination's host `shop_web` or
    /// `tasks.shop_web` stands for these, at the destination's port, and is asked of the DNS only while there are none.
    /// Those that are stopping are asked all the same where there are no others, or all others are ejected, for one may
    /// still answer. If there are no others and none does, requests wait for another one.
    /// One at the unspecified address is not there yet and is only waited for.
    #[must_use]
    pub fn with_tasks(self, tasks: impl IntoIterator<Item = (String, Vec<Endpoint>)>) -> ServiceTable {
        ServiceTable { tasks: tasks.into_iter().collect(), ..self }
    }

    /// Adds tasks that nobody speaks for any more. They are asked while there are no others and no DNS server answers, as
    /// when the orchestrator, which is both, has died.
    #[must_use]
    pub fn with_former_tasks(self, tasks: impl IntoIterator<Item = (String, Vec<Endpoint>)>) -> ServiceTable {
        ServiceTable { former_tasks: tasks.into_iter().collect(), ..self }
    }

    /// Says what names of tasks stand for in the routes of some sources ([`Route::source`](roo_route::Route::source), in lower case):
    /// for some of the tasks that are called so. In all other routes they stand for all.
    #[must_use]
    pub fn with_own_tasks(self, own: impl IntoIterator<Item = (String, OwnTasks)>) -> ServiceTable {
        ServiceTable { own_tasks: Arc::new(own.into_iter().collect()), ..self }
    }

    /// Sets the latency limits of services, by their names in lower case.
    #[must_use]
    pub fn with_latency_limits(self, limits: impl IntoIterator<Item = (String, LatencyLimits)>) -> ServiceTable {
        ServiceTable { latency_limits: limits.into_iter().filter(|(_, limits)| limits.is_set()).collect(), ..self }
    }

    /// Sets the ports at which services take TCP connections or UDP datagrams, where those are not the ports of their endpoints.
    #[must_use]
    pub fn with_stream_ports(mut self, ports: impl IntoIterator<Item = (String, Transport, u16)>) -> ServiceTable {
        for (service, transport, port) in ports {
            let mut own = self.stream_ports.get(&service).cloned().unwrap_or_default();
            own.push((transport, port));
            self.stream_ports.insert_mut(service, own);
        }
        self
    }

    /// A copy in which one service has the endpoints, latency limits and stream ports that it has in `from`.
    pub(crate) fn with_service(&self, service: &str, from: &ServiceTable) -> ServiceTable {
        ServiceTable {
            endpoints: with_entry(&self.endpoints, service, &from.endpoints),
            latency_limits: with_entry(&self.latency_limits, service, &from.latency_limits),
            stream_ports: with_entry(&self.stream_ports, service, &from.stream_ports),
            generation: next_generation(),
            ..self.clone()
        }
    }

    /// The port of a service for the transport of a destination's URL, if it has one of its own.
    pub(crate) fn stream_port(&self, service: &str, url: &str) -> Option<u16> {
        let mut ports = self.stream_ports.get(service)?.iter();
        ports.find(|(transport, _)| url.starts_with(&format!("{transport}://"))).map(|(_, port)| *port)
    }

    pub(crate) fn latency_limits(&self, service: &str) -> LatencyLimits {
        self.latency_limits.get(service).copied().unwrap_or_default()
    }

    pub(crate) fn contains(&self, service: &str) -> bool {
        self.endpoints.contains_key(service)
    }

    /// The tasks that a host stands for in the route of `origin` that this source has written; none if nobody knows them.
    /// `None` if it can't stand for any.
    pub(crate) fn tasks(&self, host: &str, source: Option<&str>, origin: &str) -> Option<Tasks<'_>> {
        let name = orchestrated(host)?;
        let own = source.and_then(|source| self.own_tasks.get(source)).filter(|own| own.name == name);
        Some(match own {
            Some(own) => Tasks { endpoints: own.by_origin.get(origin).unwrap_or(&own.others), are_all: own.are_all },
            None => Tasks { endpoints: self.tasks.get(name).map_or(&[], Vec::as_slice), are_all: false },
        })
    }

    /// The tasks that a host stood for.
    pub(crate) fn former_tasks(&self, host: &str) -> &[Endpoint] {
        orchestrated(host).and_then(|name| self.former_tasks.get(name)).map_or(&[], Vec::as_slice)
    }

    /// The endpoints of a service; none if nobody knows it.
    pub(crate) fn endpoints(&self, service: &str) -> &[Endpoint] {
        self.endpoints.get(service).map_or(&[], Vec::as_slice)
    }

    pub(crate) fn generation(&self) -> u64 {
        self.generation
    }
}

fn next_generation() -> u64 {
    static GENERATION: AtomicU64 = AtomicU64::new(1);
    GENERATION.fetch_add(1, Ordering::Relaxed)
}

/// `map` with the entry that `from` has for `service`, or without one.
fn with_entry<V: Clone>(
    map: &HashTrieMapSync<String, V>,
    service: &str,
    from: &HashTrieMapSync<String, V>,
) -> HashTrieMapSync<String, V> {
    match from.get(service) {
        Some(value) => map.insert(service.to_owned(), value.clone()),
        None => map.remove(service),
    }
}

/// The name of the orchestrator's service that a host may be.
pub(crate) fn orchestrated(host: &str) -> Option<&str> {
    let host = host.strip_suffix('.').unwrap_or(host);
    let name = host.strip_prefix("tasks.").unwrap_or(host);
    (!name.contains('.')).then_some(name)
}

impl Endpoint {
    /// Whether it stands for a task that is awaited.
    pub(crate) fn is_awaited(&self) -> bool {
        matches!(&self.host, DestinationHost::Address(ip) if ip.is_unspecified())
    }
}

impl Default for ServiceTable {
    fn default() -> ServiceTable {
        ServiceTable::new([])
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn service(name: &str, port: u16) -> (String, Vec<Endpoint>) {
        let host = DestinationHost::Name("app".into());
        (name.to_owned(), vec![Endpoint { host, port, weight: 1, stopping: false }])
    }

    #[test]
    fn a_change_of_one_service_copies_no_other() {
        let before = ServiceTable::new((0..1000).map(|number| service(&format!("s{number}"), 80)));
        let before = before.with_stream_ports([("s1".to_owned(), Transport::Tcp, 82)]);
        let after = before.with_service("s1", &ServiceTable::new([service("s1", 81)]));

        let is_copied = |name: &&String| !std::ptr::eq(before.endpoints(name), after.endpoints(name));
        assert_eq!(before.endpoints.keys().filter(is_copied).count(), 1);
        assert_eq!(after.endpoints("s1")[0].port, 81);
        assert_eq!(after.stream_port("s1", "tcp://s1"), None);
        assert_ne!(after.generation(), before.generation());
        assert!(!after.with_service("s1", &ServiceTable::default()).contains("s1"));
    }
}
