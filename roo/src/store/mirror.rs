//! In-memory copies of the keys under a prefix, decoded once and kept current by a watch.

use std::collections::BTreeMap;

use roo_kv::{Batch, Entry, Event, Key, Store, Watch};
use tokio_util::either::Either;

use super::loading::{Loading, Tracked};
use crate::process::essential;

/// The decoded entries under one key prefix. An entry's name is its key without the prefix.
pub(crate) struct Mirror<T> {
    prefix: &'static str,
    watch: Either<Watch, Tracked>,
    decode: Decode<T>,
    entries: BTreeMap<Key, T>,
}

type Decode<T> = Box<dyn Fn(&str, &Key, Entry) -> Option<T> + Send>;

impl<T: Send + 'static> Mirror<T> {
    /// Watches `prefix`. The mirror is empty until the first [`Self::update`], which loads all entries.
    ///
    /// `decode` gets the name, key and entry of each write. If it returns `None`, the name is left out, even if it had a
    /// valid value before.
    pub(crate) fn new(
        store: &Store,
        prefix: &'static str,
        decode: impl Fn(&str, &Key, Entry) -> Option<T> + Send + 'static,
    ) -> Self {
        Self { prefix, watch: Either::Left(store.watch(prefix)), decode: Box::new(decode), entries: BTreeMap::new() }
    }

    /// As [`Self::new`], for a cache that the node needs before it serves: see [`Loading::watch`].
    pub(crate) fn tracked(
        loading: &Loading,
        name: &'static str,
        prefix: &'static str,
        decode: impl Fn(&str, &Key, Entry) -> Option<T> + Send + 'static,
    ) -> Self {
        Self {
            prefix,
            watch: Either::Right(loading.watch(name, prefix)),
            decode: Box::new(decode),
            entries: BTreeMap::new(),
        }
    }

    /// Calls `publish` in a background task after the first load and after every change, until the store stops.
    pub(crate) fn spawn(mut self, mut publish: impl FnMut(&Self) + Send + 'static) {
        essential::spawn(async move {
            while self.update().await {
                publish(&self);
            }
        });
    }

    /// Waits for changes and applies all that are pending. Returns `false` once the store has stopped. Cancel safe.
    pub(crate) async fn update(&mut self) -> bool {
        let batch = match &mut self.watch {
            Either::Left(watch) => watch.next_all().await,
            Either::Right(tracked) => tracked.next_all().await,
        };
        let Ok(batch) = batch else { return false };
        apply(&mut self.entries, batch, |key, entry| (self.decode)(name(self.prefix, key), key, entry));
        true
    }

    /// Names and values, sorted by name.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (&str, &T)> {
        self.entries.iter().map(|(key, value)| (name(self.prefix, key), value))
    }

    /// Values, sorted by name.
    pub(crate) fn values(&self) -> impl Iterator<Item = &T> {
        self.entries.values()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }
}

/// Applies one batch of a watch to `entries`, for callers that own the watch. An entry that does not decode is removed.
pub(crate) fn apply<T>(entries: &mut BTreeMap<Key, T>, batch: Batch, decode: impl Fn(&Key, Entry) -> Option<T>) {
    if batch.reset {
        entries.clear();
    }
    for event in batch.events {
        let (value, key) = match event {
            Event::Put { key, entry, .. } => (decode(&key, entry), key),
            Event::Delete { key, .. } => (None, key),
        };
        match value {
            Some(value) => drop(entries.insert(key, value)),
            None => drop(entries.remove(&key)),
        }
    }
}

fn name<'a>(prefix: &str, key: &'a Key) -> &'a str {
    key.as_str().strip_prefix(prefix).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use bytes::Bytes;
    use roo_kv::{PutOptions, Secret};

    use super::*;
    use crate::store::testing;

    async fn put(store: &Store, key: &str, value: &'static str) {
        store.put(Key::try_new(key).unwrap(), Bytes::from(value), PutOptions::default()).await.unwrap();
    }

    async fn wait_for(mirror: &mut Mirror<u8>, expected: &[(&str, &u8)]) {
        while mirror.iter().collect::<Vec<_>>() != expected {
            assert!(tokio::time::timeout(std::time::Duration::from_secs(60), mirror.update()).await.unwrap());
        }
    }

    #[tokio::test]
    async fn a_mirror_holds_the_valid_entries_of_its_prefix() {
        let dir = tempfile::tempdir().unwrap();
        let store = testing::start(dir.path(), Secret::from_text("the secret of this test").unwrap()).await;
        put(&store, "n/a", "1").await;
        put(&store, "other", "9").await;
        let mut mirror = Mirror::new(&store, "n/", |_, _, entry| String::from_utf8_lossy(&entry.value).parse().ok());
        wait_for(&mut mirror, &[("a", &1)]).await;

        put(&store, "n/b", "2").await;
        put(&store, "n/a", "not a number").await;
        wait_for(&mut mirror, &[("b", &2)]).await;

        let reset = Batch { reset: true, events: Vec::new(), revision: store.status().revision };
        apply(&mut mirror.entries, reset, |_, _| None);
        assert!(mirror.is_empty());
        store.shutdown().await;
    }
}
