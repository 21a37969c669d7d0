//! The rules that are derived from a rule for the paths and networks in the `except` of its policies.
//!
//! A derived rule is the same rule without some policies, and with a further condition. It is tried just before that rule,
//! so [`guard`](super::guard) keeps its requests from the other paths, as it does between any two rules.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use ipnet::IpNet;

use super::RouteTable;
use super::policies::{Covering, NamedPolicies};
use crate::route::RouteDocument;
use crate::route::key::RuleKey;
use crate::route::policy::{Exception, Match, PolicyName};

/// What sets a derived rule apart.
#[derive(Clone, PartialEq)]
pub(super) struct Excepted {
    /// The policies that it lacks.
    pub(super) policies: Vec<PolicyName>,
    /// Holds if each of them excepts the request.
    pub(super) condition: Match,
    /// The clients that at least one of them excepts.
    pub(super) networks: Vec<IpNet>,
}

pub(super) type Derived = Vec<(Excepted, RouteDocument)>;

impl NamedPolicies {
    /// One rule for each set of policies that can except a request together. The largest set comes first, so the first
    /// match lacks exactly the policies that except the request.
    pub(super) fn derived(&self, key: &RuleKey, route: &RouteDocument) -> Derived {
        let covering = self.covering(key);
        let items = splitting(&covering, key);
        if items.iter().all(Vec::is_empty) {
            return Vec::new();
        }
        let sets_of = |is_network: bool| {
            let all = items.iter().flatten().filter(|item| item.network().is_some() == is_network);
            all.map(|item| excepting(&items, item)).chain([BTreeSet::new()]).collect::<BTreeSet<_>>()
        };
        let (by_path, by_network) = (sets_of(false), sets_of(true));
        let sets = by_path.iter().flat_map(|path| by_network.iter().map(move |network| path | network));
        let mut sets = Vec::from_iter(sets.filter(|set| !set.is_empty()).collect::<BTreeSet<_>>());
        sets.sort_by_key(|set| Reverse(set.len()));
        let derive = |set: BTreeSet<usize>| {
            let any_item =
                |at: &usize| Match { any: items[*at].iter().map(|it| it.condition()).collect(), ..Match::default() };
            let excepted = Excepted {
                policies: set.iter().map(|at| covering[*at].0.clone()).collect(),
                condition: Match { all: set.iter().map(any_item).collect(), ..Match::default() },
                networks: set.iter().flat_map(|at| &items[*at]).filter_map(|item| item.network()).collect(),
            };
            let rest: Vec<_> = covering.iter().copied().filter(|(name, _)| !excepted.policies.contains(name)).collect();
            (excepted, self.merged_or_closed(route, &rest))
        };
        sets.into_iter().map(derive).collect()
    }
}

/// For each policy, the items of its `except` that have some requests of the rule.
fn splitting<'a>(covering: &[Covering<'a>], key: &RuleKey) -> Vec<Vec<&'a Exception>> {
    let items = |&(_, policy): &Covering<'a>| -> Vec<&'a Exception> {
        policy.hosts().into_iter().flat_map(|hosts| hosts.exceptions()).filter(|item| item.splits(key)).collect()
    };
    covering.iter().map(items).collect()
}

/// The places of the policies that except all requests of `item`.
fn excepting(items: &[Vec<&Exception>], item: &Exception) -> BTreeSet<usize> {
    (0..items.len()).filter(|at| items[*at].iter().any(|own| own.contains(item))).collect()
}

impl RouteTable {
    /// The paths and networks for which a rule lacks one of its [host policies](RouteTable::host_policies).
    pub fn exceptions(&self, key: &RuleKey) -> Vec<&Exception> {
        splitting(&self.policies.covering(key), key).concat()
    }

    /// As [`RouteTable::document`], for the requests of one of the [exceptions](RouteTable::exceptions) of this or another
    /// table.
    pub fn document_for(&self, key: &RuleKey, item: &Exception) -> Option<&RouteDocument> {
        let (entry, covering) = (self.entry(key)?, self.policies.covering(key));
        let names = excepting(&splitting(&covering, key), item).into_iter().map(|at| covering[at].0.clone());
        let names: Vec<_> = names.collect();
        Some(&entry.derived.iter().find(|derived| derived.excepted_policies() == names).unwrap_or(entry).route)
    }
}
