//! The routes of the dispatch listener: one per service, made by its first request.

use std::net::SocketAddr;
use std::sync::Arc;

use arc_swap::ArcSwap;
use roo_route::SERVICE_SUFFIX;

use super::Entry;
use crate::map;

/// The dispatch listener's address and routes.
pub(crate) struct Dispatch {
    address: Option<SocketAddr>,
    entries: ArcSwap<map::Shared<String, Arc<Entry>>>,
}

impl Dispatch {
    pub(crate) fn new(address: Option<SocketAddr>) -> Dispatch {
        Dispatch { address, entries: ArcSwap::from_pointee(map::shared()) }
    }

    /// Whether a connection with this local address came from the dispatch listener. The listener does not share its port,
    /// so no other socket can have accepted it.
    pub(crate) fn has_accepted(&self, local: SocketAddr) -> bool {
        self.address.is_some_and(|own| {
            own.port() == local.port()
                && own.is_ipv4() == local.is_ipv4()
                && (own.ip().is_unspecified() || own.ip() == local.ip())
        })
    }

    /// The route to a service that exists. `None` if the name cannot be that of a service.
    pub(crate) fn entry(&self, service: &str) -> Option<Arc<Entry>> {
        if let Some(entry) = self.entries.load().get(service) {
            return Some(entry.clone());
        }
        let new = Arc::new(new_entry(service)?);
        let before = self.entries.rcu(|entries| match entries.contains_key(service) {
            true => entries.clone(),
            false => Arc::new(entries.insert(service.to_owned(), new.clone())),
        });
        Some(before.get(service).cloned().unwrap_or(new))
    }

    pub(crate) fn entries(&self) -> Vec<Arc<Entry>> {
        self.entries.load().values().cloned().collect()
    }

    /// Drops the routes of services that no longer exist.
    pub(crate) fn retain(&self, exists: impl Fn(&str) -> bool) {
        for service in self.entries.load().keys().filter(|service| !exists(service)) {
            self.entries.rcu(|entries| Arc::new(entries.remove(service)));
        }
    }
}

fn new_entry(service: &str) -> Option<Entry> {
    let route = serde_json::json!({
        "to": [format!("http://{service}{SERVICE_SUFFIX}")], "balance": "latency", "strip_prefix": true,
    });
    let key = format!("dispatch:http/{service}/").parse().ok()?;
    Some(Entry::for_dispatch(format!("dispatch/{service}").into(), key, route.to_string().parse().ok()?))
}
