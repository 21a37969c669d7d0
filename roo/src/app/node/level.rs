//! When a node announces its feature level.
//!
//! In an upgrade in place it waits until the handover is complete. Until then the previous release may have to take the data
//! directory back, and it serves requests without seeing new routes.

use std::time::Duration;

use roo_kv::{FEATURE_LEVEL, OLDEST_LEVEL, Store};

use crate::config::Config;
use crate::task;

/// After the handover, the previous process keeps idle connections open for a second.
const HANDOVER_DELAY: Duration = Duration::from_secs(3);

/// The level that the store announces from its start. A data directory that has a higher one keeps that.
pub(super) fn at_start(config: &Config, is_upgrade: bool) -> u8 {
    if is_upgrade { OLDEST_LEVEL } else { config.feature_level }
}

/// To be called when this process has taken over from the previous one.
pub(super) fn announce_after_handover(config: &Config, store: Store) {
    if config.feature_level == FEATURE_LEVEL {
        task::spawn(async move {
            tokio::time::sleep(HANDOVER_DELAY).await;
            store.announce_feature_level();
        });
    }
}
