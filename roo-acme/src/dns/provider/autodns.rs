//! Removes a TXT record at AutoDNS. The provider in `dns-update` 0.6 first searches for the record, and reports success
//! if that search fails. The API needs no search.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use dns_update::http::{HttpClient, HttpClientBuilder};
use dns_update::{DnsUpdater, Result};
use serde_json::json;

use crate::dns::DnsRecord;

/// The live system.
const DEFAULT_CONTEXT: u32 = 4;

pub(super) struct AutoDns {
    /// For all other calls.
    pub(super) updater: DnsUpdater,
    client: HttpClient,
}

impl AutoDns {
    pub(super) fn new(user: &str, password: &str, context: Option<u32>) -> std::result::Result<Self, String> {
        let updater = DnsUpdater::new_autodns(user, password, context, None).map_err(|error| error.to_string())?;
        let client = HttpClientBuilder::new()
            .set_header("authorization", format!("Basic {}", STANDARD.encode(format!("{user}:{password}"))))
            .set_header("x-domainrobot-context", context.unwrap_or(DEFAULT_CONTEXT).to_string())
            .build();
        Ok(Self { updater, client })
    }

    pub(super) async fn remove(&self, zone: &str, record: &DnsRecord, ttl: u32) -> Result<()> {
        let removed =
            json!({ "name": format!("{}.", record.name), "ttl": ttl, "type": record.kind(), "value": record.value });
        let request = self.client.post(format!("https://api.autodns.com/v1/zone/{zone}/_stream"));
        request.with_body(json!({ "adds": [], "rems": [removed] }))?.send_raw().await.map(drop)
    }
}
