//! A client for OVHcloud's zones.
//!
//! The provider in `dns-update` 0.6 is not used: it needs the right to GET, which keys made for lego lack, and it reports
//! every failure as a missing zone.

use std::collections::{BTreeSet, HashMap};

use aws_lc_rs::digest::{SHA1_FOR_LEGACY_USE_ONLY, digest};
use dns_update::http::{HttpClient, HttpClientBuilder};
use dns_update::{Error, Result};
use http::Method;
use jiff::Timestamp;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::json;
use tokio::sync::Mutex;

use super::{Change, relative_name};
use crate::dns::DnsRecord;
use crate::dns::addresses::Listing;

const ENDPOINTS: [(&str, &str); 7] = [
    ("ovh-eu", "https://eu.api.ovh.com/1.0"),
    ("ovh-ca", "https://ca.api.ovh.com/1.0"),
    ("ovh-us", "https://api.us.ovhcloud.com/1.0"),
    ("kimsufi-eu", "https://eu.api.kimsufi.com/1.0"),
    ("kimsufi-ca", "https://ca.api.kimsufi.com/1.0"),
    ("soyoustart-eu", "https://eu.api.soyoustart.com/1.0"),
    ("soyoustart-ca", "https://ca.api.soyoustart.com/1.0"),
];

pub(super) struct Ovh {
    client: HttpClient,
    endpoint: &'static str,
    application_secret: String,
    consumer_key: String,
    /// The IDs of the TXT records that this process has created, by their value.
    created: Mutex<HashMap<String, u64>>,
}

#[derive(Deserialize)]
struct Record {
    id: u64,
    #[serde(rename = "subDomain")]
    name: Option<String>,
    target: String,
}

impl Ovh {
    /// `endpoint` is a name or a URL.
    pub(super) fn new(
        application_key: String,
        application_secret: String,
        consumer_key: String,
        endpoint: &str,
    ) -> std::result::Result<Self, String> {
        let given = endpoint.trim_end_matches('/');
        let Some((_, endpoint)) =
            ENDPOINTS.into_iter().find(|(name, url)| given.eq_ignore_ascii_case(name) || given == *url)
        else {
            return Err(format!("invalid OVH_ENDPOINT: expected {}", ENDPOINTS.map(|(name, _)| name).join(", ")));
        };
        let client = HttpClientBuilder::new().set_header("x-ovh-application", application_key);
        let client = client.set_header("x-ovh-consumer", &consumer_key).build();
        Ok(Self { client, endpoint, application_secret, consumer_key, created: Mutex::default() })
    }

    pub(super) async fn apply(&self, zone: &str, record: &DnsRecord, ttl: u32, change: Change) -> Result<()> {
        let name = relative_name(&record.name, zone, "");
        let mut created = self.created.lock().await;
        let known = created.get(&record.value).copied();

        match change {
            Change::Add if known.is_some() => {}
            Change::Add => {
                let body = json!({ "fieldType": record.kind(), "subDomain": name, "target": record.value, "ttl": ttl });
                let new: Record = parse(&self.send(Method::POST, &format!("{zone}/record"), body.to_string()).await?)?;
                created.extend(record.address().is_none().then(|| (record.value.clone(), new.id)));
            }
            Change::Remove => {
                // Only a listing finds what another node has created, or this one before a restart.
                let listed = self.list(zone, name, record.kind()).await;
                let listed = if known.is_some() { listed.unwrap_or_default() } else { listed? };
                let mut ids: BTreeSet<u64> =
                    listed.iter().filter(|it| record.has_value(&it.target)).map(|it| it.id).collect();
                ids.extend(known);
                for id in ids {
                    match self.send(Method::DELETE, &format!("{zone}/record/{id}"), String::new()).await {
                        Ok(_) | Err(Error::NotFound) => {}
                        Err(error) => return Err(error),
                    }
                }
            }
        }

        self.refresh(zone).await?;
        if change == Change::Remove {
            created.remove(&record.value);
        }
        Ok(())
    }

    /// The other calls read and change a draft, which this one publishes.
    pub(super) async fn refresh(&self, zone: &str) -> Result<()> {
        self.send(Method::POST, &format!("{zone}/refresh"), String::new()).await.map(drop)
    }

    pub(super) async fn addresses(&self, zone: &str, name: &str, kind: &str) -> Result<Listing> {
        let records = self.list(zone, relative_name(name, zone, ""), kind).await?;
        Ok(records.iter().filter_map(|record| Some((record.target.parse().ok()?, None))).collect())
    }

    async fn list(&self, zone: &str, name: &str, kind: &str) -> Result<Vec<Record>> {
        let path = format!("{zone}/record?fieldType={kind}&subDomain={name}");
        let mut found = Vec::new();
        for id in parse::<Vec<u64>>(&self.send(Method::GET, &path, String::new()).await?)? {
            let record: Record = parse(&self.send(Method::GET, &format!("{zone}/record/{id}"), String::new()).await?)?;
            // The filter is a pattern, which may match other names.
            found.extend(record.name.as_deref().unwrap_or_default().eq_ignore_ascii_case(name).then_some(record));
        }
        Ok(found)
    }

    async fn send(&self, method: Method, path: &str, body: String) -> Result<String> {
        let (url, time) = (format!("{}/domain/zone/{path}", self.endpoint), Timestamp::now().as_second());
        let signed = format!("{}+{}+{method}+{url}+{body}+{time}", self.application_secret, self.consumer_key);
        let signature = hex::encode(digest(&SHA1_FOR_LEGACY_USE_ONLY, signed.as_bytes()));
        let request = self.client.request(method, url).set_header("x-ovh-timestamp", time.to_string());
        let request = request.set_header("x-ovh-signature", format!("$1${signature}"));
        let request = if body.is_empty() { request } else { request.with_raw_body(body) };
        request.send_raw().await
    }
}

fn parse<T: DeserializeOwned>(text: &str) -> Result<T> {
    serde_json::from_str(text).map_err(|error| Error::Response(format!("unexpected JSON: {error}")))
}
