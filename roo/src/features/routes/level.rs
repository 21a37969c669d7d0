//! The cluster's feature level that routes need.

use std::time::Duration;

use roo_kv::{LevelError, Store};
use roo_proxy::{RouteDocument, RuleKey};

/// From this level on, routes from labels inherit protections. See [`roo_proxy::RouteTable::set_labels_inherit`].
pub(crate) const LABELS_INHERIT: u8 = 9;

/// Completes when routes from labels must inherit at the latest.
///
/// After the level has risen, the writers of labels add `no_inherit` to the routes that need it. The table switches with
/// the first write of a route. This delay is for a cluster in which no route changes.
pub(super) async fn labels_must_inherit(store: Store) {
    store.feature_level_reached(LABELS_INHERIT).await;
    tokio::time::sleep(Duration::from_secs(10)).await;
}

/// Fails while a node of an earlier release, which would misread path rules, policies, pauses or the history, is a member.
pub(crate) fn check(store: &Store) -> Result<(), LevelError> {
    store.require_feature_level(2)
}

/// The lowest level at which every node understands this rule.
pub(crate) fn needed(rule: &RuleKey, route: &RouteDocument) -> u8 {
    let of_rule = if rule.needs_level_2() { 2 } else { 1 };
    let of_host = match rule.transport {
        None if rule.origin.host.is_any() => 6,
        Some(_) if rule.origin.host.is_any() && route.terminates_tls() => 4,
        _ => 1,
    };
    route.feature_level().max(of_rule).max(of_host)
}
