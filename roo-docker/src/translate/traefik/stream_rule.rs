//! The rule of a TCP router, as far as Roo can express it: SNI names and one list of clients.

use serde_json::{Value, json};

use super::pattern;
use super::rule::{self, Rule};

/// The host of ``HostSNI(`*`)``.
pub(super) const ANY_HOST: &str = "*";

/// The connections that a rule takes.
#[derive(Debug)]
pub(super) struct Selection {
    /// Names and wildcards, or [`ANY_HOST`] alone.
    pub(super) hosts: Vec<String>,
    /// Empty for all clients.
    pub(super) clients: Vec<String>,
}

impl Selection {
    /// The error completes "the rule cannot be translated: …".
    pub(super) fn parse(text: &str) -> Result<Self, String> {
        let selection = Self::of(&rule::parse_with(text, matcher)?);
        let reason = "Roo takes a list of names, optionally joined by && to a list of ClientIP";
        let Self { mut hosts, clients } = selection.ok_or(reason)?;
        if hosts.is_empty() || hosts.iter().any(|host| host == ANY_HOST) {
            hosts = vec![ANY_HOST.to_owned()];
        }
        Ok(Self { hosts, clients })
    }

    fn of(rule: &Rule) -> Option<Self> {
        let rules = match rule {
            Rule::Host(host) => return Some(Self { hosts: vec![host.clone()], clients: Vec::new() }),
            Rule::Field("clients", Value::String(network)) => {
                return Some(Self { hosts: Vec::new(), clients: vec![network.clone()] });
            }
            Rule::All(rules) | Rule::Any(rules) => rules,
            _ => return None,
        };
        let mut parts = rules.iter().map(Self::of);
        let first = parts.next()??;
        parts.try_fold(first, |mut whole, part| {
            let part = part?;
            let without_hosts = [&whole, &part].map(|one| one.hosts.is_empty());
            let without_clients = [&whole, &part].map(|one| one.clients.is_empty());
            let is_exact = match rule {
                Rule::All(_) => without_hosts.contains(&true) && without_clients.contains(&true),
                _ => without_hosts == [true; 2] || without_clients == [true; 2],
            };
            whole.hosts.extend(part.hosts);
            whole.clients.extend(part.clients);
            is_exact.then_some(whole)
        })
    }
}

/// The names of a rule that takes no connections for other names, even if Roo cannot express it.
pub(super) fn names(text: &str) -> Vec<String> {
    let lenient: rule::Matcher = |name, arguments| match name.eq_ignore_ascii_case("alpn") {
        true => Ok(Rule::Unknown(name.to_owned())),
        false => matcher(name, arguments),
    };
    let rule = rule::parse_with(text, lenient).ok().filter(rule::is_bound_to_names);
    let names = rule.iter().flat_map(rule::hosts).filter(|host| !host.starts_with('*'));
    names.map(str::to_owned).collect()
}

/// As [`rule::depth_warning`], for `HostSNIRegexp`.
pub(super) fn depth_warning(text: &str) -> Option<String> {
    let patterns: rule::Matcher = |name, arguments| {
        let written = arguments.iter().filter(|_| name.eq_ignore_ascii_case("hostsniregexp"));
        written.map(|text| pattern::host(text).map(Rule::HostRegex)).collect::<Result<_, _>>().map(Rule::Any)
    };
    rule::depth_warning(&rule::parse_with(text, patterns).ok()?)
}

/// `ClientIP` becomes a field that holds one network as a string.
fn matcher(name: &str, arguments: &[String]) -> Result<Rule, String> {
    let one = |text: &String| match name.to_ascii_lowercase().as_str() {
        "hostsni" if text == ANY_HOST => Ok(Rule::Host(text.clone())),
        "hostsni" => rule::host(text),
        "hostsniregexp" => {
            let host = pattern::host(text)?.host;
            host.map(Rule::Host).ok_or_else(|| format!("'{text}' is neither a name nor a wildcard"))
        }
        "clientip" => Ok(Rule::Field("clients", json!(text))),
        _ => Err(format!("Roo has no TCP matcher {name}")),
    };
    arguments.iter().map(one).collect::<Result<_, _>>().map(Rule::Any)
}
