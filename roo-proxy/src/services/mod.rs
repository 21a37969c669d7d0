//! The service snapshot: where the instances of each service listen.

pub(crate) mod versions;

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use roo_route::{DestinationHost, Transport};

use versions::Versions;

/// An immutable set of services. Swapped in whole by [`Control::set_services`](crate::Control::set_services).
#[derive(Clone, Debug)]
pub struct ServiceTable {
    endpoints: ByName,
    /// What the names of the orchestrator's services stand for.
    tasks: ByName,
    /// What they stood for when somebody last knew.
    former_tasks: ByName,
    /// What they stand for in the routes of some sources.
    own_tasks: HashMap<String, OwnTasks>,
    latency_limits: HashMap<String, LatencyLimits>,
    /// By service and transport.
    stream_ports: HashMap<String, Vec<(Transport, u16)>>,
    pub(crate) versions: Versions,
    pub(crate) is_loading: bool,
    /// Tells one table from another; never reused.
    generation: u64,
}

type ByName = HashMap<Arc<str>, Vec<Endpoint>>;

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
        static GENERATION: AtomicU64 = AtomicU64::new(1);
        ServiceTable {
            endpoints: by_name(services),
            tasks: HashMap::new(),
            former_tasks: HashMap::new(),
            own_tasks: HashMap::new(),
            latency_limits: HashMap::new(),
            stream_ports: HashMap::new(),
            versions: Versions::default(),
            is_loading: false,
            generation: GENERATION.fetch_add(1, Ordering::Relaxed),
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
        ServiceTable { tasks: by_name(tasks), ..self }
    }

    /// Adds tasks that nobody speaks for any more. They are asked while there are no others and no DNS server answers, as
    /// when the orchestrator, which is both, has died.
    #[must_use]
    pub fn with_former_tasks(self, tasks: impl IntoIterator<Item = (String, Vec<Endpoint>)>) -> ServiceTable {
        ServiceTable { former_tasks: by_name(tasks), ..self }
    }

    /// Says what names of tasks stand for in the routes of some sources ([`Route::source`](roo_route::Route::source), in lower case):
    /// for some of the tasks that are called so. In all other routes they stand for all.
    #[must_use]
    pub fn with_own_tasks(self, own: impl IntoIterator<Item = (String, OwnTasks)>) -> ServiceTable {
        ServiceTable { own_tasks: own.into_iter().collect(), ..self }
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
            self.stream_ports.entry(service).or_default().push((transport, port));
        }
        self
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

fn by_name(services: impl IntoIterator<Item = (String, Vec<Endpoint>)>) -> ByName {
    services.into_iter().map(|(name, endpoints)| (name.into(), endpoints)).collect()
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
