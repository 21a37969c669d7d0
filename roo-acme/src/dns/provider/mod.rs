//! Writes TXT and address records through the API of a DNS provider.
//!
//! With Hetzner and Route 53, Roo waits up to 60 s for each change to finish.

mod cloudflare;
mod desec;
mod failure;
mod hetzner;
mod kind;
mod namecheap;
mod one_value;
mod ovh;
mod powerdns;
mod route53;
mod sigv4;
mod table;
#[cfg(test)]
mod table_test;
mod variables;

use std::fmt;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use dns_update::{DnsRecordType, DnsUpdater};
use futures_util::FutureExt;
use tokio::sync::Mutex;

pub use kind::DnsProviderKind;
pub use variables::DnsVariables;

use super::addresses::{self, Listing};
use super::{DnsConfig, DnsError, DnsRecord, Lookup, parse};
use cloudflare::Cloudflare;
use hetzner::Hetzner;
use namecheap::Namecheap;
use ovh::Ovh;
use powerdns::PowerDns;
use route53::Route53;
use table::{PROVIDERS, Row, SHORT_TTL_PROVIDERS, SLOW_PROVIDERS};
use variables::{Values, Variable};

/// A client for the API of a DNS provider, with its credentials.
#[derive(Clone)]
pub struct DnsProvider(Arc<Inner>);

struct Inner {
    row: &'static Row,
    values: Values,
    client: Client,
    /// Some APIs only replace whole record sets, and a name shares its set with its wildcard.
    write_lock: Mutex<()>,
}

#[allow(clippy::large_enum_variant, reason = "a process has one")]
enum Client {
    Library(DnsUpdater),
    OneValue(DnsUpdater),
    PowerDns(DnsUpdater, PowerDns),
    Namecheap(Namecheap),
    Hetzner(Hetzner),
    Ovh(Ovh),
    Route53(Route53),
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Change {
    Add,
    Remove,
}

impl DnsProvider {
    /// The names of all built-in providers, sorted.
    pub fn names() -> impl Iterator<Item = &'static str> {
        PROVIDERS.iter().map(|row| row.name)
    }

    /// The variables that hold a credential of any provider.
    pub fn credential_variables() -> impl Iterator<Item = &'static str> {
        let variables = PROVIDERS.iter().flat_map(|row| row.variables);
        variables.filter(|variable| variable.is_credential()).flat_map(Variable::names)
    }

    /// Builds the client of the provider called `name`, in any letter case, from its variables. Sends no request.
    ///
    /// # Errors
    /// If there is no such provider, a variable is missing or invalid, or the system has no CA certificates. The message
    /// contains no credential.
    pub fn configure(name: &str, variables: DnsVariables<'_>) -> Result<Self, String> {
        let row = PROVIDERS.iter().find(|row| row.name.eq_ignore_ascii_case(name));
        let row = row.ok_or_else(|| format!("there is no DNS provider {name:?}"))?;
        // The library panics when it builds an HTTP client without them.
        if rustls_native_certs::load_native_certs().certs.is_empty() {
            return Err(format!("{} needs CA certificates: install ca-certificates, or set SSL_CERT_FILE", row.name));
        }
        let values = Values::read(row.name, row.variables, row.advice, variables)?;
        let client = (row.build)(&values).map_err(|error| failure::redact(&error, &values.credentials))?;
        Ok(Self(Arc::new(Inner { row, values, client, write_lock: Mutex::default() })))
    }

    pub(super) fn name(&self) -> &'static str {
        self.0.row.name
    }

    pub(super) fn is_hosted(&self) -> bool {
        !matches!(self.0.client, Client::PowerDns(..))
    }

    /// The values of the provider's variables, including credentials.
    pub(crate) fn variables(&self) -> Vec<Option<String>> {
        (0..self.0.row.variables.len()).map(|index| self.0.values.get(index)).collect()
    }

    pub(super) fn propagation_timeout(&self) -> Duration {
        let slow = SLOW_PROVIDERS.iter().find(|(_, names)| names.contains(&self.0.row.name));
        Duration::from_mins(slow.map_or(2, |(minutes, _)| *minutes))
    }

    /// Whether it can write at any name of a zone. A dynamic DNS service has only its own names.
    pub(super) fn hosts_zones(&self) -> bool {
        !matches!(self.0.client, Client::OneValue(_))
    }

    /// Whether `name` is below the provider's own domain, as `home.duckdns.org` is.
    pub(super) fn is_own_name(&self, name: &str) -> bool {
        name.split('.').any(|label| label == self.0.row.name)
    }

    /// Adds the value of `record` and keeps the other values at its name. The default TTL is that of a challenge record.
    pub(super) async fn add(&self, config: &DnsConfig, record: &DnsRecord, ttl: Option<u32>) -> Result<(), DnsError> {
        self.apply(config, record, ttl, Change::Add).await
    }

    /// Removes the value of `record`, if it is there, and keeps the other values at its name.
    pub(super) async fn remove(&self, config: &DnsConfig, record: &DnsRecord) -> Result<(), DnsError> {
        self.apply(config, record, None, Change::Remove).await
    }

    async fn apply(
        &self,
        config: &DnsConfig,
        record: &DnsRecord,
        ttl: Option<u32>,
        change: Change,
    ) -> Result<(), DnsError> {
        let Inner { row, values, client, write_lock } = &*self.0;
        let zone = match Lookup::new(config.resolver)?.zone(&record.name).await {
            // The API of a dynamic DNS service takes no zone.
            Err(_) if !self.hosts_zones() => record.name.clone(),
            found => found?,
        };
        let write_lock = write_lock.lock().await;
        let ttl = ttl.unwrap_or(if record.address().is_some() { self.address_ttl() } else { row.ttl });

        let applied = match client {
            Client::Library(DnsUpdater::Cloudflare(_)) if record.address().is_some() => {
                Cloudflare::new(&values.at(0)).apply(&parse(&zone)?.to_utf8(), record, ttl, change).await
            }
            Client::Library(updater @ DnsUpdater::Desec(_)) if record.address().is_some() && change == Change::Add => {
                match desec::add_to_existing_set(&values.at(0), &zone, record).await {
                    Err(dns_update::Error::NotFound) => update(updater, &zone, record, ttl, change).boxed().await,
                    other => other,
                }
            }
            Client::PowerDns(updater, server) => {
                let applied = update(updater, &zone, record, ttl, change).boxed().await;
                if applied.is_ok() {
                    server.notify(&zone).await;
                }
                applied
            }
            Client::Library(updater) => {
                // Cloudflare names its zones in Unicode.
                let is_unicode = matches!(updater, DnsUpdater::Cloudflare(_));
                let origin = if is_unicode { parse(&zone)?.to_utf8() } else { zone.clone() };
                update(updater, &origin, record, ttl, change).boxed().await
            }
            Client::OneValue(updater) => one_value::apply(updater, record, ttl, change).boxed().await,
            Client::Namecheap(namecheap) => namecheap.apply(&zone, record, ttl, change).await,
            Client::Hetzner(hetzner) => hetzner.apply(&zone, record, ttl, change).await,
            Client::Ovh(ovh) => ovh.apply(&zone, record, ttl, change).await,
            Client::Route53(route53) => {
                let applied = route53.apply(&zone, record, ttl, change).await;
                drop(write_lock);
                if let Ok(Some(id)) = &applied
                    && change == Change::Add
                    && record.address().is_none()
                    && !config.wait.is_zero()
                {
                    route53.wait_until_in_sync(id).await;
                }
                applied.map(drop)
            }
        };

        applied.map_err(|error| self.error(zone, &error))
    }

    /// Repeats the call that brings changes to the name servers, if the provider has one.
    pub(super) async fn publish(&self, config: &DnsConfig, name: &str) -> Result<(), DnsError> {
        match &self.0.client {
            Client::Ovh(ovh) => {
                let zone = Lookup::new(config.resolver)?.zone(name).await?;
                ovh.refresh(&zone).await.map_err(|error| self.error(zone, &error))?;
            }
            Client::PowerDns(_, server) => server.notify(&Lookup::new(config.resolver)?.zone(name).await?).await,
            _ => {}
        }
        Ok(())
    }

    pub(super) fn address_ttl(&self) -> u32 {
        if SHORT_TTL_PROVIDERS.contains(&self.0.row.name) { addresses::TTL } else { self.0.row.ttl }
    }

    pub(super) async fn addresses(&self, config: &DnsConfig, name: &str) -> Result<Listing, DnsError> {
        let (zone, mut listing) = (Lookup::new(config.resolver)?.zone(name).await?, Listing::new());
        for record_type in [DnsRecordType::A, DnsRecordType::AAAA] {
            let kind = record_type.as_str();
            let listed = match &self.0.client {
                Client::Library(DnsUpdater::Cloudflare(_)) => {
                    Cloudflare::new(&self.0.values.at(0)).addresses(&parse(&zone)?.to_utf8(), name, kind).await
                }
                Client::Library(updater) | Client::OneValue(updater) | Client::PowerDns(updater, _) => {
                    list(updater, &zone, name, record_type).boxed().await
                }
                Client::Namecheap(namecheap) => namecheap.addresses(&zone, name, kind).await,
                Client::Hetzner(hetzner) => hetzner.addresses(&zone, name, kind).await,
                Client::Ovh(ovh) => ovh.addresses(&zone, name, kind).await,
                Client::Route53(route53) => route53.addresses(&zone, name, kind).await,
            };
            listing.extend(listed.map_err(|error| self.error(zone.clone(), &error))?);
        }
        Ok(listing)
    }

    fn error(&self, zone: String, error: &dns_update::Error) -> DnsError {
        let (kind, reason) = failure::describe(error, &self.0.values.credentials);
        DnsError::Provider { provider: self.name(), zone, reason, kind }
    }
}

async fn list(updater: &DnsUpdater, zone: &str, name: &str, kind: DnsRecordType) -> dns_update::Result<Listing> {
    let address = |record| match record {
        dns_update::DnsRecord::A(address) => Some((IpAddr::V4(address), None)),
        dns_update::DnsRecord::AAAA(address) => Some((IpAddr::V6(address), None)),
        _ => None,
    };
    Ok(updater.list_rrset(name, kind, zone).await?.into_iter().filter_map(address).collect())
}

async fn update(
    updater: &DnsUpdater,
    zone: &str,
    record: &DnsRecord,
    ttl: u32,
    change: Change,
) -> dns_update::Result<()> {
    let value = match record.address() {
        Some(IpAddr::V4(address)) => dns_update::DnsRecord::A(address),
        Some(IpAddr::V6(address)) => dns_update::DnsRecord::AAAA(address),
        None => dns_update::DnsRecord::TXT(record.value.clone()),
    };
    let (name, kind, values) = (record.name.as_str(), value.as_type(), vec![value]);
    match change {
        Change::Add => updater.add_to_rrset(name, kind, ttl, values, zone).await,
        Change::Remove => updater.remove_from_rrset(name, kind, values, zone).await,
    }
}

/// `name` without its zone, or `apex` if it is the zone's own.
fn relative_name<'a>(name: &'a str, zone: &str, apex: &'a str) -> &'a str {
    name.strip_suffix(zone).and_then(|name| name.strip_suffix('.')).unwrap_or(apex)
}

impl fmt::Debug for DnsProvider {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "DnsProvider({})", self.0.row.name)
    }
}

impl PartialEq for DnsProvider {
    fn eq(&self, other: &Self) -> bool {
        self.0.values == other.0.values
    }
}

impl Eq for DnsProvider {}
