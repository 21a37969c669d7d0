//! The rules that are derived from a rule for the paths and networks in the `except` of its policies.
//!
//! A derived rule is the same rule with another set of policies. Routing chooses among the rules as they were written. Then
//! the request gets the version that lacks the most policies, among those that [`guard`](super::guard) allows.
//!
//! The examples are from `tests/behaviour/exceptions.rs`. A *refused* request gets a policy's 401 or 403.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::sync::Arc;

use roo_route::policy::{Exception, Exceptions, PolicyName};
use roo_route::{Route, RuleKey};

use super::RouteTable;
use super::policies::NamedPolicies;

/// The policies that a version of a rule lacks, each with its exceptions for that rule.
pub(crate) type Lifted = Vec<Arc<Exceptions>>;

/// The other versions of a rule. Those that lack the most policies come first.
pub(super) type Derived = Vec<(Lifted, Route)>;

/// Some of a rule's policies, by their places in the list of its exceptions.
type PolicySet = BTreeSet<usize>;

impl NamedPolicies {
    /// The policies that except all requests of a rule, and then each other set that can except a request together. `named`
    /// are the policies that the rules of its prefix name, since those that share requests need the same versions.
    pub(super) fn lifted(&self, key: &RuleKey, named: &[PolicyName]) -> (Lifted, Vec<Lifted>) {
        let all = self.exceptions_for(key, named);
        if all.is_empty() {
            return Default::default();
        }

        let whole = excepting_whole_rule(&all, key);
        let others = largest_first(excepting_together(&all, &whole));

        let lifted = |set: PolicySet| set.into_iter().map(|at| all[at].clone()).collect();
        (lifted(whole), others.into_iter().map(lifted).collect())
    }

    /// A policy's exceptions hold for the rules that its `hosts` select, and for those that name it.
    ///
    /// A rule of `a.test` names a login whose `hosts` are `other.test`, and which excepts `*/hook`:
    /// - Refused: `a.test/`.
    /// - Admitted: `a.test/hook`.
    pub(super) fn exceptions_for(&self, key: &RuleKey, named: &[PolicyName]) -> Lifted {
        let policies = self.with_hosts.iter().filter(|own| self.selects(own, key) || named.contains(&own.name));
        policies.filter_map(|own| own.policy.exceptions(&own.name, key).map(Arc::new)).collect()
    }
}

/// The policies that except all requests of `item`. Each policy is lifted only by its own exceptions.
///
/// A login excepts `a.test/api`, and an empty client list excepts `*/api/status`:
/// - Refused: `a.test/api`, by the client list.
/// - Admitted: `a.test/api/status`.
fn excepting(all: &[Arc<Exceptions>], item: &Exception) -> PolicySet {
    (0..all.len()).filter(|at| all[*at].contains(item)).collect()
}

/// The policies with an excepted path that covers the rule's prefix. The rule itself lacks them.
///
/// The rule `a.test/admin` names a login:
/// - Refused: `a.test/admin`, if the login excepts `a.test`, which is no path.
/// - Admitted: `a.test/admin`, if the login excepts `a.test/admin`.
fn excepting_whole_rule(all: &[Arc<Exceptions>], key: &RuleKey) -> PolicySet {
    excepting(all, &Exception::Requests(key.origin.host.clone(), key.path.clone()))
}

/// A request's path may lift some policies, and its client others. These are all such sets but `whole`.
///
/// A login excepts `a.test/api`, and an empty client list excepts `192.168.1.0/24`:
/// - Refused: `a.test/` from 192.168.1.7, by the login.
/// - Admitted: `a.test/api` from 192.168.1.7.
fn excepting_together(all: &[Arc<Exceptions>], whole: &PolicySet) -> BTreeSet<PolicySet> {
    let by_path = sets_of_items(all, |item| item.network().is_none());
    let by_network = sets_of_items(all, |item| item.network().is_some());

    let sets = by_path.iter().chain([whole]).flat_map(|path| by_network.iter().map(move |network| path | network));
    sets.filter(|set| set != whole).collect()
}

/// The set of each selected item, and the empty set for a request that matches no item.
fn sets_of_items(all: &[Arc<Exceptions>], is_selected: impl Fn(&Exception) -> bool) -> BTreeSet<PolicySet> {
    let items = all.iter().flat_map(|own| &own.items).filter(|item| is_selected(item));
    items.map(|item| excepting(all, item)).chain([PolicySet::new()]).collect()
}

/// A request tries the version that lacks the most policies first, and then the stricter ones.
///
/// A login excepts `a.test/api`, and an empty client list excepts `*/api/status`:
/// - Refused: `a.test/api/status/../x`, which gets a version with the client list.
/// - Admitted: `a.test/api/status`, which gets the version without both policies.
fn largest_first(sets: BTreeSet<PolicySet>) -> Vec<PolicySet> {
    let mut sets = Vec::from_iter(sets);
    sets.sort_by_key(|set| Reverse(set.len()));
    sets
}

impl RouteTable {
    /// How many rules the exceptions of the table's policies derive from a rule that names the policies `named`.
    pub fn derived_rules(&self, key: &RuleKey, named: &[PolicyName]) -> usize {
        self.policies.lifted(key, named).1.len()
    }

    /// The paths and networks for which a rule lacks one of its policies.
    pub fn exceptions(&self, key: &RuleKey) -> Vec<&Exception> {
        let all = self.entry(key).into_iter().flat_map(|entry| entry.exceptions());
        all.flat_map(|own| &own.items).collect()
    }
}
