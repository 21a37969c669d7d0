//! The routes that have health checks or slow start.

use std::collections::HashMap;
use std::sync::Arc;

use roo_route::HostPattern;

use crate::router::{Entry, RouteTable, TableVersion};

#[derive(Default)]
pub(super) struct Tracked {
    seen: TableVersion,
    by_host: HashMap<HostPattern, Vec<Arc<Entry>>>,
}

impl Tracked {
    /// Takes in the hosts that have changed, and calls `renew` for each of their tracked routes.
    pub(super) fn follow(&mut self, routes: &RouteTable, renew: impl Fn(&Entry)) {
        let since = std::mem::replace(&mut self.seen, routes.version());
        let former: Vec<_> = match routes.changed_hosts(since) {
            Some(hosts) => hosts.into_iter().filter_map(|host| self.by_host.remove(host)).collect(),
            None => std::mem::take(&mut self.by_host).into_values().collect(),
        };

        for entry in routes.changed_entries(since).filter(|entry| entry.upstreams.tracks_health()) {
            let Some(key) = &entry.key else { continue };
            renew(entry);
            self.by_host.entry(key.origin.host.clone()).or_default().push(entry.clone());
        }

        // The former routes keep the states of their instances alive until the new groups have them.
        drop(former);
    }

    pub(super) fn entries(&self) -> impl Iterator<Item = &Arc<Entry>> {
        self.by_host.values().flatten()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.by_host.is_empty()
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use super::*;
    use crate::router::visits;

    #[test]
    fn a_write_is_taken_in_without_a_visit_of_other_hosts() {
        let origin = |number: usize| format!("{number}.a.test:http").parse().unwrap();
        let checked = || r#"{"to": "http://up", "health": {"path": "/"}}"#.parse().unwrap();
        let mut table = RouteTable::new((0..100).map(|number| (origin(number), checked())));
        let mut tracked = Tracked::default();
        tracked.follow(&table, |_| {});
        assert_eq!(tracked.entries().count(), 100);

        table.remove(&origin(0));
        table.set(&origin(1), "http://up".parse().unwrap());
        table.set(&origin(100), checked());
        assert_eq!(visits::of(|| tracked.follow(&table, |entry| assert_eq!(&*entry.origin, "100.a.test:http"))), 2);
        assert_eq!(tracked.entries().count(), 99);
        assert!(tracked.entries().all(|entry| table.is_current(entry)));

        tracked.follow(&RouteTable::default(), |_| {});
        assert!(tracked.is_empty());
    }
}
