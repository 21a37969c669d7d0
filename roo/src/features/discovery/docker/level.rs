//! Holds back the rules that an older node of the cluster would misread.
//!
//! During a rolling upgrade, Roo refuses the labels of fields that the earlier release lacks, and names the nodes to upgrade.
//! The service keeps its earlier routes, except that a protected rule is closed.

use roo_kv::Store;
use roo_route::{Route, Switch};

use super::desired_rules::{DesiredRule, DesiredRules};
use crate::store::keys;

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

/// Refuses the rules that need a higher level. Their services keep what they have, except that a protected rule is closed.
pub(super) fn withhold_unsupported(desired_rules: &mut DesiredRules<'_>, lag: &Lag) {
    // Unchanged labels of Traefik must keep their site during an upgrade, so they are served as the earlier release read them.
    if lag.level < 11 {
        for desired in desired_rules
            .granted
            .values_mut()
            .filter(|desired| *desired.route.translated && desired.route.feature_level() > lag.level)
        {
            without_translations_of_level_11(&mut desired.route);
        }
    }

    let is_new = |desired: &DesiredRule<'_>| desired.route.feature_level() > lag.level;
    let refused: Vec<DesiredRule<'_>> =
        desired_rules.granted.extract_if(.., |_, desired| is_new(desired)).map(|(_, desired)| desired).collect();

    for desired in refused {
        desired_rules.conflicts.push(desired.conflict(format!("{} is not applied: {}", desired.label, lag.reason)));
        desired_rules.unclear.insert(desired.service);

        if desired.route.is_protected() {
            let route =
                desired.route.to_closed(format!("the labels of {} need a higher feature level", desired.service));
            desired_rules.granted.insert(keys::rule(&desired.rule), DesiredRule { route, ..desired });
        }
    }
}

fn without_translations_of_level_11(route: &mut Route) {
    let settings = route.settings_mut();
    if let Switch::On(sticky) = &mut settings.sticky {
        sticky.same_site = None;
    }
    if let Some(pages) = &mut settings.error_pages {
        pages.login_url = None;
        pages.login_status = None;
    }
}

#[cfg(test)]
#[path = "pinned_level_test.rs"]
mod tests;
