//! Address records at Cloudflare. The provider in `dns-update` 0.6 creates each record with Cloudflare's proxy off.

use std::net::IpAddr;

use dns_update::http::{HttpClient, HttpClientBuilder, HttpRequest};
use dns_update::{Error, Result};
use serde::Deserialize;
use serde_json::{Value, json};

use super::Change;
use crate::dns::DnsRecord;
use crate::dns::addresses::Listing;

const ZONES: &str = "https://api.cloudflare.com/client/v4/zones";

pub(super) struct Cloudflare(HttpClient);

#[derive(Deserialize)]
struct Record {
    id: String,
    content: IpAddr,
    ttl: u32,
    proxied: bool,
}

impl Cloudflare {
    pub(super) fn new(token: &str) -> Self {
        Self(HttpClientBuilder::new().set_header("authorization", format!("Bearer {token}")).build())
    }

    pub(super) async fn addresses(&self, zone: &str, name: &str, kind: &str) -> Result<Listing> {
        let records = self.list(&self.records_url(zone).await?, name, kind).await?;
        // 1 means automatic, which is 300 s. A proxied record can have no other TTL.
        let ttl = |record: &Record| (!record.proxied).then_some(if record.ttl == 1 { 300 } else { record.ttl });
        Ok(records.iter().map(|record| (record.content, ttl(record))).collect())
    }

    /// A new record is proxied if another address of its name is.
    pub(super) async fn apply(&self, zone: &str, record: &DnsRecord, ttl: u32, change: Change) -> Result<()> {
        let url = self.records_url(zone).await?;
        let mut all = self.list(&url, &record.name, "A").await?;
        all.extend(self.list(&url, &record.name, "AAAA").await?);
        let request = match (change, all.iter().find(|listed| Some(listed.content) == record.address())) {
            (Change::Remove, None) => return Ok(()),
            (Change::Remove, Some(own)) => self.0.delete(format!("{url}/{}", own.id)),
            (Change::Add, Some(own)) => self.0.patch(format!("{url}/{}", own.id)).with_body(json!({ "ttl": ttl }))?,
            (Change::Add, None) => {
                let proxied = all.iter().any(|listed| listed.proxied);
                let (DnsRecord { name, value }, ttl) = (record, if proxied { 1 } else { ttl });
                let body =
                    json!({ "type": record.kind(), "name": name, "content": value, "ttl": ttl, "proxied": proxied });
                self.0.post(url).with_body(body)?
            }
        };
        send(request).await.map(drop)
    }

    async fn records_url(&self, zone: &str) -> Result<String> {
        let zones = send(self.0.get(format!("{ZONES}?name={zone}"))).await?;
        Ok(format!("{ZONES}/{}/dns_records", zones[0]["id"].as_str().ok_or(Error::NotFound)?))
    }

    async fn list(&self, url: &str, name: &str, kind: &str) -> Result<Vec<Record>> {
        let listed = send(self.0.get(format!("{url}?name={name}&type={kind}&per_page=100"))).await?;
        serde_json::from_value(listed).map_err(|error| Error::Response(format!("unexpected JSON: {error}")))
    }
}

async fn send(request: HttpRequest) -> Result<Value> {
    let response: Value = request.send().await?;
    if response["success"] == false {
        Err(Error::Api(response["errors"].to_string()))
    } else {
        Ok(response["result"].clone())
    }
}
