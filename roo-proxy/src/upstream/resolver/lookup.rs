//! One lookup of an upstream name: by the C library, as for any other program, or at a configured DNS server.
//!
//! Swarm lists the tasks of a service under `tasks.NAME.`. Docker forwards that name to outside servers if it knows no such tasks,
//! and `tasks.app` is a public domain. So only the addresses in this node's own networks count.

use std::borrow::Cow;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::{Duration, Instant, SystemTime};

use dns_lookup::{AddrFamily, AddrInfoHints, LookupErrorKind, SockType, getaddrinfo};
use hickory_resolver::config::{LookupIpStrategy, NameServerConfig, ResolveHosts, ResolverConfig};
use hickory_resolver::net::NetError;
use hickory_resolver::net::runtime::TokioRuntimeProvider;
use hickory_resolver::proto::op::Query;
use hickory_resolver::proto::rr::{Name, RecordType};
use hickory_resolver::system_conf::read_system_conf;
use hickory_resolver::{Hosts, TokioResolver};
use if_addrs::IfAddr;
use ipnet::IpNet;
use parking_lot::Mutex;

use crate::route::destination::DestinationHost;

/// The DNS server of a container on a Docker network.
const DOCKER_DNS: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::new(127, 0, 0, 11)), 53);
/// For the tasks of a short name, with one retry. A request must have time left for the name itself.
const TASKS_TIMEOUT: Duration = Duration::from_millis(2_500);
/// The shortest timeout that `resolv.conf` can set.
const SYSTEM_TIMEOUT_MIN: Duration = Duration::from_secs(1);

pub(super) enum Answer {
    /// Sorted, and not empty. IPv6 addresses only if the name has no IPv4 address.
    Addresses(Vec<IpAddr>),
    Nothing,
    Failed,
}

impl Answer {
    fn of(addresses: impl IntoIterator<Item = IpAddr>) -> Answer {
        let mut addresses = Vec::from_iter(addresses);
        addresses.sort_unstable();
        addresses.dedup();
        if addresses.is_empty() { Answer::Nothing } else { Answer::Addresses(addresses) }
    }

    /// Awaits `next` unless this has addresses. A name does not exist only if neither lookup has failed.
    async fn or(self, next: impl Future<Output = Answer>) -> Answer {
        if let Answer::Addresses(_) = self {
            return self;
        }
        match next.await {
            Answer::Nothing => self,
            other => other,
        }
    }
}

pub(crate) struct Resolver {
    /// The configured server, or else Docker's. No other server is asked for the tasks of a short name.
    server: Option<TokioResolver>,
    /// Whether the C library resolves all other names.
    uses_system: bool,
    /// `/etc/hosts` and its modification time, for the lookups that the C library does not make.
    hosts: Mutex<(Option<SystemTime>, Hosts)>,
}

/// A resolver that asks `configured`, or else the system. Must be called on the runtime that it will work on.
pub(crate) fn resolver(configured: Option<SocketAddr>) -> Result<Resolver, NetError> {
    let first = read_system_conf().ok().and_then(|(config, _)| Some(config.name_servers().first()?.ip));
    let docker = (first == Some(DOCKER_DNS.ip())).then_some(DOCKER_DNS);
    let server = configured.or(docker);
    // The stack file configures Docker's server, and the container's search domains count there too.
    Ok(Resolver { server: server.map(client).transpose()?, uses_system: server == docker, hosts: Mutex::default() })
}

fn client(address: SocketAddr) -> Result<TokioResolver, NetError> {
    let mut server = NameServerConfig::udp_and_tcp(address.ip());
    for connection in &mut server.connections {
        connection.port = address.port();
    }
    let config = ResolverConfig::from_parts(None, Vec::new(), vec![server]);
    let mut builder = TokioResolver::builder_with_config(config, TokioRuntimeProvider::default());
    let options = builder.options_mut();
    options.timeout = Duration::from_secs(2);
    options.attempts = 2;
    options.ip_strategy = LookupIpStrategy::Ipv4thenIpv6;
    options.use_hosts_file = ResolveHosts::Never;
    options.positive_max_ttl = Some(Duration::ZERO);
    options.negative_max_ttl = Some(Duration::ZERO);
    builder.build()
}

impl Resolver {
    pub(super) async fn look_up(&self, name: &str) -> Answer {
        if is_localhost(name) {
            return Answer::Addresses(vec![Ipv4Addr::LOCALHOST.into(), Ipv6Addr::LOCALHOST.into()]);
        }
        if name.strip_suffix('.').is_some_and(is_tasks_name) {
            return self.tasks(name).await;
        }
        let Some(server) = &self.server else { return ask_system(name).await };
        // A service's own name has one virtual address, which would hide a failed task from the load balancer.
        let tasks = async {
            let tasks = format!("tasks.{}", name.trim_end_matches('.'));
            if !is_tasks_name(&tasks) {
                return Answer::Nothing;
            }
            tokio::time::timeout(TASKS_TIMEOUT, self.tasks(&format!("{tasks}."))).await.unwrap_or(Answer::Failed)
        };
        let itself = async { if self.uses_system { ask_system(name).await } else { ask(server, name).await } };
        self.in_hosts_file(name).or(tasks).await.or(itself).await
    }

    /// Whether Docker may give these addresses of `name` to other containers.
    pub(super) fn are_containers(&self, name: &str, addresses: &[IpAddr]) -> bool {
        let name = name.trim_end_matches('.');
        self.server.is_some()
            && (!name.contains('.') || name.contains('_') || is_tasks_name(name))
            && matches!(self.in_own_networks(addresses), Answer::Addresses(_))
    }

    async fn tasks(&self, name: &str) -> Answer {
        let answer = match &self.server {
            Some(server) => ask(server, name).await,
            None => ask_system(name).await,
        };
        match answer {
            Answer::Addresses(addresses) => self.in_own_networks(&addresses),
            other => other,
        }
    }

    fn in_own_networks(&self, addresses: &[IpAddr]) -> Answer {
        let Ok(interfaces) = if_addrs::get_if_addrs() else { return Answer::Failed };
        // Docker gives no task a loopback address, but public domains and DNS filters do return one.
        let interfaces = interfaces.iter().filter(|interface| !(self.uses_system && interface.is_loopback()));
        let networks = Vec::from_iter(interfaces.filter_map(|interface| match &interface.addr {
            IfAddr::V4(own) => IpNet::new(own.ip.into(), own.prefixlen).ok(),
            IfAddr::V6(own) => IpNet::new(own.ip.into(), own.prefixlen).ok(),
        }));
        Answer::of(addresses.iter().copied().filter(|address| networks.iter().any(|own| own.contains(address))))
    }

    fn in_hosts_file(&self, name: &str) -> Answer {
        let modified = std::fs::metadata("/etc/hosts").and_then(|file| file.modified()).ok();
        let mut hosts = self.hosts.lock();
        if hosts.0 != modified
            && let Ok(current) = Hosts::from_system()
        {
            *hosts = (modified, current);
        }
        let find = |kind| hosts.1.lookup_static_host(&Query::query(Name::from_ascii(name).ok()?, kind));
        let found = find(RecordType::A).or_else(|| find(RecordType::AAAA));
        Answer::of(found.iter().flat_map(|found| found.answers()).filter_map(|record| record.data.ip_addr()))
    }
}

async fn ask(server: &TokioResolver, name: &str) -> Answer {
    let Ok(parsed) = Name::from_ascii(name) else { return Answer::Nothing };
    match server.lookup_ip(parsed).await {
        Ok(found) => Answer::of(found.iter()),
        Err(error) if error.is_no_records_found() || error.is_nx_domain() => Answer::Nothing,
        Err(error) => {
            tracing::debug!(name, %error, "upstream name not resolved");
            Answer::Failed
        }
    }
}

/// It has no timeout besides those of `resolv.conf`, so a name occupies at most one thread.
async fn ask_system(name: &str) -> Answer {
    let of_family = |family| {
        let name = name.to_owned();
        async move { tokio::task::spawn_blocking(move || system_addresses(&name, family)).await.unwrap_or(Answer::Failed) }
    };
    match of_family(Some(AddrFamily::Inet)).await {
        // Asked for IPv4, glibc returns this for `::1` in /etc/hosts too.
        Answer::Addresses(found) if found == [IpAddr::V4(Ipv4Addr::LOCALHOST)] => match of_family(None).await {
            Answer::Addresses(all) if all.iter().all(IpAddr::is_ipv6) => Answer::Addresses(all),
            _ => Answer::Addresses(found),
        },
        other => other.or(of_family(Some(AddrFamily::Inet6))).await,
    }
}

fn system_addresses(name: &str, family: Option<AddrFamily>) -> Answer {
    let hints = AddrInfoHints {
        address: family.map_or(0, Into::into),
        socktype: SockType::Stream.into(),
        ..AddrInfoHints::default()
    };
    let began = Instant::now();
    match getaddrinfo(Some(name), None, Some(hints)) {
        Ok(found) => Answer::of(found.flatten().map(|info| info.sockaddr.ip())),
        // After a DNS timeout, a later source of nsswitch.conf also reports "no such name".
        Err(error)
            if matches!(error.kind(), LookupErrorKind::NoName | LookupErrorKind::NoData)
                && began.elapsed() < SYSTEM_TIMEOUT_MIN =>
        {
            Answer::Nothing
        }
        Err(error) => {
            tracing::debug!(name, error = %std::io::Error::from(error), "upstream name not resolved");
            Answer::Failed
        }
    }
}

/// RFC 6761 §6.3: never asked of a server.
pub(crate) fn is_localhost(text: &str) -> bool {
    let text = text.trim_end_matches('.');
    text == "localhost" || text.ends_with(".localhost")
}

/// `tasks.SERVICE`, or `tasks.STACK_SERVICE.NETWORK`.
fn is_tasks_name(name: &str) -> bool {
    name.strip_prefix("tasks.").is_some_and(|service| !service.contains('.') || service.contains('_'))
}

/// In a route from Docker labels, `tasks.NAME` means the tasks. In any other route it may be an ordinary domain.
pub(crate) fn name_to_resolve<'a>(host: &'a DestinationHost, source: Option<&str>) -> Cow<'a, DestinationHost> {
    match (host, source.and_then(|source| source.split_once(':'))) {
        (DestinationHost::Name(name), Some(("docker" | "container", _))) if is_tasks_name(name) => {
            Cow::Owned(DestinationHost::Name(format!("{}.", name.trim_end_matches('.')).into()))
        }
        _ => Cow::Borrowed(host),
    }
}
