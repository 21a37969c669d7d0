//! The paths and networks for which one rule does not have a policy.

use super::{Exception, NamedPolicy, PolicyName};
use crate::fastcgi::SCRIPT_SUFFIX;
use crate::host::HostPattern;
use crate::key::{PathPrefix, RuleKey};

/// The items of one policy's `except` that have some or all requests of one rule.
#[derive(PartialEq)]
pub struct Exceptions {
    /// The policy.
    pub policy: PolicyName,
    /// The items that are for the rule.
    pub items: Vec<Exception>,
    /// Whether the policy refuses any request. Otherwise it has nothing that an excepted path could expose.
    pub is_guard: bool,
    /// See [`NamedPolicy::refuses_strangers`].
    pub refuses_strangers: bool,
}

impl NamedPolicy {
    /// `None` if its `except` has no path or network for the rule.
    pub fn exceptions(&self, name: &PolicyName, rule: &RuleKey) -> Option<Exceptions> {
        let items = self.hosts().filter(|_| rule.transport.is_none())?.exceptions().iter();
        let items: Vec<_> = items.filter(|item| item.is_for(rule)).cloned().collect();
        (!items.is_empty()).then(|| Exceptions {
            policy: name.clone(),
            items,
            is_guard: self.is_guard(),
            refuses_strangers: self.refuses_strangers(),
        })
    }
}

impl Exceptions {
    /// Whether it has all requests of an item for the same rule.
    pub fn contains(&self, item: &Exception) -> bool {
        self.items.iter().any(|own| own.contains(item))
    }

    /// `path` is canonical.
    pub fn has_path(&self, path: &str) -> bool {
        self.matching(path).next().is_some()
    }

    /// Whether an item has the path and names exactly one host. With `in_script`, the item must name a page of a script.
    pub fn names(&self, path: &str, in_script: bool) -> bool {
        self.matching(path).any(|(host, own)| {
            let has_script = || own.without_final_slash().contains(&format!("{SCRIPT_SUFFIX}/"));
            matches!(host, HostPattern::Exact(_)) && !host.is_any() && (!in_script || has_script())
        })
    }

    /// The items that have this canonical path.
    pub fn matching(&self, path: &str) -> impl Iterator<Item = (&HostPattern, &PathPrefix)> {
        self.items.iter().filter_map(move |item| {
            let Exception::Requests(host, own) = item else { return None };
            (path.starts_with(own.as_str()) || path == own.without_final_slash()).then_some((host, own))
        })
    }
}
