//! Removes a record at Bunny by its ID. The provider in `dns-update` 0.6 also compares fields that Bunny fills in itself,
//! such as the tag, so it finds no record.

use dns_update::http::HttpClientBuilder;
use dns_update::{Error, Result};
use serde::Deserialize;

use crate::dns::DnsRecord;

const ZONES_URL: &str = "https://api.bunny.net/dnszone";

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Zones {
    items: Vec<Zone>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Zone {
    id: u64,
    domain: String,
    records: Vec<Record>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Record {
    id: u64,
    #[serde(rename = "Type")]
    kind: u8,
    name: Option<String>,
    value: Option<String>,
}

pub(super) async fn remove(key: &str, domain: &str, record: &DnsRecord) -> Result<()> {
    let client = HttpClientBuilder::new().set_header("accesskey", key).build();
    let zones: Zones = client.get(format!("{ZONES_URL}?search={domain}")).send_with_retry(3).await?;
    let zone = zones.items.iter().find(|zone| zone.domain == domain).ok_or(Error::NotFound)?;

    let name = record.name.strip_suffix(domain).unwrap_or(&record.name).trim_end_matches('.');
    let kind = match record.kind() {
        "A" => 0,
        "AAAA" => 1,
        _ => 3,
    };
    let is_own = |listed: &&Record| {
        listed.kind == kind
            && listed.name.as_deref().unwrap_or_default() == name
            && listed.value.as_deref().is_some_and(|value| record.has_value(value))
    };

    for own in zone.records.iter().filter(is_own) {
        client.delete(format!("{ZONES_URL}/{}/records/{}", zone.id, own.id)).send_raw().await?;
    }
    Ok(())
}
