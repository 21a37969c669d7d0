//! The address records of a zone's apex at Scaleway. The API has the empty name for the apex, and the client in `dns-update`
//! 0.6.1 sends `@`.

use dns_update::Result;
use dns_update::http::{HttpClient, HttpClientBuilder};
use serde::Deserialize;
use serde_json::json;

use super::Change;
use crate::dns::DnsRecord;
use crate::dns::addresses::Listing;

const PAGE_SIZE: usize = 100;
/// Ends the listing even if the API never sends a last page.
const PAGES_MAX: usize = 100;

#[derive(Deserialize)]
struct Page {
    records: Vec<Record>,
}

#[derive(Deserialize)]
struct Record {
    name: String,
    data: String,
}

pub(super) struct Apex {
    client: HttpClient,
    records_url: String,
}

impl Apex {
    pub(super) fn new(token: &str, zone: &str) -> Self {
        Self {
            client: HttpClientBuilder::new().set_header("x-auth-token", token).build(),
            records_url: format!("https://api.scaleway.com/domain/v2beta1/dns-zones/{zone}/records"),
        }
    }

    /// An empty name is no filter for the API, so this reads the records of all names.
    pub(super) async fn addresses(&self, kind: &str) -> Result<Listing> {
        let mut listing = Listing::new();
        for number in 1..=PAGES_MAX {
            let url = format!("{}?type={kind}&page_size={PAGE_SIZE}&page={number}", self.records_url);
            let page: Page = self.client.get(url).send_with_retry(3).await?;

            let at_apex = page.records.iter().filter(|record| record.name.is_empty());
            listing.extend(at_apex.filter_map(|record| Some((record.data.parse().ok()?, None))));
            if page.records.len() < PAGE_SIZE {
                break;
            }
        }
        Ok(listing)
    }

    pub(super) async fn apply(&self, record: &DnsRecord, ttl: u32, change: Change) -> Result<()> {
        let kind = record.kind();
        let change = match change {
            Change::Add => {
                json!({ "add": { "records": [{ "name": "", "type": kind, "data": record.value, "ttl": ttl }] } })
            }
            Change::Remove => json!({ "delete": { "id_fields": { "name": "", "type": kind, "data": record.value } } }),
        };
        let body = json!({ "changes": [change], "return_all_records": false, "disallow_new_zone_creation": true });
        self.client.patch(&self.records_url).with_body(body)?.send_raw().await.map(drop)
    }
}
