//! Finds the zone at IPv64. It may be a user's own domain, or a name such as `home.ipv64.net`, which is no zone in the DNS.

use std::collections::BTreeMap;

use dns_update::http::HttpClientBuilder;
use dns_update::{Error, Result};
use serde::Deserialize;
use serde::de::IgnoredAny;

#[derive(Deserialize)]
struct Account {
    subdomains: BTreeMap<String, IgnoredAny>,
}

/// The account's longest domain that contains `name`.
pub(super) async fn zone_of(key: &str, name: &str) -> Result<String> {
    let client = HttpClientBuilder::new().set_header("authorization", format!("Bearer {key}")).build();
    let account: Account = client.get("https://ipv64.net/api?get_domains").send().await?;

    let contains_name = |domain: &String| name == domain || name.ends_with(&format!(".{domain}"));
    account.subdomains.into_keys().filter(contains_name).max_by_key(String::len).ok_or(Error::NotFound)
}
