//! The feature level, as users of the store see it. `tasks::feature_level` raises it.

use super::Store;
use crate::types::level::{FeatureLevels, LevelError};

impl Store {
    /// Announces [`FEATURE_LEVEL`](crate::FEATURE_LEVEL) from now on.
    pub fn announce_feature_level(&self) {
        self.node.levels.allow_all();
    }

    /// The cluster's feature level, as applied on this node. It never falls, and is at least
    /// [`OLDEST_LEVEL`](crate::OLDEST_LEVEL). No I/O.
    #[must_use]
    pub fn feature_level(&self) -> u8 {
        self.node.levels.cluster()
    }

    /// The cluster's feature level and what each member announces. No I/O.
    #[must_use]
    pub fn feature_levels(&self) -> FeatureLevels {
        self.node.feature_levels()
    }

    /// Checks that no release below `level` is a member or can become one. To be called before writing anything that such a
    /// release would misread. No I/O.
    ///
    /// # Errors
    /// [`LevelError`] names the members that keep the level from rising.
    pub fn require_feature_level(&self, level: u8) -> Result<(), LevelError> {
        if self.feature_level() >= level { Ok(()) } else { self.feature_levels().require(level) }
    }

    /// Completes once [`require_feature_level`](Self::require_feature_level) accepts `level`.
    pub async fn feature_level_reached(&self, level: u8) {
        let mut progress = self.node.view.progress();
        while self.feature_level() < level {
            // The sender lives as long as the store.
            let _ = progress.changed().await;
        }
    }
}
