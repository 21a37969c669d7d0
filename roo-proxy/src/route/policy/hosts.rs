//! `hosts` and `except`: the routes that a named policy applies to by itself.

use serde_json::Value;

use crate::fields;
use crate::route::host::{HostName, HostPattern, WildcardDepth};
use crate::route::input::{Input, Result};
use crate::route::key::{PathPrefix, RuleKey};
use crate::route::parsed::Parsed;
use crate::route::parser;

/// The hosts of a named policy. Unlike in a route, `*.example` stands for names at any depth.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PolicyHosts {
    hosts: Vec<HostPattern>,
    except: Vec<Exception>,
}

/// An item of `except`.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Exception {
    host: HostPattern,
    path: PathPrefix,
}

impl PolicyHosts {
    /// Whether the policy applies to this rule. It never applies to TCP or UDP.
    pub fn covers(&self, rule: &RuleKey) -> bool {
        self.rank(rule).is_some()
    }

    /// A JSON object with only `hosts` and `except`.
    pub fn to_json(&self) -> String {
        let mut document = Parsed::object([]);
        self.write(&mut document);
        document.to_json(fields::root())
    }

    /// How specific the item of `hosts` is that covers the rule. The higher rank wins where policies differ.
    pub(crate) fn rank(&self, rule: &RuleKey) -> Option<usize> {
        let host = &rule.origin.host;
        if rule.transport.is_some() || self.except.iter().any(|except| except.includes(host, &rule.path)) {
            return None;
        }
        let rank = |own: &HostPattern| match own {
            _ if own.is_any() => 0,
            HostPattern::Wildcard(suffix) => suffix.as_str().len(),
            HostPattern::Exact(_) => usize::MAX,
        };
        self.hosts.iter().filter(|own| own.contains(host, WildcardDepth::Any)).map(rank).max()
    }

    /// Whether `hosts` has `name`, but not the host of the wider route that would serve it.
    pub(crate) fn is_bypassed(&self, name: &HostName, route: &HostPattern) -> bool {
        let name = HostPattern::Exact(name.clone());
        let has = |host| self.hosts.iter().any(|own| own.contains(host, WildcardDepth::Any));
        has(&name) && !has(route) && !self.except.iter().any(|except| except.includes(&name, &PathPrefix::root()))
    }

    /// The items of `hosts` that are single names.
    pub(crate) fn names(&self) -> impl Iterator<Item = &HostName> {
        self.hosts.iter().filter_map(|host| match host {
            HostPattern::Exact(name) if !host.is_any() => Some(name),
            _ => None,
        })
    }

    pub(super) fn all() -> PolicyHosts {
        PolicyHosts { hosts: vec![HostPattern::any()], except: Vec::new() }
    }

    /// Reads both fields of a policy's document.
    pub(super) fn read(root: &Input<'_>) -> Result<Option<PolicyHosts>> {
        let [hosts, except] =
            fields::policy_hosts().each_ref().map(|field| root.get(field.name()).map(|input| Input { field, ..input }));
        let Some(hosts) = hosts else {
            return except.map_or(Ok(None), |except| Err(except.fault(r#"is set without hosts: add "hosts": ["*"]"#)));
        };
        let listed = parser::read(&hosts)?;
        if listed.items().is_empty() {
            return Err(hosts.fault("is empty: list at least one host, or remove it"));
        }
        let except = except.as_ref().map(parser::read).transpose()?.unwrap_or_default();
        Ok(Some(PolicyHosts {
            hosts: listed.items().iter().filter_map(|item| HostPattern::parse_or_any(item.as_str()?).ok()).collect(),
            except: except.items().iter().filter_map(|item| Exception::parse(item.as_str()?)).collect(),
        }))
    }

    pub(super) fn write(&self, document: &mut Parsed) {
        let lists: [Vec<Parsed>; 2] = [
            self.hosts.iter().map(|host| host.to_string().into()).collect(),
            self.except.iter().map(|except| except.text().into()).collect(),
        ];
        for (field, items) in fields::policy_hosts().iter().zip(lists).filter(|(_, items)| !items.is_empty()) {
            document.set(field.name(), Parsed::List(items));
        }
    }

    /// A copy of a policy's document without both fields.
    pub(super) fn removed_from(document: &Value) -> Value {
        let mut rest = document.clone();
        if let Some(members) = rest.as_object_mut() {
            members.retain(|name, _| fields::policy_hosts().iter().all(|field| field.name() != name));
        }
        rest
    }
}

impl Exception {
    fn parse(text: &str) -> Option<Exception> {
        let (host, path) = text.split_at(text.find('/').unwrap_or(text.len()));
        Some(Exception { host: HostPattern::parse_or_any(host).ok()?, path: path.parse().ok()? })
    }

    fn text(&self) -> String {
        format!("{}{}", self.host, self.path.without_final_slash())
    }

    fn includes(&self, host: &HostPattern, path: &PathPrefix) -> bool {
        // Without a path, `*` is the route for unknown hosts. Leaving out all hosts would leave none.
        if self.host.is_any() && self.path.is_root() {
            return host.is_any();
        }
        self.host.contains(host, WildcardDepth::Any) && path.as_str().starts_with(self.path.as_str())
    }
}

pub(in crate::route) fn host(input: &Input<'_>) -> Result<Parsed> {
    let host = HostPattern::parse_or_any(input.text()?).map(|host| host.to_string().into());
    host.map_err(|_| {
        input.error("write a host without scheme, port or path, such as shop.example, *.home.example or *")
    })
}

pub(in crate::route) fn exception(input: &Input<'_>) -> Result<Parsed> {
    let exception = Exception::parse(input.text()?).map(|exception| exception.text().into());
    exception.ok_or_else(|| input.error("write a host without scheme or port, such as auth.example or */oauth2"))
}
