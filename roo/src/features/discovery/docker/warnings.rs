//! Reports labels that leave protected requests open, or whose values will not do what was meant. The routes are stored all
//! the same.

use std::collections::BTreeMap;

use roo_docker::ServiceCache;
use roo_kv::Key;
use roo_proxy::{RouteTable, RuleWarning};
use roo_route::{Route, RuleKey};

use super::desired_rules::{Conflict, DesiredRule};
use crate::features::routes::{bypass, literals};
use crate::store::keys;

/// The warnings of the last plan, by host.
pub(super) type KnownWarnings = ServiceCache<HostWarnings>;

/// The rules of one host, and the warnings that depend on no other host.
pub(super) struct HostWarnings {
    rules: Vec<(RuleKey, Route)>,
    of_table: Vec<RuleWarning>,
    /// For each rule.
    of_values: Vec<Vec<String>>,
}

/// It checks only the hosts whose rules differ from those in `known`.
pub(super) fn of_rules(granted: &BTreeMap<Key, DesiredRule<'_>>, known: &mut KnownWarnings) -> Vec<Conflict> {
    let bypasses = bypass::findings(granted.values().map(|desired| (&desired.rule, &desired.route)));
    let mut of_tables: Vec<RuleWarning> = bypasses.into_iter().map(Into::into).collect();
    let mut of_values = Vec::new();

    // A key starts with its host.
    let all = Vec::from_iter(granted.values());
    for rules in all.chunk_by(|a, b| a.rule.origin.host == b.rule.origin.host) {
        let host = rules[0].rule.origin.host.to_string();
        let found = known.get(&host, |found| found.is_for(rules), || HostWarnings::of(rules));
        of_tables.extend_from_slice(&found.of_table);
        for (desired, warnings) in rules.iter().zip(&found.of_values) {
            let DesiredRule { label, rule, .. } = desired;
            of_values.extend(warnings.iter().map(|warning| desired.conflict(format!("{label}: {rule} {warning}"))));
        }
    }
    known.end_pass();

    of_tables.sort();
    let labelled = of_tables.iter().filter_map(|RuleWarning { key, message }| {
        let desired = granted.get(&keys::rule(key))?;
        Some(desired.conflict(format!("{}: {message}", desired.label)))
    });
    labelled.chain(of_values).collect()
}

impl HostWarnings {
    fn of(desired: &[&DesiredRule<'_>]) -> Self {
        let rules = Vec::from_iter(desired.iter().map(|desired| (desired.rule.clone(), desired.route.clone())));

        let mut of_table = Vec::new();
        if rules.iter().any(|(_, route)| route.restricts_access()) {
            let mut table = RouteTable::default();
            table.change_rules(rules.iter().map(|(rule, route)| (rule.clone(), Some(route.clone()))));
            of_table = table.all_warnings();
        }

        let of_values = rules
            .iter()
            .map(|(rule, route)| literals::in_rule(rule).into_iter().chain(literals::warnings(route)).collect())
            .collect();
        Self { rules, of_table, of_values }
    }

    fn is_for(&self, desired: &[&DesiredRule<'_>]) -> bool {
        let own = self.rules.iter().map(|(rule, route)| (rule, route));
        own.eq(desired.iter().map(|desired| (&desired.rule, &desired.route)))
    }
}
