//! Which hosts and rules of two tables need to be asked about requests.

use std::collections::{BTreeMap, BTreeSet};

use roo_route::policy::Match;
use roo_route::{HostName, HostPattern, Route, RuleKey, TlsPolicy};

use super::Weakens;
use crate::router::admitted_by::AdmittedBy;
use crate::router::conditions::{client_lists, test_path};
use crate::router::inheritance::{Reach, TRAEFIK_FILE};
use crate::router::spelling::below;
use crate::router::{Entry, HostRoutes, RouteTable};

/// With more changed rules, finding the rules that overlap with them takes longer than asking about all.
const NARROWED_MAX: usize = 64;

/// The rules that may take part in the requests for one name, before and after a change.
pub(super) struct HostRules<'a> {
    pub(super) before: BTreeMap<&'a RuleKey, &'a Entry>,
    pub(super) after: BTreeMap<&'a RuleKey, &'a Entry>,
}

impl<'a> HostRules<'a> {
    /// `None` if the name has no guard in either table.
    pub(super) fn of(before: &'a RouteTable, after: &'a RouteTable, name: &HostName) -> Option<HostRules<'a>> {
        if !entries_for(before, name).chain(entries_for(after, name)).any(is_guard) {
            return None;
        }

        let by_key = |table: &'a RouteTable, name: &HostName| -> BTreeMap<_, _> {
            entries_for(table, name).filter_map(|entry| Some((entry.key.as_ref()?, entry))).collect()
        };
        let mut rules = HostRules { before: by_key(before, name), after: by_key(after, name) };
        if rules.after.is_empty() {
            rules.after = by_key(after, HostName::any());
        }
        Some(rules)
    }

    /// A rule that refuses some requests before the change.
    pub(super) fn former_guard(&self) -> Option<&'a RuleKey> {
        self.before.iter().find(|(_, entry)| is_guard(entry)).map(|(key, _)| *key)
    }

    pub(super) fn all(&self) -> impl Iterator<Item = &'a Entry> {
        self.before.values().chain(self.after.values()).copied()
    }

    /// The rules that are added, removed, placed differently or weakened. A rule with a new destination is not among them.
    pub(super) fn changed(&self, weakens: Weakens<'_>) -> Vec<&'a Entry> {
        let mut changed = Vec::new();
        for (key, old) in &self.before {
            match self.after.get(key) {
                Some(new) if is_as_strict(old, new, weakens) => {}
                new => changed.extend([*old].into_iter().chain(new.copied())),
            }
        }
        changed.extend(self.after.iter().filter(|(key, _)| !self.before.contains_key(*key)).map(|(_, new)| *new));
        changed
    }

    /// The rules that may match a path which one of `changed` matches.
    pub(super) fn overlapping(&self, changed: &[&Entry]) -> Vec<&'a Entry> {
        if changed.len() > NARROWED_MAX {
            return self.all().collect();
        }

        let starts: BTreeSet<String> = changed.iter().flat_map(|entry| path_starts(entry)).collect();
        let overlaps = |own: &String| starts.iter().any(|start| own.starts_with(start) || start.starts_with(own));
        self.all().filter(|entry| path_starts(entry).iter().any(overlaps)).collect()
    }
}

pub(super) fn entries_for<'a>(table: &'a RouteTable, name: &HostName) -> impl Iterator<Item = &'a Entry> {
    let origins = table.for_host(name).flat_map(HostRoutes::origins);
    origins.flat_map(|rules| rules.iter()).map(|rule| &*rule.entry)
}

/// Whether it has a login, a client list, an address condition or a TLS check, or is closed.
pub(super) fn is_guard(entry: &Entry) -> bool {
    entry.versions().any(|version| version.route.restricts_access())
        || entry.route.client_tls != TlsPolicy::default()
        || [false, true].into_iter().any(|is_negated| tests_clients(entry, is_negated))
}

/// Whether its conditions select clients by their addresses, or with `is_negated` leave them out.
pub(super) fn tests_clients(entry: &Entry, is_negated: bool) -> bool {
    entry.route.settings().matching.iter().any(|conditions| !client_lists(conditions, is_negated).is_empty())
}

/// Whether its prefix and the outermost of its conditions allow this path.
pub(super) fn may_match(entry: &Entry, path: &str) -> bool {
    below(path, entry.prefix().without_final_slash()).is_some()
        && entry.route.settings().matching.iter().all(|conditions| test_path(conditions, path, false, false).is_ok())
}

/// As [`Match::path_starts`], with the prefix.
fn path_starts(entry: &Entry) -> Vec<String> {
    let prefix = entry.prefix().as_str().to_ascii_lowercase();
    let starts = entry.route.settings().matching.as_ref().map_or_else(|| vec![String::new()], Match::path_starts);
    starts.into_iter().map(|start| if start.len() > prefix.len() { start } else { prefix.clone() }).collect()
}

/// Whether two versions of a rule take the same requests, inherit alike, and the new one is not weaker.
pub(super) fn is_as_strict(old: &Entry, new: &Entry, weakens: Weakens<'_>) -> bool {
    let is_kept = |(old, new): (&Entry, &Entry)| {
        old.lifted == new.lifted
            && (old.route == new.route || has_same_role(&old.route, &new.route) && !weakens(&old.route, &new.route))
    };
    if old.id == new.id {
        return true;
    }

    // With the same list from another source, a rule may inherit otherwise from the rules with conditions in between.
    let [own, theirs] = [old, new].map(|entry| entry.inherited().iter().map(|one| (&one.source.key, one.restrictions)));
    own.eq(theirs) && old.derived.len() == new.derived.len() && old.versions().zip(new.versions()).all(is_kept)
}

fn has_same_role(old: &Route, new: &Route) -> bool {
    let [own, theirs] = [old, new].map(Route::settings);
    let is_in_same_place = own.matching == theirs.matching && own.priority == theirs.priority;
    let has_same_share = own.weight.map(|weight| weight > 0) == theirs.weight.map(|weight| weight > 0);

    // A rule that gains a list no longer inherits that list, which may have been shorter.
    let inherits_alike = (old.settings == new.settings || restricts_by_same_fields(old, new))
        && *old.no_inherit == *new.no_inherit
        && source_keeps_inheritance(old, new)
        && old.upstreams().next().is_some() == new.upstreams().next().is_some();

    is_in_same_place && has_same_share && inherits_alike && super::serves(old) == super::serves(new)
}

fn restricts_by_same_fields(old: &Route, new: &Route) -> bool {
    let [own, theirs] = [old, new].map(Route::access);
    own.fields().eq(theirs.fields()) && own.is_public() == theirs.is_public()
}

/// A `PUT` drops a route's `source`, and an apply sets it. That loses no inherited protection, with two exceptions: a route
/// from labels or an import inherits less than others, and a router of Traefik's file passes its protection to other routes.
pub(super) fn source_keeps_inheritance(old: &Route, new: &Route) -> bool {
    let [before, after] = [old, new].map(Reach::of);
    let keeps_reach = after == before || after == Reach::All;
    keeps_reach && (old.source == new.source || old.source.as_deref() != Some(TRAEFIK_FILE))
}

impl RouteTable {
    /// Whether some requests of a rule need a login, a listed address or a client certificate, by itself or by inheritance.
    pub fn is_private(&self, key: &RuleKey) -> bool {
        let is_private = |key: &RuleKey| {
            self.entry(key).is_some_and(|entry| {
                entry.route.is_private()
                    || AdmittedBy::of(entry).is_some()
                    || entry.is_block() && tests_clients(entry, true)
            })
        };
        is_private(key) || self.inheritance(key).iter().any(|inheritance| is_private(&inheritance.from))
    }

    /// The hosts whose rules may differ in `after`, and those below such a wildcard.
    pub(super) fn hosts_to_compare(&self, after: &RouteTable) -> BTreeSet<HostPattern> {
        let Some(changed) = after.changed_hosts(self.version()) else {
            let keys = self.entries().chain(after.entries()).filter_map(|entry| entry.key.as_ref());
            return keys.map(|key| key.origin.host.clone()).collect();
        };
        let mut hosts: BTreeSet<HostPattern> = changed.into_iter().cloned().collect();

        let wildcards = hosts.iter().filter(|host| matches!(host, HostPattern::Wildcard(_)));
        let has_guard = |host: &&HostPattern| {
            self.origins_of(Some(host)).flat_map(|rules| rules.iter()).any(|rule| is_guard(&rule.entry))
        };
        let (guarded, open): (Vec<&HostPattern>, Vec<&HostPattern>) = wildcards.partition(has_guard);

        // An open wildcard passes nothing down, but it can take requests from a protected host that lacks its scheme.
        let as_host = |name: &HostName| HostPattern::Exact(name.clone());
        let below_guarded = guarded.iter().flat_map(|host| self.hosts_below(host)).map(|(name, _)| as_host(name));
        let below_open = open.iter().flat_map(|host| self.hosts_below(host)).map(|(name, _)| as_host(name));
        let below_open = below_open.filter(|host| self.protected_hosts.contains_key(host));
        let below: Vec<HostPattern> = below_guarded.chain(below_open).collect();
        hosts.extend(below);
        hosts
    }

    /// A name that the rules of `host` serve in both tables.
    pub(super) fn name_for(&self, after: &RouteTable, host: &HostPattern) -> Option<HostName> {
        let suffix = match host {
            HostPattern::Exact(name) => return Some(name.clone()),
            HostPattern::Wildcard(suffix) => suffix,
        };
        let mut names = (0_usize..).map_while(|number| HostName::parse(&format!("{number:x}.{suffix}")).ok());
        names.find(|name| !self.exact.contains_key(name) && !after.exact.contains_key(name))
    }
}
