//! A client for the zones of Hetzner's Cloud API.
//!
//! A change starts an action that can still fail, and the provider in `dns-update` 0.6 does not wait for it.

use std::time::Duration;

use dns_update::http::{HttpClient, HttpClientBuilder};
use dns_update::{Error, Result};
use roo_util::Backoff;
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

use super::{Change, relative_name};
use crate::dns::DnsRecord;
use crate::dns::addresses::Listing;

const ENDPOINT: &str = "https://api.hetzner.cloud/v1";
/// After a 429 or 503.
const RETRIES: u32 = 3;
const ACTION_TIMEOUT: Duration = Duration::from_secs(60);
/// The pause between two polls doubles. A project may send 3,600 requests an hour.
const POLL: Backoff = Backoff { first: Duration::from_millis(250), factor: 2, longest: Duration::from_secs(4) };

pub(super) struct Hetzner {
    client: HttpClient,
}

#[derive(Deserialize)]
struct Response {
    action: Action,
}

#[derive(Deserialize)]
struct Action {
    id: u64,
    status: String,
    #[serde(default)]
    error: Value,
}

fn rrset_url(zone: &str, name: &str, kind: &str) -> String {
    format!("{ENDPOINT}/zones/{zone}/rrsets/{}/{kind}", relative_name(name, zone, "@"))
}

impl Hetzner {
    pub(super) fn new(token: &str) -> Self {
        Self { client: HttpClientBuilder::new().set_header("authorization", format!("Bearer {token}")).build() }
    }

    pub(super) async fn apply(&self, zone: &str, record: &DnsRecord, ttl: u32, change: Change) -> Result<()> {
        let actions = format!("{}/actions", rrset_url(zone, &record.name, record.kind()));
        let records = json!({ "records": [{ "value": record.data() }] });
        if change == Change::Remove {
            return match self.run(format!("{actions}/remove_records"), records).await {
                Err(Error::NotFound) => Ok(()),
                other => other,
            };
        }
        let exists = match record.address() {
            Some(address) => self.addresses(zone, &record.name, record.kind()).await?.iter().any(|it| it.0 == address),
            None => false,
        };
        // The TTL is set apart, because an existing set refuses records with another one.
        if !exists {
            self.run(format!("{actions}/add_records"), records).await?;
        }
        self.run(format!("{actions}/change_ttl"), json!({ "ttl": ttl })).await
    }

    pub(super) async fn addresses(&self, zone: &str, name: &str, kind: &str) -> Result<Listing> {
        let response: Value = match self.client.get(rrset_url(zone, name, kind)).send().await {
            Err(Error::NotFound) => return Ok(Listing::new()),
            other => other?,
        };
        // A set without a TTL has the zone's.
        let ttl = response["rrset"]["ttl"].as_u64().and_then(|ttl| ttl.try_into().ok()).unwrap_or(u32::MAX);
        let records = response["rrset"]["records"].as_array().into_iter().flatten();
        Ok(records.filter_map(|record| Some((record["value"].as_str()?.parse().ok()?, Some(ttl)))).collect())
    }

    /// Starts an action and waits for its end.
    async fn run(&self, url: String, body: Value) -> Result<()> {
        let Response { mut action } = self.client.post(url).with_body(body)?.send_with_retry(RETRIES).await?;
        let deadline = Instant::now() + ACTION_TIMEOUT;
        let mut polls = 0;
        while action.status == "running" && Instant::now() < deadline {
            polls += 1;
            sleep(POLL.delay(polls, 0.0)).await;
            let poll = self.client.get(format!("{ENDPOINT}/actions/{}", action.id));
            action = poll.send_with_retry::<Response>(RETRIES).await?.action;
        }
        let (id, seconds) = (action.id, ACTION_TIMEOUT.as_secs());
        match action.status.as_str() {
            "success" => Ok(()),
            "running" => Err(Error::Response(format!("action {id} is still running after {seconds} s"))),
            _ => Err(Error::Response(format!("action {id} failed: {}", action.error))),
        }
    }
}
