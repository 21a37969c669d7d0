//! The feature level at which the routes from other proxies' labels get the field `translated`.

use std::time::Duration;

use roo_kv::Store;

/// See [`roo_proxy::RouteTable::set_labels_are_marked`].
pub(crate) const LABELS_MARKED: u8 = 10;

/// Completes when those routes have `translated` at the latest.
///
/// After the level has risen, the writers of labels add it. The table switches with the first write of a route. This delay
/// is for a cluster in which no route changes.
pub(super) async fn labels_marked(store: Store) {
    store.feature_level_reached(LABELS_MARKED).await;
    tokio::time::sleep(Duration::from_secs(10)).await;
}
