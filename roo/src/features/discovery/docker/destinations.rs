//! The names in the destinations of all routes that may be services of the Swarm.

use std::collections::{BTreeMap, BTreeSet};

use roo_kv::Key;
use roo_route::Route;

use super::instances::service_of;
use crate::features::routes::{Routes, Stored};

/// Follows the routes, and reads only those that have changed.
#[derive(Default)]
pub(super) struct Destinations {
    routes: Routes,
    /// How many destinations in `routes` have each name. Never 0.
    counts: BTreeMap<String, usize>,
    /// How many keys were read.
    #[cfg(test)]
    visits: usize,
}

impl Destinations {
    pub(super) fn names(&self) -> BTreeSet<String> {
        self.counts.keys().cloned().collect()
    }

    /// Takes the routes as they are `now`. Returns whether the names may have changed.
    pub(super) fn update(&mut self, now: &Routes) -> bool {
        let before = std::mem::replace(&mut self.routes, now.clone());
        let Some(keys) = now.changed_keys(&before) else {
            self.counts.clear();
            for key in now.keys() {
                self.replace(key, &Routes::default(), now);
            }
            return true;
        };

        let mut has_changed = false;
        for key in keys {
            has_changed |= self.replace(key, &before, now);
        }
        has_changed
    }

    /// Counts the new route under `key` in place of the old one. Returns whether a name has come or gone.
    fn replace(&mut self, key: &Key, before: &Routes, now: &Routes) -> bool {
        #[cfg(test)]
        {
            self.visits += 1;
        }

        let mut has_changed = false;
        for name in names_of(now, key) {
            let count = self.counts.entry(name).or_default();
            has_changed |= *count == 0;
            *count += 1;
        }

        for name in names_of(before, key) {
            let Some(count) = self.counts.get_mut(&name) else { continue };
            *count -= 1;
            if *count == 0 {
                self.counts.remove(&name);
                has_changed = true;
            }
        }
        has_changed
    }
}

fn names_of(routes: &Routes, key: &Key) -> Vec<String> {
    let route = routes.get(key).and_then(Stored::route);
    route.into_iter().flat_map(Route::destinations).filter_map(service_of).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_tasks_of_services_that_routes_lead_to_are_wanted() {
        let mut routes = Routes::default();
        routes.put("a", "http://shop_web:80");
        routes.put("b", "http://tasks.Shop_Next.:80");
        routes.put("c", "http://api.service.roo");
        routes.put("d", "http://db.example:80");
        routes.put("e", "http://10.0.0.1");

        let mut destinations = Destinations::default();
        assert!(destinations.update(&routes));
        assert_eq!(Vec::from_iter(destinations.names()), ["api", "shop_next", "shop_web"]);
    }

    #[test]
    fn a_write_reads_one_route() {
        let mut routes = Routes::default();
        for number in 0..100 {
            routes.put(&number.to_string(), "http://web:80");
        }
        let mut destinations = Destinations::default();
        destinations.update(&routes);

        for (key, to, has_changed, names) in [
            ("1", Some("http://api:80"), true, &["api", "web"][..]),
            ("1", Some("http://api:81"), false, &["api", "web"]),
            ("2", Some("http://api:80"), false, &["api", "web"]),
            ("1", None, false, &["api", "web"]),
            ("2", Some("http://web:80"), true, &["web"]),
        ] {
            match to {
                Some(to) => routes.put(key, to),
                None => routes.remove(&key.parse().expect("a key")),
            }
            destinations.visits = 0;
            assert_eq!(destinations.update(&routes), has_changed, "{key}: {to:?}");
            assert_eq!(destinations.visits, 1);
            assert_eq!(Vec::from_iter(destinations.names()), names);
        }
    }
}
