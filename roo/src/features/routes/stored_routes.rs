//! The stored routes at one revision, and which of them differ from those at an earlier one.

use std::collections::HashSet;
use std::ops::Deref;

use roo_kv::Key;
use roo_proxy::ChangeLog;
use roo_route::SWARM_SOURCE_PREFIX;
use roo_route::policy::PolicyName;
use rpds::{RedBlackTreeMapSync, RedBlackTreeSetSync};

use super::Stored;
use super::targets::Target;

/// All routes at one revision, by key. Cheap to clone.
#[derive(Clone, Debug, Default)]
pub(crate) struct Routes {
    by_key: RedBlackTreeMapSync<Key, Stored>,
    log: ChangeLog<Key>,
    /// The [ID](Target::id) of each target of a route, with the route's key. `None` sorts before all keys, for searches.
    by_target: RedBlackTreeSetSync<(String, Option<Key>)>,
    /// Each policy that a route names, in the same way.
    by_policy: RedBlackTreeSetSync<(PolicyName, Option<Key>)>,
    /// How many come from the labels of Swarm services.
    from_swarm: usize,
}

impl Routes {
    pub(crate) fn insert(&mut self, key: Key, stored: Stored) {
        self.from_swarm -= usize::from(self.has_source(&key, SWARM_SOURCE_PREFIX));
        self.remove_from_indexes(&key);
        for target in stored.route().into_iter().flat_map(Target::of_route) {
            self.by_target.insert_mut((target.id, Some(key.clone())));
        }
        for policy in stored.route().into_iter().flat_map(|route| &route.settings().policies) {
            self.by_policy.insert_mut((policy.clone(), Some(key.clone())));
        }
        self.by_key.insert_mut(key.clone(), stored);
        self.from_swarm += usize::from(self.has_source(&key, SWARM_SOURCE_PREFIX));
        self.log.record(&key, self.by_key.size());
    }

    pub(crate) fn remove(&mut self, key: &Key) {
        self.from_swarm -= usize::from(self.has_source(key, SWARM_SOURCE_PREFIX));
        self.remove_from_indexes(key);
        self.by_key.remove_mut(key);
        self.log.record(key, self.by_key.size());
    }

    fn remove_from_indexes(&mut self, key: &Key) {
        let Some(route) = self.by_key.get(key).and_then(Stored::route) else { return };
        for target in Target::of_route(route) {
            self.by_target.remove_mut(&(target.id, Some(key.clone())));
        }
        for policy in &route.settings().policies {
            self.by_policy.remove_mut(&(policy.clone(), Some(key.clone())));
        }
    }

    /// The keys of the routes that name a policy, sorted.
    pub(crate) fn naming(&self, policy: &PolicyName) -> Vec<&Key> {
        let entries = self.by_policy.range((policy.clone(), None)..).take_while(|(name, _)| name == policy);
        entries.filter_map(|(_, key)| key.as_ref()).collect()
    }

    /// The keys of the routes that lead to `target`, to something in it, or to something that contains it.
    pub(super) fn with_target<'a>(&'a self, target: &'a Target) -> impl Iterator<Item = &'a Key> {
        let from = move |id: &str| self.by_target.range((id.to_owned(), None)..);
        let inner = from(&target.id).take_while(|(id, _)| id.starts_with(&target.id));
        let outer = target.parents().flat_map(move |parent| from(parent).take_while(move |(id, _)| id == parent));
        inner.chain(outer).filter_map(|(_, key)| key.as_ref())
    }

    /// The keys that were written or removed since `before`. `None` if any key may have been.
    pub(crate) fn changed_keys(&self, before: &Routes) -> Option<HashSet<&Key>> {
        self.log.changed(before.log.version())
    }

    /// Whether the route under `key` has a `source` that starts with `prefix`.
    pub(crate) fn has_source(&self, key: &Key, prefix: &str) -> bool {
        self.by_key.get(key).and_then(Stored::source).is_some_and(|source| source.starts_with(prefix))
    }

    /// Whether any route comes from the labels of a Swarm service.
    pub(crate) fn has_swarm_routes(&self) -> bool {
        self.from_swarm > 0
    }
}

impl Deref for Routes {
    type Target = RedBlackTreeMapSync<Key, Stored>;

    fn deref(&self) -> &Self::Target {
        &self.by_key
    }
}

#[cfg(test)]
impl Routes {
    /// Writes a document under `key`.
    pub(crate) fn put(&mut self, key: &str, document: &str) {
        let origin: roo_route::Origin = "a.example:https".parse().expect("an origin");
        let route = roo_route::Route::parse(document.as_bytes()).expect("a route");
        let stored = Stored { revision: roo_kv::Revision(1), served: None, parsed: Ok((origin, route)) };
        self.insert(key.parse().expect("a key"), stored);
    }
}

#[cfg(test)]
impl FromIterator<(Key, Stored)> for Routes {
    fn from_iter<I: IntoIterator<Item = (Key, Stored)>>(all: I) -> Self {
        let mut routes = Routes::default();
        for (key, stored) in all {
            routes.insert(key, stored);
        }
        routes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const OF_SERVICE: &str = r#"{"to":["http://web:80"],"source":"docker:web"}"#;

    #[test]
    fn a_reader_gets_only_the_changed_keys() {
        let mut before = Routes::default();
        for number in 0..100 {
            before.put(&number.to_string(), "http://web:80");
        }

        let mut after = before.clone();
        after.put("new", "http://web:80");
        after.remove(&"7".parse().expect("a key"));
        assert_eq!(after.changed_keys(&before).map(|keys| keys.len()), Some(2));
        assert_eq!(after.changed_keys(&after).map(|keys| keys.len()), Some(0));
        assert_eq!(after.changed_keys(&Routes::default()), None);
    }

    #[test]
    fn routes_of_the_swarm_are_counted_through_replacements_and_removals() {
        let mut routes = Routes::default();
        for key in ["a", "a", "b"] {
            routes.put(key, OF_SERVICE);
        }
        routes.put("a", "http://web:80");
        assert!(routes.has_swarm_routes());

        for _ in 0..2 {
            routes.remove(&"b".parse().expect("a key"));
            assert!(!routes.has_swarm_routes());
        }
    }
}
