//! Records for dns-01 (RFC 8555 section 8.4): where they belong, how they are written, and whether they can be seen.
//!
//! A record is stored with its order before it is written, so that whoever continues the order takes it back.
//!
//! If `_acme-challenge` is a CNAME, Roo checks whether a random name beside it has the same CNAME. If so, the CNAME
//! comes from a wildcard record, and is probably not meant for challenges. Roo follows such a CNAME only with acme-dns,
//! and with providers that hold a single TXT value.

mod acme_dns;
mod addresses;
mod authoritative;
mod hook;
mod lookup;
mod propagation;
mod provider;
mod server;
mod spawn_error;
mod update;

use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::error::OrderErrorKind;

pub use acme_dns::{AcmeDns, AcmeDnsAccount};
pub use addresses::{AddressRecords, PublishedAddresses, ServedAddresses};
pub use hook::DnsHook;
pub use lookup::{addresses_of, leads_somewhere};
pub use provider::{DnsProvider, DnsVariables, ProviderVariable};
pub use update::{DnsUpdate, TsigAlgorithm};

pub(crate) use authoritative::uncached_addresses;
pub(crate) use lookup::{Lookup, parse};
pub(crate) use propagation::{Propagation, TxtSet};

/// How dns-01 is done.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DnsConfig {
    /// Who writes the records.
    pub writer: DnsWriter,
    /// Whom to ask for names, in place of the system's servers.
    pub resolver: Option<SocketAddr>,
    /// Who must show a record before the CA is asked to look, in place of the name servers of its zone.
    pub servers: Vec<SocketAddr>,
    /// Where the name servers of a zone listen: 53, but in tests.
    pub port: u16,
    /// How long they may take to show it; zero: they are not asked.
    pub wait: Duration,
}

/// Who writes the records.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum DnsWriter {
    /// The zone's own server, told by dynamic update (RFC 2136).
    Update(DnsUpdate),
    /// A server for nothing but these records, to which `_acme-challenge` names are delegated.
    AcmeDns(AcmeDns),
    /// A program on this node.
    Hook(DnsHook),
    /// The API of a built-in DNS provider.
    Provider(DnsProvider),
}

impl DnsWriter {
    /// How long its records may need to reach all name servers: the default for [`DnsConfig::wait`].
    pub fn propagation_timeout(&self) -> Duration {
        match self {
            Self::Provider(provider) => provider.propagation_timeout(),
            Self::Update(_) | Self::AcmeDns(_) | Self::Hook(_) => Duration::from_mins(1),
        }
    }

    /// Whether a company runs the name servers. Those are usually anycast, so the CA queries other machines than Roo does.
    pub(crate) fn is_hosted(&self) -> bool {
        matches!(self, Self::Provider(provider) if provider.is_hosted())
    }

    /// The server, program or provider that receives the records. Contains no credential.
    pub(crate) fn destination(&self) -> String {
        match self {
            Self::Update(update) => format!("{}:{}", update.host, update.port),
            Self::AcmeDns(_) => "acme-dns".to_owned(),
            Self::Hook(hook) => hook.program.display().to_string(),
            Self::Provider(provider) => provider.name().to_owned(),
        }
    }
}

/// A TXT record that proves a name, or an address record.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct DnsRecord {
    /// Its owner, after all aliases, without the last dot.
    pub(crate) name: String,
    /// Its text.
    pub(crate) value: String,
}

impl DnsRecord {
    /// A challenge response is base64url, so it never reads as an address.
    fn address(&self) -> Option<IpAddr> {
        self.value.parse().ok()
    }

    fn kind(&self) -> &'static str {
        self.address().map_or("TXT", |address| if address.is_ipv4() { "A" } else { "AAAA" })
    }

    /// The value as a zone file has it.
    fn data(&self) -> String {
        if self.address().is_some() { self.value.clone() } else { format!("\"{}\"", self.value) }
    }

    /// Whether `value` is this record's, in any spelling of an address.
    fn has_value(&self, value: &str) -> bool {
        value.trim_matches('"') == self.value || self.address().is_some_and(|address| value.parse() == Ok(address))
    }
}

impl DnsConfig {
    /// Where the record that proves `name` belongs: `_acme-challenge` below it, or what that is an alias of.
    ///
    /// A wildcard's CNAME is no delegation, since a record at the name itself takes precedence. It is followed only by a
    /// writer that cannot write there.
    pub(crate) async fn place(&self, name: &str) -> Result<String, DnsError> {
        let (lookup, challenge) = (Lookup::new(self.resolver)?, challenge_name(name));
        let can_write_there = match &self.writer {
            DnsWriter::Update(_) | DnsWriter::Hook(_) => true,
            DnsWriter::AcmeDns(_) => false,
            DnsWriter::Provider(provider) => provider.hosts_zones(),
        };
        let end = lookup.alias_end(&challenge).await?;
        let is_wildcard = end != challenge && can_write_there && lookup.is_wildcard_alias(&challenge).await?;
        Ok(if is_wildcard { challenge } else { end })
    }

    /// Whether the writer may serve `name`. One that hosts zones tells only when it is asked to write.
    pub(crate) async fn may_serve(&self, name: &str) -> bool {
        match &self.writer {
            DnsWriter::Update(_) | DnsWriter::Hook(_) => true,
            DnsWriter::Provider(provider) if provider.hosts_zones() || provider.is_own_name(name) => true,
            _ => self.place(name).await.is_ok_and(|place| place != challenge_name(name)),
        }
    }

    /// Writes `record`, which proves `name`. What is there already stays: names may be proven side by side.
    pub(crate) async fn present(
        &self,
        name: &str,
        record: &DnsRecord,
        account: Option<&AcmeDnsAccount>,
    ) -> Result<(), DnsError> {
        match (&self.writer, account) {
            (DnsWriter::Update(update), _) => update.add(self, record, None).await,
            (DnsWriter::AcmeDns(api), Some(account)) => api.update(account, &record.value).await,
            (DnsWriter::AcmeDns(_), None) => Err(DnsError::NoAccount { name: name.to_owned() }),
            (DnsWriter::Hook(hook), _) => hook.run("present", name, record).await,
            (DnsWriter::Provider(provider), _) => provider.add(self, record, None).await,
        }
    }

    /// Takes `record` back; no error if it is gone.
    pub(crate) async fn clean_up(&self, name: &str, record: &DnsRecord) -> Result<(), DnsError> {
        match &self.writer {
            DnsWriter::Update(update) => update.remove(self, record).await,
            // It keeps the last two texts of a name, and nobody can take one back.
            DnsWriter::AcmeDns(_) => Ok(()),
            DnsWriter::Hook(hook) => hook.run("cleanup", name, record).await,
            DnsWriter::Provider(provider) => provider.remove(self, record).await,
        }
    }

    /// Checks once whether the name servers have `record`.
    pub(crate) async fn propagation(&self, record: &DnsRecord) -> Result<Propagation, DnsError> {
        propagation::check(self, record).await
    }

    /// Whether Roo can see a value that a removal has left behind. acme-dns and dynamic DNS services overwrite theirs instead.
    pub(crate) fn can_check_removal(&self) -> bool {
        !self.wait.is_zero() && !self.keeps_one_value() && !matches!(self.writer, DnsWriter::AcmeDns(_))
    }

    /// Whether the writer keeps a single TXT value, so that orders must take turns.
    pub(crate) fn keeps_one_value(&self) -> bool {
        matches!(&self.writer, DnsWriter::Provider(provider) if !provider.hosts_zones())
    }
}

/// The name whose TXT record proves `name` (RFC 8555 section 8.4); one for a wildcard and the name below it.
pub(crate) fn challenge_name(name: &str) -> String {
    format!("_acme-challenge.{}", name.strip_prefix("*.").unwrap_or(name))
}

/// Why a record could not be written, seen or taken back.
#[derive(Debug, thiserror::Error)]
pub(crate) enum DnsError {
    #[error("invalid DNS name {name:?}: {reason}")]
    Name { name: String, reason: String },
    #[error("no DNS resolver is available: {reason}; set one with --acme-resolver")]
    NoResolver { reason: String },
    #[error("cannot look up {what} of {name}: {reason}")]
    Lookup { name: String, what: &'static str, reason: String },
    #[error("cannot look up the addresses of {name}: {reason}")]
    ServerAddress { name: String, reason: String },
    #[error("the CNAME chain of {name} is longer than {ALIASES_MAX} records")]
    Aliases { name: String },
    #[error("the DNS server {server} does not respond: {reason}")]
    Silent { server: SocketAddr, reason: String },
    #[error("the DNS server {server} has no zone for {name} ({code})")]
    NoZone { server: SocketAddr, name: String, code: String },
    #[error(
        "the DNS server {server} refuses to update the zone {zone}: {code}; check that it has the TSIG key \
         {key:?} with this secret and allows it to update these records"
    )]
    Refused { server: SocketAddr, zone: String, key: String, code: String },
    #[error("the TSIG key cannot be used: {reason}")]
    Key { reason: String },
    #[error("after {} s, the TXT record at {name} has not propagated to {missing}", waited.as_secs())]
    NotVisible { name: String, missing: String, waited: Duration },
    #[error("the TXT record was not written within {} s", waited.as_secs())]
    Slow { waited: Duration },
    #[error("the request to the acme-dns server {url} failed: {reason}")]
    Api { url: String, reason: String },
    #[error("the order uses dns-01, which is not set up on this node: set the same --acme-dns on all nodes")]
    NotConfigured,
    #[error("there is no account at the acme-dns server for {name}")]
    NoAccount { name: String },
    #[error("add to the DNS: {challenge} CNAME {target} (the acme-dns account is already registered)")]
    NotDelegated { challenge: String, target: String },
    #[error("the hook {program} {action}: {reason}")]
    Hook { program: String, action: &'static str, reason: String },
    #[error("{provider} cannot update the zone {zone}: {reason}")]
    Provider { provider: &'static str, zone: String, reason: String, kind: OrderErrorKind },
}

impl DnsError {
    pub(crate) fn kind(&self) -> OrderErrorKind {
        match self {
            Self::Provider { kind, .. } => *kind,
            Self::Refused { .. } | Self::Key { .. } => OrderErrorKind::DnsCredentials,
            Self::NoZone { .. } => OrderErrorKind::DnsZone,
            Self::NoResolver { .. } | Self::Lookup { .. } => OrderErrorKind::Resolver,
            Self::NotVisible { .. } => OrderErrorKind::TxtNotPublished,
            _ => OrderErrorKind::DnsProvider,
        }
    }
}

/// Aliases from the name of a challenge to where its record is.
const ALIASES_MAX: usize = 8;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wildcard_is_proven_at_the_name_below_it() {
        assert_eq!(challenge_name("*.shop.example"), "_acme-challenge.shop.example");
        assert_eq!(challenge_name("shop.example"), "_acme-challenge.shop.example");
    }
}
