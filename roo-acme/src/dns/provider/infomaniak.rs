//! The address records of a zone's apex at Infomaniak. The API lists the apex as `.`, and the client in `dns-update` 0.6.1
//! looks for an empty name, so it finds no record to read or to remove.

use std::net::IpAddr;

use dns_update::http::{HttpClient, HttpClientBuilder};
use dns_update::{DnsUpdater, Result};
use serde::Deserialize;

use super::{Change, library};
use crate::dns::DnsRecord;
use crate::dns::addresses::Listing;

#[derive(Deserialize)]
struct Response {
    data: Vec<Record>,
}

#[derive(Deserialize)]
struct Record {
    id: u64,
    #[serde(default)]
    source: String,
    #[serde(rename = "type")]
    kind: String,
    target: String,
}

pub(super) struct Apex {
    client: HttpClient,
    records_url: String,
}

impl Apex {
    pub(super) fn new(token: &str, zone: &str) -> Self {
        Self {
            client: HttpClientBuilder::new().set_header("authorization", format!("Bearer {token}")).build(),
            records_url: format!("https://api.infomaniak.com/2/zones/{zone}/records"),
        }
    }

    pub(super) async fn addresses(&self, kind: &str) -> Result<Listing> {
        Ok(self.records(kind).await?.into_iter().map(|(_, address)| (address, None)).collect())
    }

    /// `record` has an address, and the zone's name.
    pub(super) async fn apply(&self, updater: &DnsUpdater, record: &DnsRecord, ttl: u32, change: Change) -> Result<()> {
        let mut own = self.records(record.kind()).await?;
        own.retain(|(_, address)| Some(*address) == record.address());

        match change {
            Change::Add if own.is_empty() => library::apply(updater, &record.name, record, ttl, change).await?,
            // The API refuses a record that exists.
            Change::Add => {}
            Change::Remove => {
                for (id, _) in own {
                    self.client.delete(format!("{}/{id}", self.records_url)).send_raw().await?;
                }
            }
        }
        Ok(())
    }

    /// The IDs and addresses of the apex's records of one type.
    async fn records(&self, kind: &str) -> Result<Vec<(u64, IpAddr)>> {
        let response: Response = self.client.get(&self.records_url).send_with_retry(3).await?;
        let at_apex =
            response.data.into_iter().filter(|record| matches!(&*record.source, "." | "") && record.kind == kind);
        Ok(at_apex.filter_map(|record| Some((record.id, record.target.parse().ok()?))).collect())
    }
}
