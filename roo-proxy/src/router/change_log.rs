//! Tells a reader of a table which hosts or keys have changed since it last looked.

use std::collections::HashSet;
use std::hash::Hash;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use roo_route::HostPattern;
use rpds::RedBlackTreeMapSync;

use super::rules::Rules;
use super::{Entry, RouteTable};

/// The log keeps this many changes, or as many as half of a larger table. A reader that has missed more reads the whole table.
const CHANGES_MIN: usize = 1024;

/// The number of a table's last change. No two changes of any tables have the same number, so a table that has this one in its
/// log was made from that table. The default is in no log.
#[derive(Clone, Copy, Debug, Default)]
pub struct TableVersion(u64);

/// What the last changes of a table were for, such as hosts or keys. Cheap to clone.
#[derive(Clone, Debug)]
pub struct ChangeLog<T>(RedBlackTreeMapSync<u64, T>);

impl<T> Default for ChangeLog<T> {
    fn default() -> Self {
        ChangeLog(RedBlackTreeMapSync::new_sync())
    }
}

impl<T: Clone> ChangeLog<T> {
    /// Adds a change of `item` in a table of `table_size` items.
    pub fn record(&mut self, item: &T, table_size: usize) {
        static NEXT: AtomicU64 = AtomicU64::new(1);
        self.0.insert_mut(NEXT.fetch_add(1, Ordering::Relaxed), item.clone());

        while self.0.size() > CHANGES_MIN.max(table_size / 2)
            && let Some(oldest) = self.0.first().map(|(number, _)| *number)
        {
            self.0.remove_mut(&oldest);
        }
    }

    /// The version of the table now.
    pub fn version(&self) -> TableVersion {
        TableVersion(self.0.last().map_or(0, |(number, _)| *number))
    }

    /// The items that may differ from those in the table of that version. `None` if all may.
    pub fn changed(&self, since: TableVersion) -> Option<HashSet<&T>>
    where
        T: Eq + Hash,
    {
        let later = self.0.range(since.0 + 1..).map(|(_, item)| item);
        self.0.contains_key(&since.0).then(|| later.collect())
    }
}

impl RouteTable {
    pub(crate) fn version(&self) -> TableVersion {
        self.log.version()
    }

    /// The hosts whose rules may differ from those in the table of that version. `None` if all may.
    pub(crate) fn changed_hosts(&self, since: TableVersion) -> Option<HashSet<&HostPattern>> {
        self.log.changed(since)
    }

    /// The rules of the [changed hosts](RouteTable::changed_hosts), each followed by its standby.
    pub(crate) fn changed_entries(&self, since: TableVersion) -> impl Iterator<Item = &Arc<Entry>> {
        let rules = self.changed_origins(since).into_iter().flat_map(|rules| rules.iter());
        rules.flat_map(|rule| std::iter::once(&rule.entry).chain(&rule.entry.standby))
    }

    /// Builds the indexes that requests need, so that no worker does. The table of that version has its own already.
    pub(crate) fn build_indexes(&self, since: TableVersion) {
        for rules in self.changed_origins(since).into_iter().filter(|rules| rules.needs_index()) {
            rules.index();
        }
    }

    /// The origins of the [changed hosts](RouteTable::changed_hosts).
    pub(super) fn changed_origins(&self, since: TableVersion) -> Vec<&Arc<Rules>> {
        match self.changed_hosts(since) {
            Some(hosts) => hosts.into_iter().flat_map(|host| self.origins_of(Some(host))).collect(),
            None => self.origins_of(None).collect(),
        }
    }
}
