//! Prometheus targets from the `prometheus:GROUP[:NAME:VALUE]` labels of a host.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv6Addr;

use crate::HostRecord;

const PREFIX: &str = "prometheus:";
/// As a port: the targets have none.
const NO_PORT: &str = "-";

/// An element of a Prometheus HTTP SD response.
#[derive(Default, serde::Serialize, schemars::JsonSchema)]
pub struct TargetGroup {
    /// The addresses to scrape.
    pub targets: Vec<String>,
    /// The labels of all of them.
    pub labels: BTreeMap<String, String>,
}

/// The groups that the labels of `host` name.
pub fn groups(host: &HostRecord) -> BTreeSet<&str> {
    host.labels.iter().filter_map(|label| label.as_str().strip_prefix(PREFIX)?.split(':').next()).collect()
}

/// The targets of `host` in `group`, if it has any. The defaults apply where no label names a host or a port.
pub fn of(host: &HostRecord, group: &str, default_host: &str, default_port: u16) -> Option<TargetGroup> {
    let default_port = default_port.to_string();
    let (mut hosts, mut port, mut labels, mut is_member) = (Vec::new(), default_port.as_str(), BTreeMap::new(), false);
    for rest in host.labels.iter().filter_map(|label| label.as_str().strip_prefix(PREFIX)?.strip_prefix(group)) {
        match rest.strip_prefix(':').and_then(|pair| pair.split_once(':')) {
            Some(("host", value)) => hosts.push(value),
            Some(("port", value)) => port = value,
            Some((name, value)) => drop(labels.insert(label_name(name), value.to_owned())),
            None if rest.is_empty() => {}
            None => continue,
        }
        is_member = true;
    }
    if hosts.is_empty() {
        hosts.push(default_host);
    }
    is_member.then(|| TargetGroup { targets: hosts.into_iter().map(|host| target(host, port)).collect(), labels })
}

/// `name` as a valid Prometheus label name. Prometheus discards a whole response that has an invalid one.
pub fn label_name(name: &str) -> String {
    let valid: String = name.chars().map(|c| if c.is_ascii_alphanumeric() { c } else { '_' }).collect();
    if valid.starts_with(|c: char| !c.is_ascii_digit()) { valid } else { format!("_{valid}") }
}

fn target(host: &str, port: &str) -> String {
    let host = if host.parse::<Ipv6Addr>().is_ok() { format!("[{host}]") } else { host.to_owned() };
    let has_port = host.contains(':') && !host.ends_with(']');
    if has_port || port == NO_PORT { host } else { format!("{host}:{port}") }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use crate::{Labels, Source};

    /// The group `node` of a host with these labels, each after `prometheus:`.
    fn group(labels: &str) -> Option<TargetGroup> {
        let labels = Labels::try_new(labels.split(' ').map(|label| format!("{PREFIX}{label}").parse().unwrap()));
        let name = "web".parse().unwrap();
        of(&HostRecord { name, labels: labels.unwrap(), address: None, source: Source::lobby() }, "node", "web", 9100)
    }

    #[test]
    fn hosts_and_ports_combine_into_targets() {
        for (labels, targets) in [
            ("node", "web:9100"),
            ("node:port:1", "web:1"),
            ("node:zone:a", "web:9100"),
            ("node:host:a node:host:b:2 node:port:1", "a:1 b:2"),
            ("node:host:a node:port:-", "a"),
            ("node:host:2001:db8::1", "[2001:db8::1]:9100"),
            ("node:host:[::1] node:host:[::2]:2", "[::1]:9100 [::2]:2"),
        ] {
            assert_eq!(group(labels).unwrap().targets.join(" "), targets, "{labels}");
        }
        assert!(group("nodes nodes:port:1 node:port other").is_none());
    }

    #[test]
    fn label_names_are_made_valid_and_values_are_kept() {
        let labels = group("node:data-center:a:b node:1st:\"x\" node::y").unwrap().labels;
        assert_eq!(serde_json::json!(labels), serde_json::json!({"data_center": "a:b", "_1st": "\"x\"", "_": "y"}));
    }
}
