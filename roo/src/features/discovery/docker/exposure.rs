//! Reports labels that leave protected requests open. The routes are stored all the same.

use std::collections::{BTreeMap, BTreeSet};

use roo_docker::LabelRoute;
use roo_kv::Key;
use roo_proxy::RouteTable;
use roo_route::{Route, RuleKey};

use super::desired_rules::{Conflict, DesiredRule};
use crate::features::routes::bypass;
use crate::store::keys;

type Granted<'a> = BTreeMap<Key, DesiredRule<'a>>;

pub(super) fn warnings(granted: &Granted<'_>) -> Vec<Conflict> {
    let mut by_host: BTreeMap<String, Vec<&DesiredRule<'_>>> = BTreeMap::new();
    for desired in granted.values() {
        by_host.entry(desired.rule.origin.host.to_string()).or_default().push(desired);
    }
    let bypasses = bypass::findings(granted.values().map(|desired| (&desired.rule, &desired.route)));
    let mut of_rules: Vec<roo_proxy::RuleWarning> = bypasses.into_iter().map(Into::into).collect();
    let mut warnings = Vec::new();
    for (host, rules) in &by_host {
        if rules.iter().any(|desired| desired.route.restricts_access()) {
            let table = table(rules.iter().map(|desired| (&desired.rule, desired.route.clone())));
            of_rules.extend(table.all_warnings());
            of_rules.extend(rules.iter().filter_map(|desired| closed_by_conflict(&table, &desired.rule)));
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
    labelled
        .map(|(desired, message)| desired.conflict(format!("{}: {message}", desired.label)))
        .chain(warnings)
        .collect()
}

/// What to add to the report about a rule that was `refused` in favour of `winner`, if only one of the two is protected.
pub(super) fn of_conflict(refused: &LabelRoute, winner: &DesiredRule<'_>) -> Option<String> {
    let service = winner.service;
    match (refused.is_guarded(), winner.route.is_protected()) {
        (true, false) => Some(format!(". '{service}' serves it without this service's protection")),
        (false, true) => Some(format!(". While '{service}' is down, this service takes over without its protection")),
        _ => None,
    }
}

fn table<'r>(rules: impl Iterator<Item = (&'r RuleKey, Route)>) -> RouteTable {
    let mut table = RouteTable::default();
    table.change_rules(rules.map(|(rule, route)| (rule.clone(), Some(route))));
    table
}

fn closed_by_conflict(table: &RouteTable, rule: &RuleKey) -> Option<roo_proxy::RuleWarning> {
    let conflict = table.inheritance_conflict(rule)?;
    Some(roo_proxy::RuleFinding::new(rule, format!("is closed, because it {conflict}"), conflict.opt_out()).into())
}

fn is_public(route: &Route) -> bool {
    !route.refuses_strangers() && route.settings().auth.is_some()
}

/// `roo.auth=none` lifts the protection that a rule would keep, which only the service of the protected rule may decide.
fn taken_by_public_rules(rules: &[&DesiredRule<'_>]) -> Vec<Conflict> {
    let services: BTreeSet<&str> =
        rules.iter().filter(|desired| is_public(&desired.route)).map(|desired| desired.service).collect();
    let mut warnings = Vec::new();
    for service in services {
        let public = || rules.iter().filter(|desired| desired.service == service && is_public(&desired.route));
        let protected =
            || rules.iter().filter(|desired| desired.service != service && desired.route.restricts_access());
        let owners: BTreeSet<&str> = protected().map(|desired| desired.service).collect();
        let owners = owners.into_iter().collect::<Vec<_>>().join("' or '");
        let undeclared = public().map(|desired| {
            let mut route = desired.route.clone();
            route.settings_mut().auth = None;
            (&desired.rule, route)
        });
        let table = table(undeclared.chain(protected().map(|desired| (&desired.rule, desired.route.clone()))));
        let excluded: BTreeSet<RuleKey> = table.all_warnings().into_iter().map(|warning| warning.key).collect();
        let takes_requests = |rule: &RuleKey| excluded.contains(rule) || table.inheritance(rule).is_some();
        warnings.extend(public().filter(|desired| takes_requests(&desired.rule)).map(|desired| {
            desired.conflict(format!(
                "{}: {} is public, but takes requests that service '{owners}' protects: if that is intended, declare the rule \
                 in the labels of that service, with roo.routes.<name>.to",
                desired.label, desired.rule
            ))
        }));
    }
    warnings
}

/// The open rules of a host that would be another service's protected wildcard without them.
fn taken_from_wildcard(rules: &[&DesiredRule<'_>], wildcard: &[&DesiredRule<'_>]) -> Vec<Conflict> {
    let is_whole = |desired: &&&DesiredRule<'_>| desired.rule.is_root() && desired.rule.transport.is_none();
    let protected: Vec<_> = wildcard.iter().filter(is_whole).filter(|desired| desired.route.is_protected()).collect();
    let is_open = |route: &Route| !route.refuses_strangers() && !is_public(route) && route.urls().next().is_some();
    let warning = |desired: &&DesiredRule<'_>| {
        let place = |desired: &DesiredRule<'_>| (desired.rule.origin.scheme, desired.rule.origin.port);
        let is_stricter =
            |other: &Route| other.refuses_strangers() || !desired.route.access().is_as_strict_as(&other.access());
        let mut others = protected.iter().filter(|other| other.service != desired.service);
        let other = others.find(|other| place(other) == place(desired) && is_stricter(&other.route))?;
        Some(desired.conflict(format!(
            "{}: {} is open, but takes requests from the protected {} of service '{}': give it the same protection, or set \
             roo.auth=none if it is open on purpose",
            desired.label, desired.rule, other.rule, other.service
        )))
    };
    rules.iter().filter(is_whole).filter(|desired| is_open(&desired.route)).filter_map(warning).collect()
}
