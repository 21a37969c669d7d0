//! One lookup of an upstream name: by the C library, as for any other program, or at a configured DNS server.
//!
//! Swarm lists the tasks of a service under `tasks.NAME.`. Docker forwards that name to outside servers if it knows no such tasks,
//! and `tasks.app` is a public domain. So only the addresses in this node's own networks count.

use std::borrow::Cow;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};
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
use roo_route::DestinationHost;

/// The DNS server of a container on a Docker network.
const DOCKER_DNS: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::new(127, 0, 0, 11)), 53);
/// For the tasks of a short name, with one retry. A request must have time left for the name itself.
const TASKS_TIMEOUT: Duration = Duration::from_millis(2_500);
/// The shortest timeout that `resolv.conf` can set.
const SYSTEM_TIMEOUT_MIN: Duration = Duration::from_secs(1);

pub(super) enum Answer {
    /// Sorted, and not empty. IPv6 addresses only if the name has no IPv4 address to which this node has a route.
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

    /// Whether it has only IPv4 addresses, and this node has a route to none of them.
    fn lacks_route(&self) -> bool {
        // Connecting a UDP socket sends nothing.
        let has_route = |address: IpAddr| {
            UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0)).and_then(|socket| socket.connect((address, 9))).is_ok()
        };
        matches!(self, Answer::Addresses(all) if all.iter().all(|address| address.is_ipv4() && !has_route(*address)))
    }

    fn or_keep(self, other: Answer) -> Answer {
        if matches!(self, Answer::Addresses(_)) { self } else { other }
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

/// What the lookups since a name's last request have found under `tasks.NAME.`.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Tasks {
    Ask,
    Found,
    /// The name itself has addresses. Docker would forward each further query for its tasks.
    Absent,
}

pub(crate) struct Resolver {
    /// The configured server, or else Docker's. No other server is asked for the tasks of a short name.
    server: Option<TokioResolver>,
    /// Whether the C library resolves all other names.
    uses_system: bool,
    /// Whether the system's name server is Docker's or Podman's.
    has_engine_dns: bool,
    /// `/etc/hosts` and its modification time, for the lookups that the C library does not make.
    hosts: Mutex<(Option<SystemTime>, Hosts)>,
}

/// A resolver that asks `configured`, or else the system. Must be called on the runtime that it will work on.
pub(crate) fn resolver(configured: Option<SocketAddr>) -> Result<Resolver, NetError> {
    let system = read_system_conf().ok().map(|(config, _)| config);
    let first = system.as_ref().and_then(|config| Some(config.name_servers().first()?.ip));
    let is_podman = |domain: &Name| domain.to_ascii().trim_end_matches('.') == "dns.podman";
    let has_podman = system.is_some_and(|config| config.search().iter().any(is_podman));
    let docker = (first == Some(DOCKER_DNS.ip())).then_some(DOCKER_DNS);
    let server = configured.or(docker);
    // The stack file configures Docker's server, and the container's search domains count there too.
    Ok(Resolver {
        server: server.map(client).transpose()?,
        uses_system: server == docker,
        has_engine_dns: docker.is_some() || has_podman,
        hosts: Mutex::default(),
    })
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
    pub(super) async fn look_up(&self, name: &str, known: &mut Tasks) -> Answer {
        if is_localhost(name) {
            return Answer::Addresses(vec![Ipv4Addr::LOCALHOST.into(), Ipv6Addr::LOCALHOST.into()]);
        }
        if name.strip_suffix('.').is_some_and(is_tasks_name) {
            *known = Tasks::Found;
            return self.tasks(name).await;
        }
        let Some(server) = &self.server else { return ask_system(name).await };

        // A service's own name has one virtual address, which would hide a failed task from the load balancer.
        let is_absent = *known == Tasks::Absent;
        let tasks = async {
            let tasks = format!("tasks.{}", name.trim_end_matches('.'));
            if is_absent || !is_tasks_name(&tasks) {
                return Answer::Nothing;
            }
            tokio::time::timeout(TASKS_TIMEOUT, self.tasks(&format!("{tasks}."))).await.unwrap_or(Answer::Failed)
        };
        let itself = async { if self.uses_system { ask_system(name).await } else { ask(server, name).await } };

        let first = self.in_hosts_file(name).or(tasks).await;
        let has_tasks = matches!(first, Answer::Addresses(_));
        let is_denied = matches!(first, Answer::Nothing);
        let answer = first.or(itself).await;

        *known = match answer {
            Answer::Addresses(_) if has_tasks => Tasks::Found,
            Answer::Addresses(_) if is_denied => Tasks::Absent,
            _ if *known == Tasks::Absent => Tasks::Ask,
            _ => *known,
        };
        answer
    }

    /// Whether these addresses of `name` come from a container engine, so that a lookup reaches no other name server.
    pub(super) fn is_from_engine(&self, name: &str, addresses: &[IpAddr], tasks: Tasks) -> bool {
        (self.has_engine_dns || (tasks == Tasks::Found && is_container_name(name)))
            && matches!(self.in_own_networks(addresses), Answer::Addresses(_))
    }

    /// Whether Docker may give these addresses of `name` to other containers.
    pub(super) fn are_containers(&self, name: &str, addresses: &[IpAddr]) -> bool {
        self.server.is_some()
            && is_container_name(name)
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
        let [ipv4, ipv6] = [RecordType::A, RecordType::AAAA].map(|kind| {
            let found = find(kind);
            Answer::of(found.iter().flat_map(|found| found.answers()).filter_map(|record| record.data.ip_addr()))
        });
        if matches!(ipv4, Answer::Nothing) || ipv4.lacks_route() { ipv6.or_keep(ipv4) } else { ipv4 }
    }
}

async fn ask(server: &TokioResolver, name: &str) -> Answer {
    let Ok(parsed) = Name::from_ascii(name) else { return Answer::Nothing };
    match server.lookup_ip(parsed.clone()).await {
        Ok(found) => {
            let answer = Answer::of(found.iter());
            if !answer.lacks_route() {
                return answer;
            }
            let Ok(ipv6) = server.lookup(parsed, RecordType::AAAA).await else { return answer };
            Answer::of(ipv6.answers().iter().filter_map(|record| record.data.ip_addr())).or_keep(answer)
        }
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
        ipv4 if ipv4.lacks_route() => of_family(Some(AddrFamily::Inet6)).await.or_keep(ipv4),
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

fn is_container_name(name: &str) -> bool {
    let name = name.trim_end_matches('.');
    !name.contains('.') || name.contains('_') || is_tasks_name(name)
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
