//! Which requests a caller wants and may see.

use std::net::IpAddr;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use roo_proxy::{IpNet, RequestFilter};
use serde::{Deserialize, Serialize};

use crate::features::monitor::Selection;
use crate::input::{address, quote};

/// An empty list selects everything.
#[derive(Debug, Clone, Hash, Serialize, Deserialize)]
pub(crate) struct Filter {
    /// What the caller may read. Only [`Selection::All`] includes requests without a route.
    pub(crate) scope: Selection,
    /// A [`Target::prefix`](crate::features::routes::pause::Target::prefix).
    pub(crate) target: Option<String>,
    pub(crate) statuses: Vec<RangeInclusive<u16>>,
    /// Addresses with their prefix lengths.
    pub(crate) clients: Vec<(IpAddr, u8)>,
    /// The released messages lack it, so a call for live requests carries it separately.
    #[serde(skip)]
    pub(crate) slower_than: Duration,
}

impl Filter {
    /// `hidden` is a rule that is selected only by name.
    pub(super) fn matcher(&self, hidden: Option<String>) -> Matcher {
        let clients = self.clients.iter().filter_map(|(ip, length)| IpNet::new(*ip, *length).ok()).collect();
        Matcher { filter: self.clone(), clients, hidden }
    }
}

/// A [`Filter`] that is ready to test requests.
pub(crate) struct Matcher {
    filter: Filter,
    clients: Vec<IpNet>,
    hidden: Option<String>,
}

impl Matcher {
    pub(super) fn has_rule_and_status(&self, rule: Option<&str>, status: u16) -> bool {
        let Filter { scope, target, statuses, .. } = &self.filter;
        let has_rule = match (rule, target) {
            (Some(rule), Some(target)) => covers(target, rule) && scope.includes(rule),
            (Some(rule), None) => self.hidden.as_deref() != Some(rule) && scope.includes(rule),
            (None, target) => target.is_none() && *scope == Selection::All,
        };
        has_rule && (statuses.is_empty() || statuses.iter().any(|range| range.contains(&status)))
    }

    /// The record has only a client's network, so `--client 192.0.2.7` finds the requests of `192.0.2.0/24`.
    pub(super) fn has_client_and_duration(&self, client: IpNet, duration: Duration) -> bool {
        let overlaps = |wanted: &IpNet| wanted.contains(&client) || client.contains(wanted);
        duration >= self.filter.slower_than && (self.clients.is_empty() || self.clients.iter().any(overlaps))
    }

    pub(super) fn into_request_filter(self) -> RequestFilter {
        Arc::new(move |rule, client, status, duration| {
            self.has_rule_and_status(rule, status) && self.has_client_and_duration(client.into(), duration)
        })
    }
}

pub(crate) fn covers(target: &str, rule: &str) -> bool {
    rule.strip_prefix(target)
        .is_some_and(|rest| rest.is_empty() || target.ends_with([':', '/']) || rest.starts_with(['/', ';']))
}

/// Parses a list such as `404,5xx,400-403`.
pub(crate) fn statuses(text: &str) -> Result<Vec<RangeInclusive<u16>>, String> {
    let range = |item: &str| {
        let item = item.to_ascii_lowercase();
        let (first, last) = match item.strip_suffix("xx") {
            Some(class) => (format!("{class}00"), format!("{class}99")),
            None => item.split_once('-').map_or((item.clone(), item.clone()), |(a, b)| (a.into(), b.into())),
        };
        let (first, last) = (first.parse::<u16>().ok()?, last.parse::<u16>().ok()?);
        (100 <= first && first <= last && last <= 999).then_some(first..=last)
    };
    let invalid = |item| format!("invalid status {}: write for example 502, 5xx or 400-403", quote(item));
    items(text)?.into_iter().map(|item| range(item).ok_or_else(|| invalid(item))).collect()
}

/// Parses a list of addresses and networks.
pub(crate) fn clients(text: &str) -> Result<Vec<(IpAddr, u8)>, String> {
    let client = |item| {
        let network = address::network(item)?;
        Ok(match network.addr().to_canonical() {
            IpAddr::V4(ip) if network.addr().is_ipv6() => (ip.into(), network.prefix_len().saturating_sub(96)),
            ip => (ip, network.prefix_len()),
        })
    };
    items(text)?.into_iter().map(client).collect()
}

/// Every request is compared with every item.
const ITEMS_MAX: usize = 32;

fn items(text: &str) -> Result<Vec<&str>, String> {
    let items: Vec<&str> = text.split(',').map(str::trim).filter(|item| !item.is_empty()).collect();
    if items.len() > ITEMS_MAX {
        return Err(format!("{} has more than {ITEMS_MAX} items; use ranges or networks", quote(text)));
    }
    Ok(items)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn statuses_are_codes_classes_and_ranges() {
        assert_eq!(statuses("404, 5XX,400-403,"), Ok(vec![404..=404, 500..=599, 400..=403]));
        for text in ["xx", "50x", "99", "1000", "10xx", "503-500", "-", "error"] {
            assert!(statuses(text).is_err_and(|error| error.contains(text)), "{text}");
        }
        assert!(statuses(&"200,".repeat(33)).is_err());
    }

    #[test]
    fn a_target_covers_whole_segments() {
        for (target, rule, expected) in [
            ("a.test:", "a.test:8443:https/api/", true),
            ("a.test:http", "a.test:http/api/", true),
            ("a.test:http", "a.test:https", false),
            ("a.test:http/api/", "a.test:http/api/v1/", true),
            ("a.test:http/;beta", "a.test:http/;beta2", false),
        ] {
            assert_eq!(covers(target, rule), expected, "{target} {rule}");
        }
    }
}
