//! A protected route stays while another route inherits from it, although its container, service or lease is gone.
//!
//! `/` has a password, and another container serves `/api`. When the first container is removed, `/` is replaced by a *kept*
//! route, which answers 503 and has the same password. So `/api` does not become public. The kept route ends with a confirmed
//! write, or when nothing inherits from it any more.
//!
//! The writers of labels store a kept route in place of their deletion. The end of a lease deletes a route by itself, so each
//! node then serves the kept route from memory, until one of them has stored it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use roo_kv::{Error, Key, LeaseId, Op, Revision, Store, Txn};
use roo_route::policy::{Maintenance, Settings};
use roo_route::{Restrictions, Route, Switch};
use tokio::sync::{mpsc, watch};
use tokio::time::Instant;

use super::{State, value};
use crate::store::vault::Vault;
use crate::store::{as_seen, keys};

/// The `source` of a kept route is this and its former source.
const SOURCE_PREFIX: &str = "kept:";

/// A container that inherits may be replaced within this time, without ending the protection.
const UNUSED_FOR: Duration = Duration::from_secs(10);

const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// The kept route that replaces `route`.
pub(crate) fn of(route: &Route) -> Route {
    let own = route.settings();
    let settings = Settings {
        matching: own.matching.clone(),
        priority: own.priority,
        weight: own.weight,
        policies: own.policies.clone(),
        respond: own.respond.clone().filter(|_| route.is_block()),
        maintenance: if route.is_block() { Switch::Unset } else { Switch::On(Maintenance::default()) },
        ..Settings::default()
    };

    let mut kept = Route {
        source: Some(format!("{SOURCE_PREFIX}{}", route.source.as_deref().unwrap_or("lease"))),
        scoped: route.scoped.clone(),
        settings: Some(Box::new(settings)),
        ..Route::default()
    };
    kept.copy_restrictions(route, Restrictions::all());
    kept.set_origin_settings(&route.origin_settings());

    // A closed route has lost its protection with its other settings.
    if own.closed.is_some() && !kept.restrictions().refuses_strangers() {
        kept.settings_mut().allow_clients = Some(Vec::new());
    }
    kept
}

/// For a kept route, the `source` that it had before, or `lease`. Once a user gives it a destination, it is an ordinary route.
pub(crate) fn former_source(route: &Route) -> Option<&str> {
    route.source.as_deref()?.strip_prefix(SOURCE_PREFIX).filter(|_| route.upstreams().next().is_none())
}

/// Whether labels may replace the `stored` route with `new` because it is a kept one: their service is back, or the new one
/// is protected too.
pub(crate) fn yields_to(stored: &Route, new: &Route) -> bool {
    former_source(stored).is_some_and(|former| new.source.as_deref() == Some(former) || new.refuses_strangers())
}

/// What the builder of the route table knows about kept routes.
#[derive(Default)]
pub(super) struct Kept {
    /// The leases of the stored routes that others may inherit from.
    leases: BTreeMap<Key, LeaseId>,
    stored: BTreeSet<Key>,
    pending: Pending,
}

/// The writes that [`write_pending`] has to make.
#[derive(Clone, Default, PartialEq)]
pub(super) struct Pending {
    /// The kept routes that are served from memory, each with the lease of the deleted route.
    unstored: BTreeMap<Key, (Route, LeaseId)>,
    /// The stored ones that nothing inherits from, and since when.
    unused: BTreeMap<Key, (Revision, Instant)>,
}

impl Kept {
    pub(super) fn on_put(&mut self, key: &Key, route: Option<&Route>, lease: Option<LeaseId>) {
        self.forget(key);

        let Some(route) = route else { return };
        if former_source(route).is_some() {
            self.stored.insert(key.clone());
        }
        if let Some(lease) = lease.filter(|_| route.is_protected() || route.is_block()) {
            self.leases.insert(key.clone(), lease);
        }
    }

    /// Returns the route to serve in place of the `deleted` one, until [`Kept::update`] knows whether another inherits from it.
    pub(super) fn on_delete(&mut self, key: &Key, deleted: Option<&Route>) -> Option<Route> {
        let lease = self.leases.get(key).copied();
        self.forget(key);

        let (route, lease) = deleted.map(of).zip(lease)?;
        self.pending.unstored.insert(key.clone(), (route.clone(), lease));
        Some(route)
    }

    /// A snapshot does not say why a route is gone. It may be that of a restore.
    pub(super) fn on_reset(&mut self) {
        self.leases.clear();
    }

    /// Returns whether a kept route was served from memory under `key`.
    pub(super) fn release(&mut self, key: &Key) -> bool {
        self.pending.unstored.remove(key).is_some()
    }

    fn forget(&mut self, key: &Key) {
        self.leases.remove(key);
        self.stored.remove(key);
        self.release(key);
    }

    /// Call it after each change of the table. Returns the keys that need no longer be served from memory.
    pub(super) fn update(&mut self, state: &State) -> Vec<Key> {
        let is_unused = |key: &Key| keys::rule_of(key.as_str()).is_none_or(|rule| state.table.heirs(&rule).is_empty());

        let mut unused = BTreeMap::new();
        for key in self.stored.iter().filter(|key| is_unused(key)) {
            let since = self.pending.unused.get(key).map_or_else(Instant::now, |(_, since)| *since);
            unused.extend(state.routes.get(key).map(|stored| (key.clone(), (stored.revision, since))));
        }
        self.pending.unused = unused;

        self.pending.unstored.keys().filter(|key| is_unused(key)).cloned().collect()
    }

    pub(super) fn pending(&self) -> &Pending {
        &self.pending
    }
}

/// Stores and removes kept routes. `removed` gets the keys of routes that a user has deleted while their leases went on.
pub(super) async fn write_pending(
    store: Store,
    vault: Arc<Vault>,
    mut changes: watch::Receiver<Pending>,
    removed: mpsc::Sender<Key>,
) {
    loop {
        let pending = changes.borrow_and_update().clone();

        for (key, (route, lease)) in &pending.unstored {
            match store.lease(*lease).await {
                Ok(_) => drop(removed.send(key.clone()).await),
                Err(Error::LeaseNotFound { .. }) => store_kept(&store, &vault, key, route).await,
                Err(error) => tracing::debug!(%key, %error, "cannot tell whether a route's lease has ended; retrying"),
            }
        }
        for (key, (revision, _)) in pending.unused.iter().filter(|(_, (_, since))| since.elapsed() >= UNUSED_FOR) {
            write(&store, key, Some(*revision), Op::Delete { key: key.clone() }).await;
        }

        tokio::select! {
            changed = changes.changed() => if changed.is_err() { return },
            () = tokio::time::sleep(RETRY_INTERVAL), if pending != Pending::default() => {}
        }
    }
}

async fn store_kept(store: &Store, vault: &Vault, key: &Key, route: &Route) {
    match value::encode(vault, key, route) {
        Ok(value) => write(store, key, None, Op::Put { key: key.clone(), value, lease: None }).await,
        Err(error) => tracing::warn!(%key, %error, "cannot encrypt a kept route; retrying"),
    }
}

/// All nodes try the same write, and the first one makes it.
async fn write(store: &Store, key: &Key, seen: Option<Revision>, op: Op) {
    let txn = Txn { compare: vec![as_seen(key, seen)], success: vec![op], failure: Vec::new() };
    if let Err(error) = store.txn(txn).await {
        tracing::debug!(%key, %error, "cannot write a kept route; retrying");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_kept_route_that_gets_a_destination_is_kept_no_longer() {
        let leased: Route = r#"{"to": "http://app", "allow_clients": ["10.0.0.0/8"]}"#.parse().expect("a route");
        let mut kept = of(&leased);
        assert_eq!(former_source(&kept), Some("lease"));

        kept.to = leased.to;
        assert_eq!(former_source(&kept), None);
    }
}
