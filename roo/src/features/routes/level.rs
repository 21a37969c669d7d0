//! The feature level at which routes from labels start to inherit protections.

use std::time::Duration;

use roo_kv::Store;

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
