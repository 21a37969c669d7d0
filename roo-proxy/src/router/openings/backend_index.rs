//! The open and the protected rules of a table, by the application that they lead to.

use std::hash::Hash;

use roo_route::{Backend, BackendId, Destination, PathPrefix, RuleKey, RuleName, Scheme};
use rpds::RedBlackTreeSetSync;

use super::open_class::{Counterparts, OpenClass};
use crate::map::{Shared, shared};
use crate::router::conditions::client_lists;
use crate::router::rules::{Rule, Rules};
use crate::router::warnings::forwards;

type Keys = RedBlackTreeSetSync<RuleKey>;

/// Rules by their backends, and then by their classes.
type ByBackend<C> = Shared<BackendId, Shared<C, Keys>>;

#[derive(Clone)]
pub(in crate::router) struct BackendIndex {
    open: ByBackend<OpenClass>,
    protected: ByBackend<Class>,
}

/// Equal for protected rules that differ only in their hosts.
#[derive(Clone, PartialEq, Eq, Hash)]
struct Class {
    upstreams: Vec<Destination>,
    scheme: Scheme,
    port: Option<u16>,
    path: PathPrefix,
    name: Option<RuleName>,
}

impl BackendIndex {
    pub(in crate::router) fn new() -> BackendIndex {
        BackendIndex { open: shared(), protected: shared() }
    }

    /// Call it for each change of an origin.
    pub(in crate::router) fn replace(&mut self, before: Option<&Rules>, after: Option<&Rules>) {
        protected_only_in(before, after).for_each(|rule| self.set_protected(rule, false));
        protected_only_in(after, before).for_each(|rule| self.set_protected(rule, true));

        // A new counterpart changes the class of each open rule of its origin.
        let old = counterparts_of_open_rules(before);
        let new = counterparts_of_open_rules(after);
        if let Some(counterparts) = old {
            only_in(before, after.filter(|_| old == new)).for_each(|rule| self.set_open(rule, counterparts, false));
        }
        if let Some(counterparts) = new {
            only_in(after, before.filter(|_| old == new)).for_each(|rule| self.set_open(rule, counterparts, true));
        }
    }

    pub(super) fn set_protected(&mut self, rule: &Rule, is_present: bool) {
        set_rule(&mut self.protected, &Class::of(rule), rule, is_present);
    }

    fn set_open(&mut self, rule: &Rule, counterparts: Counterparts, is_present: bool) {
        if is_open(rule) {
            set_rule(&mut self.open, &OpenClass::of(rule, counterparts), rule, is_present);
        }
    }

    /// The classes of open rules, for each backend that `other` has a protected rule for.
    pub(super) fn open_beside<'a>(
        &'a self,
        other: &'a BackendIndex,
    ) -> impl Iterator<Item = (&'a BackendId, impl Iterator<Item = &'a Keys>)> {
        other.protected.keys().filter_map(|backend| Some((backend, self.open.get(backend)?.values())))
    }

    #[cfg(test)]
    pub(in crate::router) fn shares_protected_with(&self, other: &BackendIndex) -> bool {
        self.protected.ptr_eq(&other.protected)
    }

    /// Sorted, so that a finding always names the same rule.
    ///
    /// Thousands of hosts may protect the same `/admin` of one application. Two of them stand for all, since one may be the open
    /// rule's own host.
    pub(super) fn protected(&self, backend: Backend<'_>) -> Vec<&RuleKey> {
        let classes = self.protected.get(&backend.id()).into_iter().flat_map(|classes| classes.values());
        let mut keys: Vec<&RuleKey> = classes.flat_map(|keys| keys.iter().take(2)).collect();
        keys.sort();
        keys
    }
}

impl Class {
    fn of(rule: &Rule) -> Class {
        let key = rule.key();
        Class {
            upstreams: rule.entry.route.upstreams().cloned().collect(),
            scheme: key.origin.scheme,
            port: key.origin.port,
            path: key.path.clone(),
            name: key.name.clone(),
        }
    }
}

/// A FastCGI rule with a directory is found by that directory, since one PHP-FPM may run thousands of sites.
pub(super) fn backends(rule: &Rule) -> impl Iterator<Item = Backend<'_>> {
    let route = &rule.entry.route;
    let has_scripts = route.is_fastcgi() && route.file_source().is_some();
    route.upstreams().skip(if has_scripts { route.destinations().count() } else { 0 }).map(Destination::backend)
}

/// The rules that `other` lacks, or has in another version.
pub(in crate::router) fn only_in<'a>(
    rules: Option<&'a Rules>,
    other: Option<&'a Rules>,
) -> impl Iterator<Item = &'a Rule> {
    rules.into_iter().flat_map(|rules| rules.iter()).filter(move |rule| {
        other.and_then(|other| other.get(rule.key())).is_none_or(|same| same.entry.id != rule.entry.id)
    })
}

/// The private rules that `other` lacks, or has in another place of the index.
fn protected_only_in<'a>(rules: Option<&'a Rules>, other: Option<&'a Rules>) -> impl Iterator<Item = &'a Rule> {
    let is_in_same_place = |own: &Rule, theirs: &Rule| {
        theirs.entry.route.is_private()
            && own.entry.route.upstreams().eq(theirs.entry.route.upstreams())
            && backends(own).eq(backends(theirs))
    };
    let private = only_in(rules, other).filter(|rule| rule.entry.route.is_private());
    private.filter(move |own| {
        other.and_then(|other| other.get(own.key())).is_none_or(|theirs| !is_in_same_place(own, theirs))
    })
}

/// `None` if the origin has no open rule.
fn counterparts_of_open_rules(rules: Option<&Rules>) -> Option<Counterparts> {
    rules.filter(|rules| rules.iter().any(is_open)).map(Counterparts::of)
}

fn set_rule<C: Clone + Eq + Hash>(index: &mut ByBackend<C>, class: &C, rule: &Rule, is_present: bool) {
    for backend in backends(rule).map(Backend::id) {
        let mut classes = index.get(&backend).cloned().unwrap_or_else(shared);
        set_key(&mut classes, class.clone(), rule.key(), is_present);
        if classes.is_empty() {
            index.remove_mut(&backend);
        } else {
            index.insert_mut(backend, classes);
        }
    }
}

fn set_key<K: Eq + Hash>(sets: &mut Shared<K, Keys>, name: K, key: &RuleKey, is_present: bool) {
    let mut keys = sets.get(&name).cloned().unwrap_or_default();
    if is_present {
        keys.insert_mut(key.clone());
    } else {
        keys.remove_mut(key);
    }

    if keys.is_empty() {
        sets.remove_mut(&name);
    } else {
        sets.insert_mut(name, keys);
    }
}

pub(super) fn forwards_openly(rule: &Rule) -> bool {
    forwards(rule) && rule.settings().closed.is_none() && !rule.entry.route.is_private()
}

/// Whether the rule serves strangers without saying so, by `"auth": "none"` or by an exception for its path.
pub(super) fn is_open(rule: &Rule) -> bool {
    let settings = rule.settings();
    let selects_clients = settings.matching.iter().any(|conditions| !client_lists(conditions, false).is_empty());
    let is_excepted = rule.entry.lifted.iter().any(|exceptions| exceptions.is_guard);
    settings.auth.is_none() && !selects_clients && !is_excepted && forwards_openly(rule)
}
