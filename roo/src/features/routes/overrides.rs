//! Rules that this node serves although the store does not have them. They change only the proxy's table.

use std::collections::{BTreeMap, BTreeSet};

use roo_kv::Key;
use roo_route::Route;

use super::table_builder::TableBuilder;
use crate::store::keys;

/// Rules that replace the stored ones on this node, by key. `None` hides a stored rule.
pub(crate) type LocalOverrides = BTreeMap<Key, Option<Route>>;

impl TableBuilder {
    /// Replaces all overrides. Returns whether the names have changed.
    pub(super) fn set_overrides(&mut self, rules: LocalOverrides) -> bool {
        let before = std::mem::replace(&mut self.overrides, rules);
        let is_changed = |key: &&Key| {
            let stored = self.state.routes.get(*key).and_then(|stored| stored.route());
            before.get(*key).map_or(stored, Option::as_ref) != self.overrides.get(*key).map_or(stored, Option::as_ref)
        };
        let changed: BTreeSet<Key> = before.keys().chain(self.overrides.keys()).filter(is_changed).cloned().collect();
        let mut origins = BTreeSet::new();
        for key in changed {
            let Some(rule) = keys::rule_of(key.as_str()) else { continue };
            self.reload(&key, &rule);
            origins.insert(rule.origin);
        }
        self.flush_rules();
        origins.iter().filter(|origin| self.note_name(origin)).count() > 0
    }
}
