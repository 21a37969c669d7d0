//! If Roo cannot tell which requests a router takes, no router may answer them in its place and expose something.

use std::collections::{BTreeMap, BTreeSet};

use super::super::problem;
use super::budget::OBJECT;
use super::effects::Effects;
use super::entry_points::{EntryPoints, Listener};
use super::router::Router;
use super::rule::{self, Rule};
use super::terms::{self, Prefixes};
use crate::snapshot::{Problem, Severity};

/// Of the routers of one service, an invalid rule closes all, and a `HostRegexp` that is no wildcard closes those with wildcards.
/// With `has_any_host`, a router without a host counts as one.
pub(super) fn close_in_service(routers: &mut [Router<'_>], has_any_host: bool, problems: &mut Vec<Problem>) {
    let is_partial = |matcher: &&Rule| matches!(matcher, Rule::HostRegex(pattern) if pattern.is_partial());
    let protected = || routers.iter().filter(|router| router.restricts_access());
    let invalid = protected().find(|router| router.rule.is_none()).map(|router| router.label);
    let partial = protected().find(|router| router.rule.iter().any(|rule| rule::matchers(rule).iter().any(is_partial)));
    let partial = partial.map(|router| router.label);
    for router in routers {
        let Some(rule) = &router.rule else { continue };
        let has_wildcard = rule::hosts(rule).iter().any(|host| host.starts_with('*'))
            || has_any_host && !rule::is_bound_to_names(rule);
        if let Some(label) = invalid.or(partial.filter(|_| has_wildcard)) {
            close(router, router.service, label, problems);
        }
    }
}

/// An invalid rule closes the routers of other services for the hosts in its text, unless they have a higher priority.
pub(super) fn close_at_mentioned_hosts(routers: &mut [Router<'_>], problems: &mut Vec<Problem>) {
    let mut unclear = BTreeMap::new();
    for router in routers.iter().filter(|router| router.restricts_access()) {
        let own = (router.priority, router.service, router.label);
        for host in &router.mentioned {
            let best = unclear.entry(host.clone()).or_insert(own);
            *best = own.max(*best);
        }
    }
    for router in routers {
        let hosts = router.rule.iter().flat_map(rule::hosts);
        let mut causes = hosts.filter_map(|host| unclear.get(host));
        let cause = causes.find(|(priority, service, _)| *priority >= router.priority && *service != router.service);
        if let Some((_, service, label)) = cause.copied() {
            close(router, service, label, problems);
        }
    }
}

/// An open router on an unknown entry point keeps its place, closed, where an open router would otherwise send its requests
/// somewhere else. A listener that has a known entry point is not the unknown one, so there Traefik does the same.
pub(super) fn close_unplaced(routers: &mut [Router<'_>], entry_points: &EntryPoints, problems: &mut Vec<Problem>) {
    if routers.iter().all(|router| router.unplaced.is_none()) {
        return;
    }
    let known: BTreeSet<Listener> = routers.iter().flat_map(|router| router.named.iter().copied()).collect();
    let may_be_unknown = |one: &Listener| !known.contains(one) && entry_points.mapped_to(*one).next().is_none();
    let mut by_host: BTreeMap<&str, Vec<&Router<'_>>> = BTreeMap::new();
    for router in routers.iter().filter(|router| !router.listeners.is_empty()) {
        router.rule.iter().flat_map(rule::hosts).for_each(|host| by_host.entry(host).or_default().push(router));
    }
    let mut to_close = Vec::new();
    for (place, router) in routers.iter().enumerate() {
        let Some((label, listeners)) = &router.unplaced else { continue };
        for (listener, effects) in listeners.iter().filter(|(listener, _)| may_be_unknown(listener)) {
            if let Some(other) = exposing_router(router, *listener, effects, &by_host) {
                let message = format!(
                    "may mean the entry point of router '{other}', which would then answer the requests of this one. Router '{}' is closed",
                    router.name
                );
                problems.push(problem(router.service, label, Severity::Error, &message));
                let closed = Some(format!("{label} names an unknown entry point"));
                to_close.push((place, *listener, Effects { closed, ..effects.clone() }));
            }
        }
    }
    for (place, listener, effects) in to_close {
        routers[place].listeners.insert(listener, effects);
    }
}

/// The open router that would take the requests of `router` to another place. `None` also if closing `router` would close a
/// whole host of another router.
fn exposing_router<'a>(
    router: &Router<'_>,
    listener: Listener,
    effects: &Effects,
    by_host: &BTreeMap<&str, Vec<&Router<'a>>>,
) -> Option<&'a str> {
    let rule = router.rule.as_ref()?;
    let at =
        |host: &str| by_host.get(host).into_iter().flatten().filter(|other| other.listeners.contains_key(&listener));
    let mut found = None;
    for host in rule::hosts(rule) {
        let terms = terms::of(rule, host, Prefixes::ByText, &router.budget)?;
        if terms.iter().any(|term| term.to_match().is_none()) && at(host).next().is_some() {
            return None;
        }
        let wildcard = format!("*.{}", host.split_once('.').unwrap_or_default().1);
        for other in at(host).chain(at(&wildcard)) {
            router.budget.spend(OBJECT + effects.cost)?;
            let (theirs, outer) = (&other.listeners[&listener], rule::outer_prefix(other.rule.as_ref()?));
            let is_passed_over =
                other.priority < router.priority && terms.iter().any(|term| term.prefix.starts_with(&outer));
            let is_exposed =
                !theirs.restricts_access() && !theirs.always_redirects() && !effects.has_same_destination(theirs);
            found = found.or((is_passed_over && is_exposed).then_some(other.name));
        }
    }
    found
}

/// `label` of `service` is the cause.
fn close(router: &mut Router<'_>, service: &str, label: &str, problems: &mut Vec<Problem>) {
    let message = format!("leaves unclear which requests are protected. Router '{}' is closed", router.name);
    problems.push(problem(service, label, Severity::Error, &message));
    router.close(&format!("{label} cannot be translated"));
}
