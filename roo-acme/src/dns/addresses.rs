//! Reads and changes the A and AAAA records of a name, with the writer that dns-01 uses.

use std::net::IpAddr;

use futures_util::future::BoxFuture;

use super::{DnsConfig, DnsError, DnsProvider, DnsRecord, DnsUpdate, DnsWriter};

/// In seconds, where the provider allows it.
pub(super) const TTL: u32 = 30;

/// Address records, each with its TTL if the provider reports it and Roo can change it.
pub(super) type Listing = Vec<(IpAddr, Option<u32>)>;

/// A writer of A and AAAA records.
#[derive(Debug, Clone)]
pub struct AddressRecords {
    config: DnsConfig,
    writer: Writer,
}

#[derive(Debug, Clone)]
enum Writer {
    Update(DnsUpdate),
    Provider(DnsProvider),
}

/// The address records that a name had when it was read.
#[derive(Debug)]
pub struct PublishedAddresses {
    listing: Listing,
    ttl: u32,
}

impl PublishedAddresses {
    /// Of both families.
    pub fn addresses(&self) -> Vec<IpAddr> {
        self.listing.iter().map(|(address, _)| *address).collect()
    }

    /// Whether the address has a record that needs no change.
    pub fn is_current(&self, address: IpAddr) -> bool {
        self.listing.iter().any(|(listed, ttl)| *listed == address && ttl.is_none_or(|ttl| ttl <= self.ttl))
    }
}

impl AddressRecords {
    /// `None` if the writer can set only TXT records.
    pub fn new(config: DnsConfig) -> Option<Self> {
        let writer = match &config.writer {
            DnsWriter::Update(update) => Writer::Update(update.clone()),
            DnsWriter::Provider(provider) if provider.hosts_zones() => Writer::Provider(provider.clone()),
            _ => return None,
        };
        Some(Self { config, writer })
    }

    /// Reads the records from the provider, not from a cache. An error contains no credential.
    pub fn read<'a>(&'a self, name: &'a str) -> BoxFuture<'a, Result<PublishedAddresses, String>> {
        Box::pin(async move {
            let (listing, ttl) = match &self.writer {
                Writer::Update(update) => (update.addresses(&self.config, name).await, TTL),
                Writer::Provider(provider) => (provider.addresses(&self.config, name).await, provider.address_ttl()),
            };
            Ok(PublishedAddresses { listing: listing.map_err(|error| error.to_string())?, ttl })
        })
    }

    /// Publishes `wanted`, and only then removes `unwanted`. Other records stay as they are.
    pub fn change<'a>(
        &'a self,
        name: &'a str,
        published: &'a PublishedAddresses,
        wanted: &'a [IpAddr],
        unwanted: &'a [IpAddr],
    ) -> BoxFuture<'a, Result<(), String>> {
        let record = move |address: IpAddr| DnsRecord { name: name.to_owned(), value: address.to_string() };
        let changing = async move {
            for &address in wanted {
                // A name server's answer may come from a wildcard, which the name's first own record would hide.
                if !published.is_current(address) || matches!(self.writer, Writer::Update(_)) {
                    self.config.present(name, &record(address), None).await?;
                }
            }
            for &address in unwanted {
                self.config.clean_up(name, &record(address)).await?;
            }
            Ok(())
        };
        Box::pin(async move { changing.await.map_err(|error: DnsError| error.to_string()) })
    }
}
