//! Whom to greet: a list, or the addresses of a name.

use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use hickory_resolver::TokioResolver;
use hickory_resolver::config::{NameServerConfig, ResolverConfig};
use hickory_resolver::net::runtime::TokioRuntimeProvider;
use hickory_resolver::proto::rr::Name;
use if_addrs::IfAddr;
use ipnet::IpNet;
use tokio::time::Instant;

use crate::node::advertise::OwnAddress;
use crate::types::membership::Peers;
use crate::types::wait::Wait;

const RESOLVE_TIMEOUT: Duration = Duration::from_secs(3);

const NAME_FIX: &str = "make that name resolve to the addresses of all nodes, or correct ROO_DNS (--dns)";

/// Most nodes that a list or a name may have.
const TARGETS_MAX: usize = 1024;

/// Where the others are, and for how long that has been so.
pub(crate) struct Targets {
    peers: Peers,
    addresses: Vec<String>,
    since: Instant,
    complained: bool,
}

impl Targets {
    pub(crate) fn new(peers: Peers) -> Self {
        let addresses = match &peers {
            Peers::List(list) => list.iter().take(TARGETS_MAX).cloned().collect(),
            Peers::Alone | Peers::Dns { .. } => Vec::new(),
        };
        Self { peers, addresses, since: Instant::now(), complained: false }
    }

    /// How long the answer has been the same.
    pub(crate) fn unchanged_for(&self) -> Duration {
        self.since.elapsed()
    }

    /// The addresses now.
    ///
    /// # Errors
    /// What is waited for, while a name has none.
    pub(crate) async fn look(&mut self) -> Result<Vec<String>, Wait> {
        let Peers::Dns { name, port, resolver } = &self.peers else { return Ok(self.addresses.clone()) };
        let name = name.clone();
        let port = *port;
        let server = *resolver;

        match resolve(&name, port, server).await {
            Ok(mut found) => {
                self.complained = false;
                found.sort();
                found.dedup();
                found.truncate(TARGETS_MAX);
                if found != self.addresses {
                    tracing::info!(%name, addresses = ?found, "the addresses of the peers' DNS name changed");
                    self.addresses = found;
                    self.since = Instant::now();
                }
            }
            Err(error) => {
                if !std::mem::replace(&mut self.complained, true) {
                    // Swarm lists a task only once it is healthy, so the first lookups of a new task fail.
                    if self.addresses.is_empty() {
                        tracing::info!(%name, %error, "the peers' DNS name has no address yet; retrying");
                    } else {
                        tracing::warn!(%name, %error, "cannot resolve the peers' DNS name; retrying");
                    }
                }
                // A resolver that is away says nothing about who is there.
                self.since = Instant::now();
                if self.addresses.is_empty() {
                    return Err(Wait::new(format!("the addresses of {name}: {error}"), NAME_FIX));
                }
            }
        }

        if self.addresses.is_empty() {
            Err(Wait::new(format!("an address of {name}"), NAME_FIX))
        } else {
            Ok(self.addresses.clone())
        }
    }

    /// Whether the target is surely this node itself.
    pub(crate) fn is_own(&self, target: &str, own: &OwnAddress) -> bool {
        own.certain().as_deref() == Some(target) || target.parse().is_ok_and(|address: SocketAddr| own.is_own(address))
    }
}

/// Asks `server`, or else the C library, whose timeouts are those of `resolv.conf`.
async fn resolve(name: &str, port: u16, server: Option<SocketAddr>) -> Result<Vec<String>, String> {
    let mut addresses = match server {
        Some(server) => ask(server, name).await?,
        None => tokio::net::lookup_host((name, port)).await.map_err(|e| e.to_string())?.map(|it| it.ip()).collect(),
    };
    // Docker forwards `tasks.SERVICE.` to outside servers while no task is healthy, and it may be a public domain.
    if name.strip_prefix("tasks.").and_then(|rest| rest.strip_suffix('.')).is_some_and(|service| !service.contains('.'))
    {
        let networks = own_networks()?;
        addresses.retain(|address| networks.iter().any(|network| network.contains(address)));
        if addresses.is_empty() {
            return Err("no address is in this node's networks; omit the final dot if it is not a Swarm service".into());
        }
    }
    Ok(addresses.into_iter().map(|ip| SocketAddr::new(ip, port).to_string()).collect())
}

fn own_networks() -> Result<Vec<IpNet>, String> {
    let interfaces = if_addrs::get_if_addrs().map_err(|e| format!("cannot list the network interfaces: {e}"))?;
    let networks = interfaces.into_iter().filter_map(|interface| match interface.addr {
        IfAddr::V4(own) => IpNet::new(own.ip.into(), own.prefixlen).ok(),
        IfAddr::V6(own) => IpNet::new(own.ip.into(), own.prefixlen).ok(),
    });
    Ok(networks.collect())
}

/// Each call builds a client, so it has no cached answers and reads the current `/etc/hosts`.
async fn ask(address: SocketAddr, name: &str) -> Result<Vec<IpAddr>, String> {
    let mut server = NameServerConfig::udp_and_tcp(address.ip());
    for connection in &mut server.connections {
        connection.port = address.port();
    }
    let config = ResolverConfig::from_parts(None, vec![], vec![server]);
    let mut builder = TokioResolver::builder_with_config(config, TokioRuntimeProvider::default());
    builder.options_mut().cache_size = 0;
    builder.options_mut().ip_strategy = hickory_resolver::config::LookupIpStrategy::Ipv4AndIpv6;
    let resolver = builder.build().map_err(|e| e.to_string())?;
    // As ASCII: names of Swarm services hold underscores, which names of hosts must not.
    let name = Name::from_ascii(name).map_err(|e| e.to_string())?;
    let lookup = tokio::time::timeout(RESOLVE_TIMEOUT, resolver.lookup_ip(name)).await;
    let answer = lookup.map_err(|_| "the DNS query timed out".to_owned())?.map_err(|e| e.to_string())?;
    Ok(answer.iter().collect())
}
