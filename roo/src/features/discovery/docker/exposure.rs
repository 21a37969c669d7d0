//! Reports labels that leave protected requests open. The routes are stored all the same.

use std::collections::BTreeMap;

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
    for rules in by_host.values() {
        if rules.iter().any(|desired| desired.route.restricts_access()) {
            let table = table(rules.iter().map(|desired| (&desired.rule, desired.route.clone())));
            of_rules.extend(table.all_warnings());
        }
    }
    of_rules.sort();
    let labelled =
        of_rules.iter().filter_map(|warning| Some((granted.get(&keys::rule(&warning.key))?, &warning.message)));
    labelled.map(|(desired, message)| desired.conflict(format!("{}: {message}", desired.label))).collect()
}

fn table<'r>(rules: impl Iterator<Item = (&'r RuleKey, Route)>) -> RouteTable {
    let mut table = RouteTable::default();
    table.change_rules(rules.map(|(rule, route)| (rule.clone(), Some(route))));
    table
}
