//! A bounded cache of one worker for credentials that were verified.

use std::hash::Hash;

use crate::config::machine::WorkerLimits;
use crate::map::Map;

/// Two generations. When the newer one is full, the older one is dropped; a hit moves an item to the newer one.
pub(super) struct Cache<K, V> {
    newer: Map<K, (V, usize)>,
    older: Map<K, (V, usize)>,
    newer_bytes: usize,
}

impl<K, V> Default for Cache<K, V> {
    fn default() -> Cache<K, V> {
        Cache { newer: Map::default(), older: Map::default(), newer_bytes: 0 }
    }
}

impl<K: Copy + Eq + Hash, V: Clone> Cache<K, V> {
    pub(super) fn get(&mut self, key: K) -> Option<V> {
        if let Some((value, _)) = self.newer.get(&key) {
            return Some(value.clone());
        }
        let (value, heap_bytes) = self.older.remove(&key)?;
        self.insert(key, value.clone(), heap_bytes);
        Some(value)
    }

    /// Adds a value that owns `heap_bytes`.
    pub(super) fn insert(&mut self, key: K, value: V, heap_bytes: usize) {
        if self.newer_bytes >= generation_bytes_max() {
            self.older = std::mem::take(&mut self.newer);
            self.newer_bytes = 0;
        }
        self.newer_bytes += heap_bytes + ITEM_BYTES;
        self.newer.insert(key, (value, heap_bytes));
    }
}

fn generation_bytes_max() -> usize {
    WorkerLimits::current().credential_cache_bytes / 2
}

/// An estimate of what an item takes in the table and in the allocator.
const ITEM_BYTES: usize = 256;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_is_bounded_and_keeps_what_is_used() {
        let mut cache = Cache::default();
        for key in 0..1000 {
            cache.insert(key, key, generation_bytes_max() / 10);
            assert_eq!(cache.get(0), Some(0));
            assert!(cache.newer.len() + cache.older.len() <= 20);
        }
        assert_eq!((cache.get(1), cache.get(999)), (None, Some(999)));
    }
}
