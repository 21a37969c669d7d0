//! Address lists from URLs. One node fetches each and stores it, so that it outlasts outages and restarts.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Duration;

use aws_lc_rs::digest::{SHA256, digest};
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use http::HeaderMap;
use roo_kv::{Op, ReadLevel, Store};
use roo_proxy::{Control, IpNet};
use serde_json::Value;
use url::Url;

use super::attempts::Attempts;
use super::fetch;
use crate::config::AdmissionConfig;
use crate::context::Context;
use crate::context::problems::Problems;
use crate::input::{address, json, text};
use crate::store::keys;
use crate::store::lock::{Lock, Locks};
use crate::store::mirror::Mirror;

/// So many IPv6 networks fit in one stored value.
const NETWORKS_MAX: usize = 50_000;
const RESPONSE_BYTES_MAX: usize = 16 << 20;
const RETRY_INTERVAL: Duration = Duration::from_secs(30);

/// The stored value, in postcard: addresses with their prefix lengths.
type Stored = Vec<(IpAddr, u8)>;

pub(super) fn start(context: &mut Context<'_>) {
    let config = context.config.admission.clone();
    let urls: BTreeSet<Url> = config.lists.values().flatten().chain(&config.proxy_lists).cloned().collect();
    if urls.is_empty() {
        return;
    }
    for url in urls {
        let (store, problems, interval) = (context.store.clone(), context.problems.clone(), config.list_interval);
        super::spawn_with_lock(context, format!("address-list:{}", id(&url)), move |locks, lock| {
            Fetcher { url: url.clone(), store: store.clone(), locks, lock }.run(problems.clone(), interval)
        });
    }
    let decode = |_: &str, _: &_, entry: roo_kv::Entry| {
        let stored: Stored = postcard::from_bytes(&entry.value).ok()?;
        stored.into_iter().map(|(address, prefix_len)| IpNet::new(address, prefix_len).ok()).collect::<Option<Vec<_>>>()
    };
    let control = context.control.clone();
    Mirror::tracked(&context.loading, "bans", keys::ADDRESS_LIST_PREFIX, decode).spawn(move |mirror| {
        publish(&control, &config, &mirror.iter().collect());
    });
}

/// Stands for a URL in keys, since the URL may hold a secret.
fn id(url: &Url) -> String {
    URL_SAFE_NO_PAD.encode(&digest(&SHA256, url.as_str().as_bytes()).as_ref()[..12])
}

fn publish(control: &Control, config: &AdmissionConfig, stored: &BTreeMap<&str, &Vec<IpNet>>) {
    let find = |url: &Url| stored.get(id(url).as_str()).map(|networks| networks.as_slice());
    control.set_listed_proxies(config.proxy_lists.iter().filter_map(find).flatten().copied());
    // A part of a deny list would admit too many.
    let whole = |urls: &[Url]| Some(urls.iter().map(find).collect::<Option<Vec<_>>>()?.concat());
    control.set_address_lists(config.lists.iter().filter_map(|(name, urls)| Some((name.clone(), whole(urls)?))));
}

struct Fetcher {
    url: Url,
    store: Store,
    locks: Locks,
    lock: Lock,
}

impl Fetcher {
    async fn run(self, problems: Problems, interval: Duration) {
        let subject = format!("the address list {}", fetch::shown(&self.url));
        let attempts = Attempts::new(problems, subject, "roo_address_list_fetches_total");
        loop {
            let is_fetched = attempts.note(self.update().await);
            tokio::time::sleep(if is_fetched { interval } else { interval.min(RETRY_INTERVAL) }).await;
        }
    }

    async fn update(&self) -> Result<(), String> {
        let networks = parse(&fetch::get(&self.url, HeaderMap::new(), RESPONSE_BYTES_MAX).await?)?;
        let stored: Stored = networks.iter().map(|network| (network.addr(), network.prefix_len())).collect();
        let (key, value) =
            (keys::address_list(&id(&self.url)), postcard::to_stdvec(&stored).map_err(|error| error.to_string())?);
        let former = self.store.get(&key, ReadLevel::Stale).await.map_err(|error| error.to_string())?;
        if former.is_none_or(|former| former.value != value) {
            let put = Op::Put { key, value: value.into(), lease: None };
            self.locks.write(&self.lock, [], vec![put]).await.map_err(|error| error.to_string())?;
        }
        Ok(())
    }
}

/// Reads networks that are separated by white space or commas, or all strings of a JSON document that are networks.
fn parse(body: &[u8]) -> Result<BTreeSet<IpNet>, String> {
    let text = text::decode(body).map_err(|error| error.to_string())?;
    let mut networks = BTreeSet::new();
    if text.trim_start().starts_with(['{', '[']) {
        collect(&json::parse(text.as_bytes()).map_err(|error| error.to_string())?, &mut networks);
    } else {
        for (line, number) in text.lines().zip(1..) {
            let words =
                line.split(['#', ';']).next().unwrap_or_default().split(|c: char| c == ',' || c.is_whitespace());
            for word in words.filter(|word| !word.is_empty()) {
                networks.insert(address::client_network(word).map_err(|error| format!("line {number}: {error}"))?);
            }
        }
    }
    match networks.len() {
        0 => Err("the response lists no network".to_owned()),
        1..=NETWORKS_MAX => Ok(networks),
        count => Err(format!("the response lists {count} networks, and a URL may have {NETWORKS_MAX}")),
    }
}

fn collect(value: &Value, networks: &mut BTreeSet<IpNet>) {
    match value {
        Value::String(text) => networks.extend(address::client_network(text).ok()),
        Value::Array(items) => items.iter().for_each(|item| collect(item, networks)),
        Value::Object(members) => members.values().for_each(|member| collect(member, networks)),
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_and_json_in_any_encoding_give_the_same_list() {
        let expected = ["192.0.2.0/24", "2001:db8::1/128"].map(|text| text.parse().expect("a network"));
        for list in [
            "# ranges\n192.0.2.0/24 ; SBL1\n\n2001:db8::1\n",
            "2001:db8::1, 192.0.2.9/24",
            r#"{"version": "7", "prefixes": [{"ip": "192.0.2.0/24"}], "ipv6": ["2001:db8::1"]}"#,
        ] {
            for (name, bytes) in text::variants(list) {
                assert_eq!(parse(&bytes), Ok(BTreeSet::from(expected)), "{name}: {list}");
            }
        }
    }

    #[test]
    fn an_error_page_and_an_empty_or_oversized_list_are_refused() {
        let long: String =
            (0..=NETWORKS_MAX as u32).map(|n| format!("{}\n", std::net::Ipv4Addr::from_bits(n))).collect();
        for (list, error) in [
            ("192.0.2.1\n<html>", "line 2: invalid network `<html>`"),
            ("# nothing\n", "no network"),
            (r#"{"error": "busy"}"#, "no network"),
            (long.as_str(), "50001 networks"),
        ] {
            assert!(parse(list.as_bytes()).is_err_and(|message| message.contains(error)), "{error}");
        }
    }
}
