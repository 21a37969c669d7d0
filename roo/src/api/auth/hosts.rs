//! The hosts of `roo token add --host`.

use roo_route::HostPattern;
use serde::{Deserialize, Serialize};

use crate::input::quote;
use crate::store::keys;

/// Hosts whose routes a token may read and write, in their normal form. `*.example` has that wildcard's own routes, and those
/// of the names that it serves: `a.example`, but neither `a.b.example` nor `example`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(crate) struct Hosts(Vec<String>);

impl Hosts {
    /// # Errors
    /// Names the first text that is neither a name nor a wildcard, such as `*`.
    pub(crate) fn parse(texts: &[String]) -> Result<Self, String> {
        let mut hosts = Vec::new();
        for text in texts {
            let host = HostPattern::parse(text).map_err(|error| format!("invalid host {}: {error}", quote(text)))?;
            hosts.push(host.to_string());
        }
        Ok(Self(hosts))
    }

    pub(crate) fn as_slice(&self) -> &[String] {
        &self.0
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Whether `key` is a route of these hosts, or a prefix of only such routes.
    pub(crate) fn has_key(&self, key: &str) -> bool {
        key.strip_prefix(keys::ROUTE_PREFIX).is_some_and(|rule| self.has_rule(rule))
    }

    /// As [`has_key`](Self::has_key), for a rule in its canonical form.
    pub(crate) fn has_rule(&self, rule: &str) -> bool {
        // A prefix without the colon is also that of longer names.
        let Some((host, _)) = rule.split_once(':') else { return false };
        let parent = host.split_once('.').map(|(_, parent)| parent);
        self.0.iter().any(|own| own == host || own.strip_prefix("*.").is_some_and(|suffix| Some(suffix) == parent))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_host_has_all_its_ports_and_paths_and_a_wildcard_has_one_label() {
        let hosts = Hosts::parse(&["Shop.Example.", "*.preview.example"].map(str::to_owned)).expect("valid");
        for (rule, expected) in [
            ("shop.example:https", true),
            ("shop.example:8080:http/api/;beta", true),
            ("pr-1.preview.example:5432:tcp", true),
            ("pr-1.preview.example:", true),
            ("*.preview.example:https", true),
            ("shop.example", false),
            ("shop.example.org:https", false),
            ("www.shop.example:https", false),
            ("*.example:https", false),
            ("preview.example:https", false),
            ("a.pr-1.preview.example:https", false),
            ("bank.example:https/a.preview.example:", false),
            ("*:5432:tcp", false),
        ] {
            assert_eq!(hosts.has_key(&format!("{}{rule}", keys::ROUTE_PREFIX)), expected, "{rule}");
        }
        assert!(!hosts.has_key("shop.example:https"));
    }
}
