//! What named policies with `hosts` do to routes: which ones a write closes or opens, and which ones lock out their login.

use std::fmt;

use roo_kv::Key;
use roo_proxy::policy::{NamedPolicy, PolicyName, ServiceUrl};
use roo_proxy::{RouteDocument, RouteTable, RuleKey};

use super::protections::{Loss, weakened};
use super::{State, bypass, value};
use crate::store::keys;

/// The most effects that one response lists.
const EFFECTS_MAX: usize = 50;

/// What a write does to a route. As text, it continues a sentence that starts with the route.
pub(crate) enum Effect {
    Closed(String),
    /// A closed route is served again, without any restriction.
    Opened,
    Lost(Loss),
}

/// How [`Effect::Closed`] starts as text.
pub(crate) const WOULD_BE_CLOSED: &str = "would be closed";

impl Effect {
    /// Describes the change for a write that has been applied.
    pub(crate) fn describe_applied(&self) -> String {
        match self {
            Self::Closed(reason) => format!("is closed and answers 503: {reason}"),
            Self::Opened => "is no longer closed, and is open to all".to_owned(),
            Self::Lost(loss) => loss.describe_applied(),
        }
    }
}

impl fmt::Display for Effect {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Closed(reason) => write!(f, "{WOULD_BE_CLOSED}: {reason}"),
            Self::Opened => f.write_str("would no longer be closed, and would be open to all"),
            Self::Lost(loss) => loss.fmt(f),
        }
    }
}

/// Compares two tables, for those of `rules` that a policy with `hosts` covers in either.
pub(crate) fn effects(
    before: &RouteTable,
    after: &RouteTable,
    rules: impl Iterator<Item = RuleKey>,
) -> Vec<(RuleKey, Effect)> {
    let covered = rules.filter(|rule| [before, after].iter().any(|table| !table.host_policies(rule).is_empty()));
    let of_rule = |rule: RuleKey| {
        let effects = after.document(&rule).map(|new| compare(before.document(&rule), new)).unwrap_or_default();
        effects.into_iter().map(move |effect| (rule.clone(), effect))
    };
    covered.flat_map(of_rule).take(EFFECTS_MAX).collect()
}

fn compare(old: Option<&RouteDocument>, new: &RouteDocument) -> Vec<Effect> {
    let was_closed = old.is_some_and(|old| old.settings().closed.is_some());
    match (old, &new.settings().closed) {
        (_, Some(reason)) => Vec::from_iter((!was_closed).then(|| Effect::Closed(reason.clone()))),
        _ if was_closed => Vec::from_iter((!new.is_protected()).then_some(Effect::Opened)),
        (Some(old), None) if old != new && admits_more(old, new) => {
            let lost = weakened(&value::document(old), &value::document(new));
            lost.into_iter().filter(Loss::needs_consent).map(Effect::Lost).collect()
        }
        _ => Vec::new(),
    }
}

fn admits_more(old: &RouteDocument, new: &RouteDocument) -> bool {
    let (old, new) = (old.access(), new.access());
    !new.is_as_strict_as(&old) || !new.has_limits_of(&old)
}

impl State {
    pub(crate) fn has_hosts(&self, policy: &PolicyName) -> bool {
        self.table.policies_with_hosts().any(|name| name == policy)
    }

    /// The policies that a rule names, and then those that cover it.
    pub(crate) fn policies_of(&self, rule: &RuleKey) -> Vec<&PolicyName> {
        let route = self.routes.get(&keys::rule(rule)).and_then(super::Stored::route);
        route.into_iter().flat_map(|route| &route.settings().policies).chain(self.table.host_policies(rule)).collect()
    }

    /// The stored rules.
    pub(crate) fn rules(&self) -> impl Iterator<Item = RuleKey> {
        self.routes.keys().filter_map(|key| keys::rule_of(key.as_str()))
    }

    /// The keys of the routes that a policy covers by its `hosts`.
    pub(crate) fn covered_by(&self, name: &PolicyName) -> Vec<&Key> {
        let covers = |rule: RuleKey| self.table.host_policies(&rule).contains(&name);
        let keys = self.has_hosts(name).then(|| self.routes.keys()).into_iter().flatten();
        keys.filter(|key| keys::rule_of(key.as_str()).is_some_and(covers)).collect()
    }

    /// A warning if a policy covers the route to its own login service, which no client could then reach.
    pub(crate) fn login_warning(&self, rule: &RuleKey) -> Option<String> {
        let route = self.table.document(rule)?;
        let serves_login = |name: &&PolicyName| {
            let policy = self.policies.get(*name).and_then(|stored| stored.parsed.as_ref().ok());
            policy.into_iter().flat_map(login_services).any(|service| {
                let has_backend = |to| bypass::backend(to) == bypass::backend(&service.destination);
                let is_own_host =
                    service.destination.host.to_string().parse().is_ok_and(|it| rule.origin.host.matches(&it));
                is_own_host || route.to.iter().any(|to| has_backend(&to.destination))
            })
        };
        let name = self.table.host_policies(rule).into_iter().find(serves_login)?;
        let item = format!("{}{}", rule.origin.host, rule.path.without_final_slash());
        Some(format!(
            "route {rule} serves the login service of the policy {name}, which also covers it: if users must reach it \
             to log in, add {item} to the policy's `except`"
        ))
    }
}

fn login_services(policy: &NamedPolicy) -> Vec<ServiceUrl> {
    let document = value::policy_document(policy);
    let urls = ["auth.forward.url", "auth.oidc.issuer"].map(|path| value::at(&document, path));
    urls.into_iter().filter_map(|url| url.as_str()?.parse().ok()).collect()
}
