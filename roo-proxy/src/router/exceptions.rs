//! The rules that are derived from a rule for the paths and networks in the `except` of its policies.
//!
//! A derived rule is the same rule with another set of policies. Routing chooses among the rules as they were written. Then
//! the request gets the version that lacks the most policies, among those that [`guard`](super::guard) allows.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::sync::Arc;

use super::RouteTable;
use super::policies::NamedPolicies;
use crate::route::RouteDocument;
use crate::route::key::RuleKey;
use crate::route::policy::{Exception, Exceptions, PolicyName};

/// The policies that a version of a rule lacks, each with its exceptions for that rule.
pub(crate) type Lifted = Vec<Arc<Exceptions>>;

/// The other versions of a rule. Those that lack the most policies come first.
pub(super) type Derived = Vec<(Lifted, RouteDocument)>;

impl NamedPolicies {
    /// The policies that except all requests of a rule, and then each other set that can except a request together. `named`
    /// are the policies that the rules of its prefix name, since those that share requests need the same versions.
    pub(super) fn lifted(&self, key: &RuleKey, named: &[PolicyName]) -> (Lifted, Vec<Lifted>) {
        let policies = self.with_hosts.iter().filter(|own| self.selects(own, key) || named.contains(&own.name));
        let all: Lifted = policies.filter_map(|own| own.policy.exceptions(&own.name, key).map(Arc::new)).collect();
        if all.is_empty() {
            return Default::default();
        }
        let excepting = |item: &Exception| BTreeSet::from_iter((0..all.len()).filter(|at| all[*at].contains(item)));
        let whole = excepting(&Exception::Requests(key.origin.host.clone(), key.path.clone()));
        let sets_of = |is_network: bool| {
            let items = all.iter().flat_map(|own| &own.items).filter(|item| item.network().is_some() == is_network);
            items.map(excepting).chain([BTreeSet::new()]).collect::<BTreeSet<_>>()
        };
        let (by_path, by_network) = (sets_of(false), sets_of(true));
        let sets = by_path.iter().chain([&whole]).flat_map(|path| by_network.iter().map(move |network| path | network));
        let mut sets = Vec::from_iter(sets.filter(|set| *set != whole).collect::<BTreeSet<_>>());
        sets.sort_by_key(|set| Reverse(set.len()));
        let lifted = |set: BTreeSet<usize>| set.into_iter().map(|at| all[at].clone()).collect();
        (lifted(whole), sets.into_iter().map(lifted).collect())
    }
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

    /// As [`RouteTable::document`], for the requests of one of the [exceptions](RouteTable::exceptions) of this or another
    /// table.
    pub fn document_for(&self, key: &RuleKey, item: &Exception) -> Option<&RouteDocument> {
        let entry = self.entry(key)?;
        let is_lifted = |own: &Arc<Exceptions>| own.contains(item) || entry.lifted.contains(own);
        let mut weaker = entry.derived.iter().filter(|derived| derived.lifted.len() > entry.lifted.len());
        Some(&weaker.find(|derived| derived.lifted.iter().all(is_lifted)).unwrap_or(entry).route)
    }
}
