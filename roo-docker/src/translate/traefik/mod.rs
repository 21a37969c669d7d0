//! Traefik's v2 and v3 labels.
//!
//! Each router's rule is evaluated for each host that any router of its listener names. That leaves path prefixes with conditions,
//! whose priorities are resolved per origin. The winners become routes of the router's own Docker service.

mod budget;
mod declared;
pub(super) mod default_rule;
mod domains;
mod effects;
pub(super) mod entry_points;
mod errors;
pub(super) mod file;
mod headers;
mod middleware;
mod pattern;
mod priority;
mod router;
mod rule;
mod servers;
mod stand_ins;
mod stream;
mod stream_rule;
mod terms;
pub(super) mod transports;
mod upstream;

use std::collections::{BTreeMap, BTreeSet};

use self::budget::{Budget, OBJECT, STEP};
use self::declared::{All, Declared};
use self::effects::Effects;
use self::entry_points::Listener;
use self::priority::Candidate;
use self::router::Router;
use self::terms::{Prefixes, Term};
use super::{DraftRoute, Drafts, Fields, LabelSources, Protocol, problem};
use crate::labels::description::Description;
use crate::labels::limits;
use crate::labels::routers::route_name;
use crate::snapshot::{Problem, Severity};

/// The routes of the services with `traefik.enable=true`. A service that uses up its budget is marked as refused.
pub(super) fn translate(services: &mut [Description], sources: &LabelSources, problems: &mut Vec<Problem>) -> Drafts {
    if let Some(rule) = &sources.entry_points.default_rule {
        for service in services.iter_mut().filter(|service| limits::exceeded(service).is_none()) {
            rule.apply(service, sources.entry_points.is_exposed_by_default());
        }
    }
    loop {
        let within_limits = services.iter().filter(|service| limits::exceeded(service).is_none());
        let is_on_by_default = sources.entry_points.is_exposed_by_default();
        let mut declared = Vec::from_iter(within_limits.map(|service| Declared::of(service, is_on_by_default)));
        declared.sort_by_key(Declared::name);
        let all = All::new(declared);

        let mut found = Vec::new();
        let drafts = attempt(&all, sources, &mut found);
        let refused = all.declared.iter().filter(|declared| declared.budget.is_used_up());
        let refused: BTreeSet<String> = refused.map(|declared| declared.name().to_owned()).collect();
        if refused.is_empty() {
            problems.append(&mut found);
            return drafts;
        }
        // The routes of the others may depend on what was left half done, so they are translated again.
        for service in services.iter_mut().filter(|service| refused.contains(&service.name)) {
            service.labels_error = Some(limits::TOO_COSTLY_TO_TRANSLATE.to_owned());
        }
    }
}

fn attempt(all: &All<'_>, sources: &LabelSources, problems: &mut Vec<Problem>) -> Drafts {
    let entry_points = &sources.entry_points;
    let mut drafts = Drafts::new();
    let mut routers = Vec::new();
    for declared in &all.declared {
        report_unserved(declared, problems);
        if declared.is_enabled() == Some(true) {
            drafts.entry(declared.name().to_owned()).or_default().network = declared.network.map(str::to_owned);
            let read = |router| Router::read(all, declared, router, entry_points, problems);
            let mut own: Vec<Router<'_>> = declared.routers.iter().map_while(read).collect();
            stand_ins::close_in_service(&mut own, entry_points.serves_unknown_hosts, problems);
            routers.extend(own);
        }
    }
    stand_ins::close_at_mentioned_hosts(&mut routers, problems);
    stand_ins::close_unplaced(&mut routers, entry_points, problems);

    let scope = if all.is_file() { " in the files, and to none in labels" } else { "" };
    for ((listener, host), mut candidates) in candidates(&routers, entry_points.serves_unknown_hosts, scope, problems) {
        // Such a router usually has a middleware from a file that redirects to HTTPS, as Roo does by itself.
        let only_redirects =
            |one: &Candidate<'_, '_>| one.router.listeners[&listener].is_internal && one.term.to_match().is_none();
        if listener.is_plain && candidates.iter().all(only_redirects) {
            continue;
        }

        // Each is compared with all others.
        for own in candidates.chunk_by(|a, b| a.router.service == b.router.service) {
            own[0].router.budget.spend(own.len().pow(2) * STEP);
        }
        candidates.retain(|one| !one.router.budget.is_used_up());

        let origin = listener.origin(host);
        let winners = priority::resolve(candidates, |loser, winner| {
            problems.extend(shadow_warning(loser, winner, listener, &origin))
        });
        for winner in winners {
            add_route(
                &mut drafts.entry(winner.router.service.to_owned()).or_default().routes,
                &winner,
                listener,
                &origin,
            );
        }
    }

    let mut unserved = Vec::new();
    for declared in all.declared.iter().filter(|declared| declared.is_enabled() == Some(true)) {
        let routes = &mut drafts.entry(declared.name().to_owned()).or_default().routes;
        unserved.extend(stream::add_routes(all, declared, entry_points, routes, problems));
    }
    stream::close_names(unserved, &mut drafts, problems);
    domains::add_routes(all, sources.has_dns_01, &mut drafts, problems);
    drafts
}

/// The warning for a router whose requests all go to `winner`, if it needs one.
fn shadow_warning(
    loser: &Candidate<'_, '_>,
    winner: &Candidate<'_, '_>,
    listener: Listener,
    origin: &str,
) -> Option<Problem> {
    let effects = &loser.router.listeners[&listener];
    if effects.always_redirects() || effects.is_internal || !loser.router.rule.iter().any(rule::is_bound_to_names) {
        return None;
    }

    let prefix = &loser.term.prefix;
    let name = winner.router.name;
    let cause = match winner.term.bare.as_ref().filter(|_| loser.term.may_match_bare_path_of(&winner.term)) {
        Some(bare) => format!(
            "in Roo, router '{name}' also matches {bare}. To route that path as Traefik does, give a router with \
             Path(`{bare}`) a higher priority than '{name}'"
        ),
        None => format!("as in Traefik, router '{name}' has priority"),
    };
    let message = format!("gets no requests at {origin}{prefix}: {cause}");
    Some(problem(loser.router.service, loser.router.label, Severity::Warning, &message))
}

/// Reports the routers of a service that are not translated at all.
fn report_unserved(declared: &Declared<'_>, problems: &mut Vec<Problem>) {
    let mut report =
        |label: &str, severity, message: &str| problems.push(problem(declared.name(), label, severity, message));
    match (declared.is_enabled(), declared.enable) {
        (Some(false), _) => {}
        (Some(true), _) => {
            for label in declared.unsupported.iter().take(effects::PROBLEMS_MAX) {
                report(label, Severity::Warning, "is not supported and is ignored");
            }

            let has_middlewares = !declared.middlewares.is_empty() || !declared.tcp_middlewares.is_empty();
            if !declared.has_routers() && !has_middlewares && declared.enable.is_some() {
                let message =
                    "is true, but the service has no router: add traefik.http.routers.<name>.rule, or roo.host";
                report("traefik.enable", Severity::Warning, message);
            }
        }
        (None, Some(label)) => {
            report(label.name, Severity::Error, &format!("is '{}': write true or false", label.value))
        }
        (None, None) if !declared.has_routers() => {}
        (None, None) => report(
            "traefik.enable",
            Severity::Warning,
            "is not set, so the service's routers are ignored: set it to true, or run Roo with --traefik-exposed-by-default",
        ),
    }
}

/// The terms of all routers, by listener and host. `scope` tells in a report which routers those are.
fn candidates<'r, 'a>(
    routers: &'r [Router<'a>],
    has_any_host: bool,
    scope: &str,
    problems: &mut Vec<Problem>,
) -> BTreeMap<(Listener, &'r str), Vec<Candidate<'r, 'a>>> {
    let valid = || routers.iter().filter_map(|router| Some((router, router.rule.as_ref()?)));
    let mut known: BTreeMap<Listener, BTreeSet<&str>> = BTreeMap::new();
    for (router, rule) in valid() {
        let hosts = || rule::hosts(rule).into_iter().chain(has_any_host.then_some("*"));
        router.listeners.keys().for_each(|listener| known.entry(*listener).or_default().extend(hosts()));
    }

    let mut candidates: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for (router, rule) in valid() {
        let mut report =
            |severity, message: &str| problems.push(problem(router.service, router.label, severity, message));
        let mut is_served = false;
        let mut takes_any_host = false;
        for (listener, effects) in &router.listeners {
            let restricts_access = effects.restricts_access();
            let prefixes = if restricts_access { Prefixes::ByText } else { Prefixes::BySegment };
            let hosts =
                if rule::is_bound_to_names(rule) { &rule::hosts(rule).into_iter().collect() } else { &known[listener] };
            for host in hosts.iter().take_while(|_| !router.budget.is_used_up()) {
                let terms = terms::of(rule, host, prefixes, &router.budget).map(terms::by_prefix);
                let is_too_complex = terms.is_none();
                let terms = terms.unwrap_or_else(|| {
                    report(Severity::Error, "has too many alternatives, so the router is closed: split it");
                    vec![Term::at(Some(&rule::outer_prefix(rule)), Vec::new())]
                });
                is_served |= !terms.is_empty();
                takes_any_host |= *host == "*" && !terms.is_empty();
                router.budget.spend(terms.len() * OBJECT);
                let restricts_access = restricts_access || is_too_complex;
                let found = terms.into_iter().map(|term| Candidate { router, term, restricts_access, is_too_complex });
                candidates.entry((*listener, *host)).or_default().extend(found);
            }
        }

        // Roo redirects to HTTPS by itself.
        let needs_no_host = |effects: &Effects| effects.always_redirects() || effects.is_internal;
        if !router.listeners.values().all(needs_no_host) && rule::hosts(rule).is_empty() && !takes_any_host {
            problems.push(missing_host_problem(router, is_served, has_any_host, scope));
        }
    }
    candidates
}

/// The problem of a router whose rule names no host.
fn missing_host_problem(router: &Router<'_>, is_served: bool, has_any_host: bool, scope: &str) -> Problem {
    let flag = if scope.is_empty() || has_any_host { "" } else { "; --host '*' serves it for all unknown hosts" };
    let (severity, message) = match is_served {
        true => (
            Severity::Warning,
            format!("names no host or wildcard, so it applies only to the hosts of other routers{scope}{flag}"),
        ),
        false => {
            (Severity::Error, format!("names no host or wildcard, so it is not served: add Host(`shop.example`){flag}"))
        }
    };
    problem(router.service, router.label, severity, &message)
}

/// Adds the origin to the router's route with the same labels, or else adds a route.
fn add_route(routes: &mut Vec<DraftRoute>, winner: &Candidate<'_, '_>, listener: Listener, origin: &str) {
    let Candidate { router, term, .. } = winner;
    let effects = &router.listeners[&listener];
    if router.budget.spend(effects.cost + routes.len() * STEP).is_none() {
        return;
    }
    let mut fields = match winner.is_too_complex {
        true => Fields::from([("closed".to_owned(), format!("{} has too many alternatives", router.label))]),
        false => effects.to_fields(&term.prefix),
    };
    if let Some(mut condition) = terms::all(term.conditions.clone()) {
        terms::exclude_by_regex(&mut condition, false);
        fields.insert("match".to_owned(), condition.to_string());
        fields.insert("priority".to_owned(), router.priority.to_string());
    }
    let path = Some(term.prefix.clone()).filter(|prefix| prefix != "/");
    let base = route_name(router.name);
    let is_same =
        |route: &&mut DraftRoute| route.source == router.label && route.path == path && route.fields == fields;
    if let Some(route) = routes.iter_mut().find(is_same) {
        return route.origins.push(origin.to_owned());
    }
    let Some(name) = unused_name(routes, &base, &router.budget) else { return };
    let (source, origins) = (router.label.to_owned(), vec![origin.to_owned()]);
    routes.push(DraftRoute { name, router: base, protocol: Some(Protocol::Http), source, origins, path, fields });
}

/// `base`, or else `base--2` and so on. `None` if the budget is used up.
fn unused_name(routes: &[DraftRoute], base: &str, budget: &Budget) -> Option<String> {
    budget.spend(routes.len() * size_of::<String>())?;
    let used: BTreeSet<&str> = routes.iter().map(|route| route.name.as_str()).collect();
    let mut names = std::iter::once(base.to_owned()).chain((2..).map(|part| format!("{base}--{part}")));
    names.find(|name| !name.is_empty() && !used.contains(name.as_str()))
}
