//! Holds back the rules that an older node of the cluster would misread.
//!
//! While some nodes run a release that does not support paths and policies, Roo refuses the labels for paths and
//! policies, and names the nodes to upgrade. The service keeps its earlier routes. If such a route would serve a
//! protected path, it answers 502.

use roo_kv::Store;
use roo_proxy::fields::{self, Field};
use roo_proxy::{Route, RuleKey};

use super::desired_rules::{DesiredRule, DesiredRules, StoredRules, service_of};
use crate::features::routes::level;
use crate::store::keys;

/// A destination that never resolves (RFC 6761 §6.4): the only way to close a route that every release understands.
const NOWHERE: &str = "http://closed.invalid";

/// A cluster whose feature level is below this release's.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Lag {
    pub(super) level: u8,
    /// Why the next level cannot be used yet, with the nodes that lag.
    pub(super) reason: String,
}

pub(super) fn lag(store: &Store) -> Option<Lag> {
    let level = Some(store.feature_level()).filter(|level| *level < roo_kv::FEATURE_LEVEL)?;
    store.require_feature_level(level + 1).err().map(|error| Lag { level, reason: error.to_string() })
}

/// Refuses the rules that need the level. Their services keep what they have, except that a protected rule is closed. Level 1 has
/// no rules, so there an origin is closed where a service's own route would answer for one of its protected rules.
pub(super) fn withhold_unsupported(
    desired_rules: &mut DesiredRules<'_>,
    source: &str,
    stored_rules: &StoredRules<'_>,
    lag: &Lag,
) {
    // Below that level, no route from labels inherits.
    if lag.level < level::LABELS_INHERIT {
        desired_rules.granted.values_mut().for_each(|desired| desired.route.remove_no_inherit());
    }

    let is_new = |desired: &DesiredRule<'_>| level::needed(&desired.rule, &desired.route) > lag.level;
    let refused: Vec<DesiredRule<'_>> =
        desired_rules.granted.extract_if(.., |_, desired| is_new(desired)).map(|(_, desired)| desired).collect();

    for desired in refused {
        desired_rules.conflicts.push(desired.conflict(format!("{} is not applied: {}", desired.label, lag.reason)));
        desired_rules.unclear.insert(desired.service);

        if lag.level > 1 {
            let origin = desired.route.origin_settings();
            let is_too_new = |field: &Field| field.protects() && field.level() > lag.level && origin.has(field);
            // The other rules of the origin would be served without the revocation lists.
            let has_lists = fields::get("client_tls.crl").is_some_and(|field| origin.has(field));
            let others = desired_rules
                .granted
                .values_mut()
                .filter(|it| has_lists && it.rule.origin_text() == desired.rule.origin_text());
            others.for_each(|it| it.route = it.route.to_closed("its origin needs a higher feature level").into());

            if has_lists || desired.route.restricts_access() || fields::all().iter().any(is_too_new) {
                let route = desired
                    .route
                    .to_closed(format!("the labels of {} need a higher feature level", desired.service))
                    .into();
                desired_rules.granted.insert(keys::rule(&desired.rule), DesiredRule { route, ..desired });
            }
            continue;
        }

        let rule = RuleKey::from(desired.rule.origin.clone());
        let key = keys::rule(&rule);
        let stored = || service_of(source, stored_rules.get(&key)?).filter(|holder| desired_rules.keeps(&key, holder));
        let owner = desired_rules.granted.get(&key).map(|root| root.service).or_else(stored);
        if desired.rule.transport.is_none()
            && desired.route.restricts_access()
            && owner.is_none_or(|owner| owner == desired.service)
        {
            let route = Route { source: desired.route.source.clone(), ..NOWHERE.parse().unwrap_or_default() }.into();
            desired_rules
                .granted
                .insert(key, DesiredRule { service: desired.service, label: desired.label, rule, route });
        }
    }
}

#[cfg(test)]
#[path = "pinned_level_test.rs"]
mod tests;
