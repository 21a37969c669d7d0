//! Keeps a rule out of the upstream paths of another rule, which restricts access, where either of them changes the path.
//!
//! If `/admin/` is protected and `/api/` strips its prefix for the same upstream, `/api/admin` must not pass. The same
//! holds for the path of a destination.

use std::sync::Arc;

use roo_route::Destination;

use super::Entry;
use super::choice::{Choice, Member};
use super::conditions::{MatchInput, PathComparison};
use super::rewrite::rewritten;
use super::spelling::{TargetScan, any_reading, below, canonical, folded};
use crate::map::Map;

/// One rule, and one area of its upstream that belongs to another rule.
#[derive(PartialEq)]
pub(super) struct UpstreamGuard {
    /// The place of the other rule's choice.
    pub(super) restricted: usize,
    /// Whether the own destination is a standby.
    pub(super) is_for_standby: bool,
    /// The other rule's prefix as its upstream sees it: folded, without a final slash.
    area: String,
    /// The path of the own destination.
    base: String,
    /// Where the own prefix leads.
    own_area: String,
    /// The query that it gets there.
    own_query: String,
    /// Whether a path that the own rule does not rewrite arrives as the other rule would send it.
    is_aligned: bool,
}

/// The guards of each rule that has any, by its key.
pub(super) fn guards(choices: &[Choice]) -> Map<Arc<str>, Vec<UpstreamGuard>> {
    let restricted: Vec<_> = choices.iter().enumerate().filter(|(_, choice)| choice.restricts_access).collect();
    // Without this, an origin with many protected rules would compare every pair.
    let mapping: Vec<_> = restricted.iter().copied().filter(|(_, choice)| members(choice).any(maps_paths)).collect();
    let of = |own: &Member| {
        let others = if maps_paths(own) { &restricted } else { &mapping };
        let mut guards = Vec::new();
        for (at, other) in others.iter().filter(|(_, other)| !other.has_rule(&own.entry)) {
            guards.extend(members(other).flat_map(|other| between(own, other, *at)));
        }
        (!guards.is_empty()).then(|| (own.entry.origin.clone(), guards))
    };
    // A rule and those that are derived from it have the same key.
    let mut all = Map::<Arc<str>, Vec<UpstreamGuard>>::default();
    for (key, guards) in choices.iter().flat_map(members).filter_map(of) {
        let known = all.entry(key).or_default();
        guards.into_iter().for_each(|guard| known.extend((!known.contains(&guard)).then_some(guard)));
    }
    all
}

fn members(choice: &Choice) -> impl Iterator<Item = &Member> {
    choice.versions().flat_map(|version| &version.members)
}

fn maps_paths(member: &Member) -> bool {
    let route = &member.entry.route;
    route.upstreams().any(|to| !to.path.is_empty()) || route.settings().changes_path()
}

fn between(own: &Member, other: &Member, restricted: usize) -> Vec<UpstreamGuard> {
    let mut guards: Vec<UpstreamGuard> = Vec::new();
    if !(maps_paths(own) || maps_paths(other)) || own.access.is_as_strict_as(&other.access) {
        return guards;
    }
    let (is_closed, own, other) = (other.access.is_closed(), &own.entry, &other.entry);
    for mine in own.route.upstreams() {
        let shared = other.route.upstreams().filter(|theirs| is_same_upstream(mine, theirs));
        // The destinations of a closed rule are not known.
        for destination in shared.chain(is_closed.then_some(mine)) {
            let area = area(other, destination);
            let is_aligned = area == joined(&mine.path, other.prefix().as_str());
            let is_needed = !is_aligned || own.route.settings().changes_path();
            let is_for_standby = own.route.is_standby(mine);
            let is_same = |guard: &UpstreamGuard| {
                guard.area == area && guard.base == mine.path && guard.is_for_standby == is_for_standby
            };
            if is_needed && !guards.iter().any(is_same) {
                let (base, own_area) = (mine.path.clone(), self::area(own, mine));
                let own_query = TargetScan::new(&rewritten_prefix(own)).query.to_owned();
                guards.push(UpstreamGuard { restricted, is_for_standby, area, base, own_area, own_query, is_aligned });
            }
        }
    }
    guards
}

pub(super) fn is_same_upstream(a: &Destination, b: &Destination) -> bool {
    a.host == b.host && a.port_or_default() == b.port_or_default()
}

/// Where the prefix of a rule leads at a destination.
fn area(entry: &Entry, destination: &Destination) -> String {
    joined(&destination.path, TargetScan::new(&rewritten_prefix(entry)).path)
}

pub(super) fn rewritten_prefix(entry: &Entry) -> String {
    let prefix = entry.prefix();
    let samples = [prefix.as_str(), prefix.without_final_slash()];
    let changed = samples.iter().find_map(|sample| rewritten(entry, sample).ok().flatten());
    changed.unwrap_or_else(|| prefix.as_str().to_owned())
}

fn joined(base: &str, path: &str) -> String {
    folded(&canonical(format!("{base}{path}").trim_end_matches('/').as_bytes()))
}

impl UpstreamGuard {
    /// Whether the request, as the own rule forwards it, is one that `restricted` would have matched.
    pub(super) fn is_entered(
        &self,
        restricted: &Choice,
        facts: &MatchInput<'_>,
        changed: Option<TargetScan<'_>>,
    ) -> bool {
        let matches = |path: &str, query: &str, compare| {
            let mut facts = *facts;
            facts.target.query = query;
            let Some(rest) = below(path, &self.area) else { return false };
            let public = format!("{}{rest}", restricted.prefix.without_final_slash());
            restricted.test(&facts, if public.is_empty() { "/" } else { &public }, compare).is_ok()
        };
        // If the rule itself points there, that is its author's choice. The client must still stay below its prefix.
        let points_there = matches(&self.own_area, &self.own_query, PathComparison::Exactly);
        // A rewritten path has no `..`, and the index has checked the spelling of an aligned one.
        if changed.map_or(self.is_aligned, |_| points_there) {
            return false;
        }
        let target = changed.unwrap_or(facts.target);
        any_reading(&format!("{}{}", self.base, target.path), |reading| {
            let reading = folded(reading);
            !(points_there && below(&reading, &self.own_area).is_some())
                && matches(&reading, target.query, PathComparison::Possibly)
        })
    }
}
