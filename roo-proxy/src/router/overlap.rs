//! Whether one rule takes requests that another rule would get without it.

use std::cmp::Reverse;

use roo_route::{Route, RuleKey, RuleName};

use super::order::shares_requests;
use super::rules::Rule;

/// The parts of a rule that give it its place among the rules of its origin.
#[derive(Clone, Copy)]
pub(super) struct Placed<'a> {
    pub(super) key: &'a RuleKey,
    pub(super) route: &'a Route,
}

impl<'a> From<&'a Rule> for Placed<'a> {
    fn from(rule: &'a Rule) -> Placed<'a> {
        Placed { key: rule.key(), route: &rule.entry.route }
    }
}

impl<'a> Placed<'a> {
    /// Among the rules of one prefix, the lowest is tried first.
    fn rank(self) -> impl Ord + use<'a> {
        let name: Option<&RuleName> = self.key.name.as_ref();
        (name.is_none(), Reverse(self.route.settings().priority), name)
    }
}

pub(super) fn is_within(inner: &RuleKey, outer: &RuleKey) -> bool {
    inner.path.as_str().starts_with(outer.path.as_str())
}

/// Whether `rule` is tried before `other`, for some path of `other`.
pub(super) fn precedes<'a>(rule: impl Into<Placed<'a>>, other: impl Into<Placed<'a>>) -> bool {
    let rule = rule.into();
    let other = other.into();
    let own = rule.route.settings();
    let theirs = other.route.settings();
    if theirs.weight == Some(0) && shares_requests((rule.key, rule.route), (other.key, other.route)) {
        return true;
    }

    if rule.key.path == other.key.path {
        let is_fallback = own.weight.is_some() && own.matching.is_none() && theirs.matching.is_some();
        return rule.rank() < other.rank() && !is_fallback;
    }

    let only_path = theirs.matching.as_ref().and_then(|conditions| conditions.exact.as_deref());
    is_within(rule.key, other.key)
        && only_path.is_none_or(|path| format!("{path}/").starts_with(rule.key.path.as_str()))
}

/// Whether the rule `http` serves paths of the rule `https`. With `has_counterpart`, its origin has a rule with the path and
/// the name of `https`.
pub(super) fn is_twin(http: &RuleKey, https: &RuleKey, has_counterpart: bool) -> bool {
    if is_within(http, https) {
        https.name.is_none() || !has_counterpart
    } else {
        is_within(https, http) && !has_counterpart
    }
}
