//! Reports labels that leave protected requests open. The routes are stored all the same.

use std::collections::{BTreeMap, BTreeSet};

use roo_docker::LabelRoute;
use roo_kv::Key;
use roo_proxy::{RouteDocument, RouteTable, RuleKey};

use super::wishes::{Conflict, Wish};
use crate::features::routes::bypass;
use crate::store::keys;

type Granted<'a> = BTreeMap<Key, Wish<'a>>;

pub(super) fn warnings(granted: &Granted<'_>) -> Vec<Conflict> {
    let mut by_host: BTreeMap<String, Vec<&Wish<'_>>> = BTreeMap::new();
    for wish in granted.values() {
        by_host.entry(wish.rule.origin.host.to_string()).or_default().push(wish);
    }
    let mut of_rules = bypass::warnings(granted.iter().map(|(key, wish)| (key, &wish.route)));
    let mut warnings = Vec::new();
    for (host, rules) in &by_host {
        if rules.iter().any(|wish| wish.route.restricts_access()) {
            of_rules.extend(table(rules.iter().map(|wish| (&wish.rule, wish.route.clone()))).all_warnings());
            warnings.extend(taken_by_public_rules(rules));
        }
        let parent = host.split_once('.').filter(|(first, _)| *first != "*").map(|(_, parent)| parent);
        if let Some(wildcard) = parent.and_then(|parent| by_host.get(&format!("*.{parent}"))) {
            warnings.extend(taken_from_wildcard(rules, wildcard));
        }
    }
    of_rules.sort();
    let labelled =
        of_rules.iter().filter_map(|warning| Some((granted.get(&keys::rule(&warning.key))?, &warning.message)));
    labelled.map(|(wish, message)| wish.conflict(format!("{}: {message}", wish.label))).chain(warnings).collect()
}

/// What to add to the report about a rule that was `refused` in favour of `winner`, if only one of the two is protected.
pub(super) fn of_conflict(refused: &LabelRoute, winner: &Wish<'_>) -> Option<String> {
    let service = winner.service;
    match (refused.is_guarded(), winner.route.is_protected()) {
        (true, false) => Some(format!(". '{service}' serves it without this service's protection")),
        (false, true) => Some(format!(". While '{service}' is down, this service takes over without its protection")),
        _ => None,
    }
}

fn table<'r>(rules: impl Iterator<Item = (&'r RuleKey, RouteDocument)>) -> RouteTable {
    let mut table = RouteTable::default();
    table.change_rules(rules.map(|(rule, route)| (rule.clone(), Some(route))));
    table
}

fn is_public(route: &RouteDocument) -> bool {
    !route.restricts_access() && route.settings().auth.is_some()
}

/// `roo.auth=none` silences the report about an open rule, which only the service of the protected rule may decide.
fn taken_by_public_rules(rules: &[&Wish<'_>]) -> Vec<Conflict> {
    let services: BTreeSet<&str> =
        rules.iter().filter(|wish| is_public(&wish.route)).map(|wish| wish.service).collect();
    let mut warnings = Vec::new();
    for service in services {
        let public = || rules.iter().filter(|wish| wish.service == service && is_public(&wish.route));
        let protected = || rules.iter().filter(|wish| wish.service != service && wish.route.restricts_access());
        let owners: BTreeSet<&str> = protected().map(|wish| wish.service).collect();
        let owners = owners.into_iter().collect::<Vec<_>>().join("' or '");
        let undeclared = public().map(|wish| {
            let mut route = wish.route.clone();
            route.settings_mut().auth = None;
            (&wish.rule, route)
        });
        let table = table(undeclared.chain(protected().map(|wish| (&wish.rule, wish.route.clone()))));
        let taking: BTreeSet<RuleKey> = table.all_warnings().into_iter().map(|warning| warning.key).collect();
        warnings.extend(public().filter(|wish| taking.contains(&wish.rule)).map(|wish| {
            wish.conflict(format!(
                "{}: {} is public, but takes requests that service '{owners}' protects: if that is intended, declare the rule \
                 in the labels of that service, with roo.routes.<name>.to",
                wish.label, wish.rule
            ))
        }));
    }
    warnings
}

/// The open rules of a host that would be another service's protected wildcard without them.
fn taken_from_wildcard(rules: &[&Wish<'_>], wildcard: &[&Wish<'_>]) -> Vec<Conflict> {
    let is_whole = |wish: &&&Wish<'_>| wish.rule.is_root() && wish.rule.transport.is_none();
    let protected: Vec<_> = wildcard.iter().filter(is_whole).filter(|wish| wish.route.is_protected()).collect();
    let is_open = |route: &RouteDocument| !route.is_protected() && !is_public(route) && route.urls().next().is_some();
    let warning = |wish: &&Wish<'_>| {
        let place = |wish: &Wish<'_>| (wish.rule.origin.scheme, wish.rule.origin.port);
        let other = protected.iter().find(|other| other.service != wish.service && place(other) == place(wish))?;
        Some(wish.conflict(format!(
            "{}: {} is open, but takes requests from the protected {} of service '{}': give it the same protection, or set \
             roo.auth=none if it is open on purpose",
            wish.label, wish.rule, other.rule, other.service
        )))
    };
    rules.iter().filter(is_whole).filter(|wish| is_open(&wish.route)).filter_map(warning).collect()
}
