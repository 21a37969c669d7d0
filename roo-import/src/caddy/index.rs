//! Finds a host's routes and lines without reading those of all other sites.

use std::collections::HashMap;

use serde_json::Value;

use super::WORD_ENDS;
use crate::{items, text};

/// The positions of a server's routes, by the hosts that they may match.
#[derive(Default)]
pub(super) struct RouteIndex {
    /// By a name or `*.name`, in lower case.
    by_host: HashMap<String, Vec<usize>>,
    /// Those that may match any host.
    others: Vec<usize>,
}

impl RouteIndex {
    pub(super) fn new(routes: &[Value]) -> Self {
        let mut index = Self::default();
        for (position, route) in routes.iter().enumerate() {
            let Some(hosts) = required_hosts(route) else {
                index.others.push(position);
                continue;
            };
            for host in hosts {
                index.by_host.entry(host.to_ascii_lowercase()).or_default().push(position);
            }
        }
        index
    }

    /// The position of the first route from `start` on that may match `host`.
    pub(super) fn next(&self, host: &str, start: usize) -> Option<usize> {
        let host = host.to_ascii_lowercase();
        let wildcard = format!("*.{}", host.split_once('.').unwrap_or_default().1);
        let lists = [self.by_host.get(&host), self.by_host.get(&wildcard), Some(&self.others)];
        lists.into_iter().flatten().filter_map(|list| list.get(list.partition_point(|own| *own < start))).min().copied()
    }
}

/// `None` unless each set of matchers has hosts, and each of those is a plain name or `*.name`.
fn required_hosts(route: &Value) -> Option<Vec<&str>> {
    let mut hosts = Vec::new();
    for set in items(&route["match"]) {
        hosts.extend(set["host"].as_array()?.iter().map(text));
    }

    let is_plain = |host: &&str| host.is_ascii() && !host.strip_prefix("*.").unwrap_or(host).contains(['*', '{']);
    (!hosts.is_empty() && hosts.iter().all(is_plain)).then_some(hosts)
}

/// The index of the first line with each word. A line that may be a site's address wins over any other.
pub(super) fn first_lines<'a>(lines: &[&'a str]) -> HashMap<&'a str, usize> {
    let numbered = || lines.iter().copied().enumerate().filter(|(_, line)| !line.starts_with('#'));
    let addresses = numbered().filter(|(_, line)| line.ends_with(['{', ',']));

    let mut first = HashMap::new();
    for (number, line) in addresses.chain(numbered()) {
        for ends in WORD_ENDS {
            for word in line.split(|c| ends.contains(c)) {
                first.entry(word).or_insert(number);
            }
        }
    }
    first
}
