//! Pauses: maintenance mode that is stored beside the routes, so that it outlasts whoever rewrites them.

use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;

use roo_proxy::IpNet;
use roo_route::policy::{Maintenance, NamedPolicy};
use roo_route::{HostPattern, RuleKey, RuleKeyError, Scheme};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::model;

/// The rules that a pause covers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Target {
    /// All rules of the host, on every port and scheme.
    Host(HostPattern),
    /// A named rule, or all rules of an origin at and below a path.
    Rule(RuleKey),
}

/// The stored value. New fields need a default.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Pause {
    pub(crate) by: String,
    pub(crate) since: String,
    /// As the field of a route document.
    pub(crate) maintenance: Value,
}

/// All pauses, by the text of their target.
#[derive(Debug, Clone, Default)]
pub(crate) struct Pauses(BTreeMap<String, (Target, Pause)>);

impl Target {
    pub(crate) fn host(&self) -> &HostPattern {
        match self {
            Self::Host(host) => host,
            Self::Rule(rule) => &rule.origin.host,
        }
    }

    pub(crate) fn covers(&self, rule: &RuleKey) -> bool {
        match self {
            // For TCP and UDP, `*` stands for the lack of a host.
            Self::Host(host) => *host == rule.origin.host && (rule.transport.is_none() || !host.is_any()),
            Self::Rule(own) if own.name.is_some() || own.transport.or(rule.transport).is_some() => own == rule,
            Self::Rule(own) => own.origin == rule.origin && rule.path.as_str().starts_with(own.path.as_str()),
        }
    }

    /// Whether it covers every rule that `other` covers.
    pub(crate) fn includes(&self, other: &Self) -> bool {
        match other {
            Self::Host(_) => self == other,
            Self::Rule(rule) => self.covers(rule),
        }
    }

    /// What the keys of the covered rules start with, after the prefix of all routes.
    pub(crate) fn prefix(&self) -> String {
        match self {
            Self::Host(host) => format!("{host}:"),
            Self::Rule(rule) => rule.to_string(),
        }
    }
}

impl FromStr for Target {
    type Err = RuleKeyError;

    fn from_str(text: &str) -> Result<Self, RuleKeyError> {
        let rule = RuleKey::parse_typed(text, Scheme::Https)?;
        Ok(if text.contains([':', '/', ';']) { Self::Rule(rule) } else { Self::Host(rule.origin.host) })
    }
}

impl fmt::Display for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Host(host) => host.fmt(f),
            Self::Rule(rule) => rule.fmt(f),
        }
    }
}

/// Parses the `maintenance` field of a route document.
pub(crate) fn maintenance(field: &Value) -> Result<Option<Maintenance>, String> {
    let policy = NamedPolicy::parse(json!({ "maintenance": field }).to_string().as_bytes());
    Ok(policy.map_err(|error| error.to_string())?.settings().maintenance.on().cloned())
}

impl Pause {
    /// A pause with settings that this node does not understand still pauses.
    fn settings(&self) -> Option<Maintenance> {
        maintenance(&self.maintenance).or_else(|_| maintenance(&json!(true))).ok().flatten()
    }

    /// For the API.
    pub(crate) fn describe(&self, target: &Target) -> crate::features::routes::model::Pause {
        let Self { by, since, maintenance } = self.clone();
        crate::features::routes::model::Pause { target: target.to_string(), by, since: model::Time(since), maintenance }
    }
}

impl Pauses {
    pub(super) fn set(&mut self, target: Target, pause: Option<Pause>) {
        match pause {
            Some(pause) => self.0.insert(target.to_string(), (target, pause)),
            None => self.0.remove(&target.to_string()),
        };
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &(Target, Pause)> {
        self.0.values()
    }

    /// The narrowest pause that covers `rule`.
    pub(crate) fn of(&self, rule: &RuleKey) -> Option<&(Target, Pause)> {
        self.covering(rule).last()
    }

    /// The maintenance mode of `rule`: that of its narrowest pause, for the clients that all of its pauses exempt. Otherwise
    /// a narrower pause could lift a wider one.
    pub(super) fn maintenance(&self, rule: &RuleKey) -> Option<Maintenance> {
        self.covering(rule).filter_map(|(_, pause)| pause.settings()).reduce(|wider, narrower| Maintenance {
            allow_clients: intersection(&wider.allow_clients, &narrower.allow_clients),
            ..narrower
        })
    }

    /// The widest first.
    fn covering(&self, rule: &RuleKey) -> impl Iterator<Item = &(Target, Pause)> {
        let host = rule.origin.host.to_string();
        let of_host = self.0.range(host.clone()..).take_while(move |(name, _)| name.starts_with(&host));
        of_host.map(|(_, pause)| pause).filter(move |(target, _)| target.covers(rule))
    }
}

/// Two networks overlap only if one contains the other. They are not aggregated, since a single address may name a relay.
fn intersection(a: &[IpNet], b: &[IpNet]) -> Vec<IpNet> {
    let within = |list: &[IpNet], outer: &[IpNet]| -> Vec<IpNet> {
        list.iter().filter(|network| outer.iter().any(|outer| outer.contains(*network))).copied().collect()
    };
    let mut both = [within(a, b), within(b, a)].concat();
    both.sort();
    both.dedup();
    both
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pause_covers_a_host_a_path_or_a_named_rule() {
        let rules =
            ["a.test:http", "a.test:https", "a.test:https/api/", "a.test:https/api/;beta", "a.test:https/apix/"];
        for (target, expected) in [
            ("A.test", [true, true, true, true, true]),
            ("a.test:http", [true, false, false, false, false]),
            ("https://a.test/", [false, true, true, true, true]),
            ("a.test/api", [false, false, true, true, false]),
            ("a.test/api;beta", [false, false, false, true, false]),
            ("a.test.example", [false; 5]),
        ] {
            let parsed: Target = target.parse().expect(target);
            assert_eq!(rules.map(|rule| parsed.covers(&rule.parse().expect(rule))), expected, "{target}");
            assert_eq!(parsed.to_string().parse::<Target>().ok(), Some(parsed));
        }
    }
}
