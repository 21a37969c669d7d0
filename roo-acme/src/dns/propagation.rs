//! Whether a TXT record has reached every name server of its zone.
//!
//! To see whether the record has appeared, Roo asks the zone's name servers, first by UDP and then by TCP. It ignores a
//! server that does not respond or reports an error. It also ignores a denial without the AA flag, which comes from a
//! cache, for example if a router redirects port 53. A server in `--acme-dns-servers` may be a resolver, so its denial counts.

use std::collections::BTreeSet;
use std::time::Duration;

use hickory_proto::rr::{RData, Record, RecordType};
use tokio::task::JoinSet;

use super::authoritative::NameServer;
use super::lookup::{Lookup, parse};
use super::{DnsConfig, DnsError, DnsRecord};

/// The TTL that is assumed where no name server reports one.
const DEFAULT_TTL: Duration = Duration::from_mins(1);

/// The result of one check.
pub(crate) enum Propagation {
    /// Every server that responds has the record. The others do not count: the CA may reach what this node cannot.
    Complete(TxtSet),
    /// These servers lack it.
    Missing(String),
    /// No server responds, and the resolver lacks it.
    Unknown,
}

/// The TXT values that a resolver gets at one name, and how long it may cache them.
pub(crate) struct TxtSet {
    pub(crate) values: BTreeSet<String>,
    pub(crate) ttl: Duration,
}

impl TxtSet {
    /// The set of a record that could not be queried.
    pub(crate) fn assumed(record: &DnsRecord) -> Self {
        Self { values: BTreeSet::from([record.value.clone()]), ttl: DEFAULT_TTL }
    }

    fn of(records: &[Record]) -> Self {
        let ttl = Duration::from_secs(records.first().map_or(0, |record| record.ttl.into()));
        Self { values: records.iter().filter_map(|record| value(&record.data)).collect(), ttl }
    }
}

/// Queries the configured servers, or else those of the zone.
pub(super) async fn check(config: &DnsConfig, record: &DnsRecord) -> Result<Propagation, DnsError> {
    let (lookup, owner) = (Lookup::new(config.resolver)?, parse(&record.name)?);
    let servers = NameServer::to_check(config, &lookup, &record.name).await;
    let mut queries = JoinSet::new();
    for server in servers {
        let owner = owner.clone();
        queries.spawn(async move { (server.response(&owner, RecordType::TXT).await, server.name) });
    }
    let (mut missing, mut silent, mut sets) = (Vec::new(), Vec::new(), Vec::new());
    for (response, server) in queries.join_all().await {
        let is_authoritative = response.as_ref().is_some_and(|response| response.metadata.authoritative);
        match response.map(|response| TxtSet::of(&response.answers)) {
            Some(set) if set.values.contains(&record.value) => sets.push(set),
            Some(_) if is_authoritative || !config.servers.is_empty() => missing.push(server),
            _ => silent.push(server),
        }
    }
    if !missing.is_empty() {
        missing.sort();
        return Ok(Propagation::Missing(missing.join(", ")));
    }
    if let Some(set) = sets.into_iter().reduce(|a, b| TxtSet { values: &a.values & &b.values, ttl: a.ttl.max(b.ttl) }) {
        if !silent.is_empty() {
            tracing::warn!(record = record.name, ?silent, "cannot query every name server; continuing");
        }
        return Ok(Propagation::Complete(set));
    }
    let resolved = lookup.records(&owner, RecordType::TXT, "the TXT records").await.unwrap_or_default();
    let is_resolved = resolved.iter().filter_map(value).any(|value| value == record.value);
    Ok(if is_resolved { Propagation::Complete(TxtSet::assumed(record)) } else { Propagation::Unknown })
}

fn value(data: &RData) -> Option<String> {
    let RData::TXT(txt) = data else { return None };
    Some(String::from_utf8_lossy(&txt.txt_data.concat()).into_owned())
}
