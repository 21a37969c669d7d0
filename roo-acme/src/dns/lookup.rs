//! What the DNS tells, as anybody sees it.

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use hickory_resolver::TokioResolver;
use hickory_resolver::config::{LookupIpStrategy, NameServerConfig, ResolverConfig, ResolverOpts};
use hickory_resolver::net::NetError;
use hickory_resolver::net::runtime::TokioRuntimeProvider;
use hickory_resolver::proto::rr::{Name, RData, RecordType};
use hickory_resolver::system_conf::read_system_conf;

use super::{ALIASES_MAX, DnsError};
use crate::storage::boxed::BoxFuture;

/// Whether the DNS has an address for `name`: without one no CA finds us there. Asks `server`, or else the system's. Whatever
/// it can't find out is a no. Takes some seconds at most; the future may be dropped.
pub async fn leads_somewhere(server: Option<SocketAddr>, name: &str) -> bool {
    addresses_of(server, name).await.is_ok_and(|found| !found.is_empty())
}

/// The A and AAAA records of `name`, from `server` or the system's resolver. Takes some seconds at most.
///
/// # Errors
/// A message if no server answers. A name that does not exist has no addresses, which is not an error.
pub async fn addresses_of(server: Option<SocketAddr>, name: &str) -> Result<Vec<IpAddr>, String> {
    resolve(server, name).await.map_err(|error| error.to_string())
}

/// Boxed, so that the resolver is compiled only in this crate.
fn resolve(server: Option<SocketAddr>, name: &str) -> BoxFuture<'_, Result<Vec<IpAddr>, DnsError>> {
    Box::pin(async move { Lookup::new(server)?.addresses(name).await })
}

/// The addresses of a server that Roo connects to. Without `resolver` the C library resolves it, with its search domains.
pub(super) async fn server_addresses(resolver: Option<SocketAddr>, host: &str) -> Result<Vec<IpAddr>, DnsError> {
    if resolver.is_some() {
        return resolve(resolver, host).await;
    }
    match tokio::net::lookup_host((host, 0)).await {
        Ok(found) => Ok(found.map(|address| address.ip()).collect()),
        Err(error) => Err(DnsError::ServerAddress { name: host.to_owned(), reason: error.to_string() }),
    }
}

/// Asks a resolver. Nothing is kept between questions, and every question is bounded in time.
pub(crate) struct Lookup {
    /// One for each server, in the order of `resolv.conf`. With several servers, hickory takes the fastest response.
    clients: Vec<TokioResolver>,
    /// The addresses of those servers, for error messages.
    resolvers: String,
}

impl Lookup {
    /// Asks `server`, or else the system's.
    pub(crate) fn new(server: Option<SocketAddr>) -> Result<Self, DnsError> {
        let no_resolver = |error: NetError| DnsError::NoResolver { reason: error.to_string() };
        let (servers, mut options) = match server {
            Some(address) => {
                let mut server = NameServerConfig::udp_and_tcp(address.ip());
                for connection in &mut server.connections {
                    connection.port = address.port();
                }
                (vec![server], ResolverOpts::default())
            }
            None => {
                let (config, options) = read_system_conf().map_err(no_resolver)?;
                (config.name_servers().to_vec(), options)
            }
        };
        options.cache_size = 0;
        options.timeout = TIMEOUT;
        options.attempts = 0;
        options.ip_strategy = LookupIpStrategy::Ipv4AndIpv6;
        let resolvers = servers.iter().map(|server| server.ip.to_string()).collect::<Vec<_>>().join(", ");
        let clients = servers.into_iter().map(|server| {
            let config = ResolverConfig::from_parts(None, vec![], vec![server]);
            let builder = TokioResolver::builder_with_config(config, TokioRuntimeProvider::default());
            builder.with_options(options.clone()).build().map_err(no_resolver)
        });
        Ok(Self { clients: clients.collect::<Result<_, _>>()?, resolvers })
    }

    /// The first answer, which may be that there are no records. A server is asked only after the one before it has failed.
    async fn ask<'a, T, F>(&'a self, query: impl Fn(&'a TokioResolver) -> F) -> Result<T, NetError>
    where
        F: Future<Output = Result<T, NetError>>,
    {
        let mut failure = NetError::NoConnections;
        for client in self.clients.iter().cycle().take(ATTEMPTS.max(self.clients.len())) {
            match query(client).await {
                Err(error) if !error.is_no_records_found() => failure = error,
                answer => return answer,
            }
        }
        Err(failure)
    }

    /// The name at the end of the aliases that begin at `name`; `name` itself if it is none.
    pub(crate) async fn alias_end(&self, name: &str) -> Result<String, DnsError> {
        let mut at = parse(name)?;
        for _ in 0..ALIASES_MAX {
            match self.alias_of(&at).await? {
                Some(target) => at = target,
                None => return Ok(text(&at)),
            }
        }
        Err(DnsError::Aliases { name: name.to_owned() })
    }

    /// Whether a random sibling of `name` has the same CNAME record.
    pub(crate) async fn is_wildcard_alias(&self, name: &str) -> Result<bool, DnsError> {
        let (_, parent) = name.split_once('.').unwrap_or_default();
        // No longer than `_acme-challenge`, so that the name stays within the limit.
        let sibling = parse(&format!("roo-{:08x}.{parent}", fastrand::u32(..)))?;
        let target = self.alias_of(&sibling).await?;
        Ok(target.is_some() && target == self.alias_of(&parse(name)?).await?)
    }

    async fn alias_of(&self, name: &Name) -> Result<Option<Name>, DnsError> {
        let found = self.records(name, RecordType::CNAME, "the CNAME record").await?;
        Ok(found.into_iter().find_map(|data| match data {
            RData::CNAME(target) => Some(target.0),
            _ => None,
        }))
    }

    /// The addresses of `name`; none if it has none.
    pub(crate) async fn addresses(&self, name: &str) -> Result<Vec<IpAddr>, DnsError> {
        let mut name = parse(name)?;
        name.set_fqdn(true);
        match self.ask(|client| client.lookup_ip(name.clone())).await {
            Ok(found) => Ok(found.iter().collect()),
            Err(error) if error.is_no_records_found() => Ok(Vec::new()),
            Err(error) => Err(DnsError::Lookup { name: text(&name), what: "the addresses", reason: error.to_string() }),
        }
    }

    /// Whether there is anything at `name` or below it.
    pub(crate) async fn exists(&self, name: &str) -> Result<bool, DnsError> {
        let asked = parse(name)?;
        match self.ask(|client| client.lookup(asked.clone(), RecordType::SOA)).await {
            Ok(_) => Ok(true),
            Err(error) if error.is_nx_domain() => Ok(false),
            Err(error) if error.is_no_records_found() => Ok(true),
            Err(error) => {
                Err(DnsError::Lookup { name: name.to_owned(), what: "the records", reason: error.to_string() })
            }
        }
    }

    /// The name servers of the zone that holds `name`.
    pub(crate) async fn name_servers(&self, name: &str) -> Result<Vec<String>, DnsError> {
        let mut at = parse(name)?;
        while may_be_zone(&at) {
            let found = self.records(&at, RecordType::NS, "the name servers").await?;
            let servers = found.into_iter().filter_map(|data| match data {
                RData::NS(server) => Some(text(&server.0)),
                _ => None,
            });
            let servers: Vec<String> = servers.collect();
            // For a CNAME, the response has the name servers of its target.
            if !servers.is_empty() && self.alias_of(&at).await?.is_none() {
                return Ok(servers);
            }
            at = at.base_name();
        }
        Err(DnsError::Lookup { name: name.to_owned(), what: "the name servers", reason: "there are none".to_owned() })
    }

    /// The addresses of all [name servers](Self::name_servers) of `name`.
    pub(crate) async fn name_server_addresses(&self, name: &str) -> Result<BTreeSet<IpAddr>, DnsError> {
        let mut addresses = BTreeSet::new();
        for server in self.name_servers(name).await? {
            addresses.extend(self.addresses(&server).await?);
        }
        Ok(addresses)
    }

    /// The zone that holds `name`: the closest name, going up, that has an SOA record.
    pub(crate) async fn zone(&self, name: &str) -> Result<String, DnsError> {
        let failed = |reason: String| DnsError::Lookup { name: name.to_owned(), what: "the zone", reason };
        let mut at = parse(name)?;
        while may_be_zone(&at) {
            match self.ask(|client| client.lookup(at.clone(), RecordType::SOA)).await {
                Ok(found) => {
                    // For a CNAME, the response can carry the SOA record of its target.
                    let mut records = found.answers().iter();
                    if records.any(|record| record.record_type() == RecordType::SOA && record.name == at) {
                        return Ok(text(&at));
                    }
                }
                Err(error) if error.is_no_records_found() => {}
                Err(error) => return Err(failed(error.to_string())),
            }
            at = at.base_name();
        }
        Err(failed(format!(
            "the resolver {} returns no SOA record for the domain; if the domain exists, set --acme-resolver to a public resolver",
            self.resolvers
        )))
    }

    /// What is stored at `name` itself; nothing if it does not exist.
    pub(crate) async fn records(
        &self,
        name: &Name,
        kind: RecordType,
        what: &'static str,
    ) -> Result<Vec<RData>, DnsError> {
        match self.ask(|client| client.lookup(name.clone(), kind)).await {
            Ok(found) => {
                let records = found.answers().iter().filter(|record| record.record_type() == kind);
                Ok(records.map(|record| record.data.clone()).collect())
            }
            Err(error) if error.is_no_records_found() => Ok(Vec::new()),
            Err(error) => Err(DnsError::Lookup { name: text(name), what, reason: error.to_string() }),
        }
    }
}

/// Whether `name` can be a user's zone, unlike a registry's `com` or `co.uk`.
///
/// A LAN's resolver that answers for `shop.com` itself often has no SOA or NS record there, so a search would end at `com`.
fn may_be_zone(name: &Name) -> bool {
    match text(name).as_str() {
        // Roo treats `.example` as a public top-level domain.
        "" | "example" => false,
        "home.arpa" => true,
        name => crate::public_suffix::suffix(name)
            .is_none_or(|suffix| suffix.typ() != Some(psl::Type::Icann) || suffix.as_bytes() != name.as_bytes()),
    }
}

/// A name, complete as it stands.
pub(crate) fn parse(name: &str) -> Result<Name, DnsError> {
    let parsed = Name::from_ascii(name);
    let mut parsed = parsed.map_err(|error| DnsError::Name { name: name.to_owned(), reason: error.to_string() })?;
    parsed.set_fqdn(true);
    Ok(parsed)
}

/// A name without its last dot.
pub(super) fn text(name: &Name) -> String {
    let text = name.to_ascii().to_ascii_lowercase();
    text.strip_suffix('.').map(str::to_owned).unwrap_or(text)
}

/// For one query, over all servers.
const ATTEMPTS: usize = 3;
/// For one question to one server.
const TIMEOUT: Duration = Duration::from_secs(2);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_registrys_domain_is_never_the_zone() {
        for name in [".", "com", "ORG", "co.uk", "xn--p1ai", "example"] {
            assert!(!may_be_zone(&parse(name).expect("a name")), "{name}");
        }
        for name in ["shop.com", "shop.co.uk", "duckdns.org", "dedyn.io", "lan", "internal", "home.arpa"] {
            assert!(may_be_zone(&parse(name).expect("a name")), "{name}");
        }
    }
}
