//! What named policies with `hosts` do to routes: which ones a write closes or opens.

use std::fmt;

use roo_kv::Key;
use roo_proxy::RouteTable;
use roo_route::policy::PolicyName;
use roo_route::{Route, RuleKey};

use super::protections::{Loss, weakened};
use super::{State, value};
use crate::store::keys;

/// The most effects that one response lists.
const EFFECTS_MAX: usize = 50;

/// What a write does to a route. As text, it continues a sentence that starts with the route.
#[derive(Debug, PartialEq)]
pub(crate) enum Effect {
    Closed(String),
    /// A closed route is served again, without a login or an allow list.
    Opened,
    Lost(Loss),
    /// Only for this path or network of an `except`.
    LostFor(Loss, String),
}

impl Effect {
    /// Describes the change for a write that has been applied.
    pub(crate) fn describe_applied(&self) -> String {
        match self {
            Self::Closed(reason) => format!("is closed and answers 503: {reason}"),
            Self::Opened => "is no longer closed, and is open to all".to_owned(),
            Self::Lost(loss) => loss.describe_applied(),
            Self::LostFor(loss, item) => format!("{} for {item}", loss.describe_applied()),
        }
    }
}

impl fmt::Display for Effect {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Closed(reason) => write!(f, "would be closed: {reason}"),
            Self::Opened => f.write_str("would no longer be closed, and would be open to all"),
            Self::Lost(loss) => loss.fmt(f),
            Self::LostFor(loss, item) => write!(f, "{loss} for {item}"),
        }
    }
}

/// Compares two tables, for those of `rules` that a policy with `hosts` covers in either, or that inherit a protection.
pub(crate) fn effects(
    before: &RouteTable,
    after: &RouteTable,
    rules: impl Iterator<Item = RuleKey>,
) -> Vec<(RuleKey, Effect)> {
    let has_policy = |table: &RouteTable, rule: &RuleKey| {
        !(table.host_policies(rule).is_empty() && table.exceptions(rule).is_empty())
            || !table.inheritance(rule).is_empty()
    };
    let covered = rules.filter(|rule| has_policy(before, rule) || has_policy(after, rule));
    let of_rule = |rule: RuleKey| {
        let mut effects = after.rule(&rule).map(|new| compare(before.rule(&rule), new)).unwrap_or_default();
        for item in after.exceptions(&rule) {
            let (Some(old), Some(new)) = (before.document_for(&rule, item), after.document_for(&rule, item)) else {
                continue;
            };
            let is_reported = |loss: &Loss| effects.iter().any(|it| matches!(it, Effect::Lost(known) if known == loss));
            let lost: Vec<_> = losses(old, new).into_iter().filter(|loss| !is_reported(loss)).collect();
            effects.extend(lost.into_iter().map(|loss| Effect::LostFor(loss, item.to_string())));
        }
        effects.into_iter().map(move |effect| (rule.clone(), effect))
    };
    covered.flat_map(of_rule).take(EFFECTS_MAX).collect()
}

fn compare(old: Option<&Route>, new: &Route) -> Vec<Effect> {
    let was_closed = old.is_some_and(|old| old.settings().closed.is_some());
    match (old, &new.settings().closed) {
        (_, Some(reason)) => Vec::from_iter((!was_closed).then(|| Effect::Closed(reason.to_string()))),
        _ if was_closed => Vec::from_iter((!new.refuses_strangers()).then_some(Effect::Opened)),
        (Some(old), None) => losses(old, new).into_iter().map(Effect::Lost).collect(),
        (None, None) => Vec::new(),
    }
}

fn losses(old: &Route, new: &Route) -> Vec<Loss> {
    if old == new || !admits_more(old, new) {
        return Vec::new();
    }
    weakened(&value::document(old), &value::document(new)).into_iter().filter(Loss::needs_consent).collect()
}

fn admits_more(old: &Route, new: &Route) -> bool {
    let (old, new) = (old.access(), new.access());
    !new.is_as_strict_as(&old) || !new.has_limits_of(&old)
}

impl State {
    pub(crate) fn has_hosts(&self, policy: &PolicyName) -> bool {
        self.table.policies_with_hosts().any(|name| name == policy)
    }

    /// The policies that a rule names, and then those that cover it.
    pub(crate) fn policies_of(&self, rule: &RuleKey) -> Vec<&PolicyName> {
        self.named_by(rule).iter().chain(self.table.host_policies(rule)).collect()
    }

    /// The policies that the stored rule names.
    pub(crate) fn named_by(&self, rule: &RuleKey) -> &[PolicyName] {
        let route = self.routes.get(&keys::rule(rule)).and_then(super::Stored::route);
        route.map_or(&[], |route| &route.settings().policies)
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
}
