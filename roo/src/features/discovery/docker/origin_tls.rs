//! Labels that put settings of an origin, such as client authentication, on another rule than its root rule.

use std::collections::BTreeMap;

use roo_kv::Key;
use roo_route::{Route, RuleKey};

use super::desired_rules::{Conflict, DesiredRule};
use crate::store::keys;

/// Removes these settings from path rules and named rules. One that asks for other client authentication than its origin has
/// is closed. `standing` gives the stored rules that stay. Returns warnings.
pub(super) fn remove_misplaced<'h>(
    granted: &mut BTreeMap<Key, DesiredRule<'_>>,
    standing: impl Fn(&Key) -> Option<&'h Route>,
    conflicts: &mut Vec<Conflict>,
) -> Vec<Conflict> {
    let below = granted
        .extract_if(.., |_, desired| !desired.rule.is_root() && !desired.route.misplaced(&desired.rule).is_empty());

    let mut warnings = Vec::new();
    for (key, mut desired) in below.collect::<Vec<_>>() {
        let root = keys::rule(&RuleKey::from(desired.rule.origin.clone()));
        let root = granted.get(&root).map(|root| &root.route).or_else(|| standing(&root));
        let asked = desired.route.origin_settings();
        let of_root = root.map(Route::origin_settings).unwrap_or_default();

        for one in desired.route.misplaced(&desired.rule).iter().filter(|one| !asked.agrees_with(&of_root, one.field)) {
            let message = |effect: &str| {
                format!(
                    "{}: {}, so {effect}: set it for {} without roo.path",
                    desired.label, one.message, desired.rule.origin
                )
            };
            if one.field.protects() {
                conflicts.push(desired.conflict(message("the rule is closed")));
                let reason = format!("the origin lacks the client authentication that {} asks for", desired.service);
                desired.route.settings_mut().closed = Some(reason.into());
            } else {
                let label = one.field.label().unwrap_or(one.field.path());
                warnings.push(desired.conflict(message(&format!("{label} is ignored"))));
            }
        }

        desired.route.remove_origin_settings(|_| true);
        granted.insert(key, desired);
    }
    warnings
}
