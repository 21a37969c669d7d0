//! Services that are started and stopped on demand: how they are used on this node, and whether requests must wait.

use std::sync::Arc;
use std::sync::atomic::Ordering::{Acquire, Relaxed, Release, SeqCst};
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::time::Duration;

use arc_swap::{ArcSwap, ArcSwapOption};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::sync::{Notify, watch};

use super::Upstreams;
use crate::map::Map;

/// What the proxy needs to know about a service that is scaled on demand.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ScaledService {
    /// Its name in the [`ServiceTable`](crate::ServiceTable), in lower case.
    pub name: String,
    /// Requests are held even if the table has an endpoint, which may be about to stop.
    pub is_held: bool,
    /// How long a request is held.
    pub timeout: Duration,
    /// Parts of the `User-Agent` of monitors, in lower case. Their requests are no use of the service.
    pub monitors: Vec<String>,
    /// Why it does not start, if that is known. Clients get this text.
    pub reason: Option<String>,
    /// It has been starting for longer than `timeout`, so requests are held only briefly.
    pub has_failed: bool,
}

/// How a scaled service is used on one node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ServiceUsage {
    /// Open requests, streams and connections, including those that are held.
    pub in_flight: u64,
    /// Those that wait for an instance.
    pub held: u64,
    /// Open requests of monitors.
    pub monitors: u64,
    /// How many uses have begun so far.
    pub total: u64,
    /// How often all instances were found over the soft latency limit so far.
    pub slow_total: u64,
}

/// The counters of one service. They outlive changes of its settings.
#[derive(Default)]
pub(crate) struct ServiceState {
    pub(crate) settings: ArcSwap<ScaledService>,
    /// A request increments a counter and then reads this; the scaler sets this and then reads the counters. With `SeqCst`
    /// one of them sees the other, so no request goes to an instance that is stopped for being unused.
    pub(crate) is_held: AtomicBool,
    pub(crate) in_flight: AtomicU64,
    pub(crate) held: AtomicU64,
    pub(crate) monitors: AtomicU64,
    pub(crate) total: AtomicU64,
    pub(crate) slow_total: AtomicU64,
    /// How often `is_held` was cleared.
    starts: AtomicU64,
}

/// All scaled services of a proxy.
#[derive(Default)]
pub(crate) struct ScaledServices {
    pub(crate) by_name: ArcSwap<Map<String, Arc<ServiceState>>>,
    /// Rises when a service is added, removed or started.
    version: AtomicU64,
    writing: Mutex<()>,
    /// Notified when held requests may be able to continue.
    pub(crate) changed: watch::Sender<()>,
    /// Notified when a request is held.
    pub(crate) demand: Notify,
}

/// The scaled services of one route, cached.
#[derive(Default)]
pub(crate) struct ScaledCache {
    /// The version at which the route had none.
    none_at: AtomicU64,
    found: ArcSwapOption<RouteServices>,
}

/// The scaled services that the destinations of a route name.
pub(crate) struct RouteServices {
    pub(crate) services: Vec<Arc<ServiceState>>,
    /// Whether the route has no other destination.
    pub(crate) are_all: bool,
    version: u64,
    starts: u64,
}

/// Adds one to a counter of each scaled service of a route, until it is dropped.
pub(crate) struct UsageGuard {
    pub(crate) found: Arc<RouteServices>,
    counter: fn(&ServiceState) -> &AtomicU64,
}

impl UsageGuard {
    pub(crate) fn new(found: Arc<RouteServices>, counter: fn(&ServiceState) -> &AtomicU64) -> UsageGuard {
        for service in &found.services {
            counter(service).fetch_add(1, SeqCst);
        }
        UsageGuard { found, counter }
    }
}

impl Drop for UsageGuard {
    fn drop(&mut self) {
        for service in &self.found.services {
            (self.counter)(service).fetch_sub(1, SeqCst);
        }
    }
}

impl ScaledServices {
    pub(crate) fn contains(&self, name: &str) -> bool {
        self.by_name.load().contains_key(name)
    }

    pub(crate) fn set(&self, services: Vec<ScaledService>) {
        let _writing = self.writing.lock();
        let before = self.by_name.load_full();
        let mut is_new = before.len() != services.len();
        let (mut by_name, mut released) = (Map::default(), Vec::new());
        for service in services {
            is_new |= !before.contains_key(&service.name);
            let state = before.get(&service.name).cloned().unwrap_or_default();
            if service.is_held {
                state.is_held.store(true, SeqCst);
            } else if state.is_held.load(SeqCst) {
                state.starts.fetch_add(1, Relaxed);
                released.push(state.clone());
            }
            by_name.insert(service.name.clone(), state.clone());
            state.settings.store(Arc::new(service));
        }
        self.by_name.store(Arc::new(by_name));
        if is_new || !released.is_empty() {
            self.version.fetch_add(1, Release);
            for state in released {
                state.is_held.store(false, SeqCst);
            }
            self.changed.send_replace(());
        }
    }

    pub(crate) fn usage(&self) -> Vec<(String, ServiceUsage)> {
        let usage = |state: &ServiceState| ServiceUsage {
            in_flight: state.in_flight.load(SeqCst),
            held: state.held.load(SeqCst),
            monitors: state.monitors.load(SeqCst),
            total: state.total.load(SeqCst),
            slow_total: state.slow_total.load(Relaxed),
        };
        self.by_name.load().iter().map(|(name, state)| (name.clone(), usage(state))).collect()
    }

    /// Whether the route is known to have no scaled service. True for all routes until there is one.
    #[inline(always)]
    pub(crate) fn has_none(&self, upstreams: &Upstreams) -> bool {
        upstreams.scaled.none_at.load(Relaxed) == self.version.load(Relaxed)
    }

    /// The scaled services of a route. Calls `on_start` if one was started since the last call.
    #[inline(never)]
    pub(crate) fn find(&self, upstreams: &Upstreams, on_start: impl FnOnce()) -> Option<Arc<RouteServices>> {
        let (cache, version) = (&upstreams.scaled, self.version.load(Acquire));
        let before = cache.found.load_full();
        if before.as_ref().is_some_and(|found| found.version == version) {
            return before;
        }
        let by_name = self.by_name.load();
        let named = upstreams.list.iter().filter_map(|upstream| by_name.get(upstream.service()?));
        let mut services: Vec<Arc<ServiceState>> = named.cloned().collect();
        if services.is_empty() {
            cache.found.store(None);
            cache.none_at.store(version, Relaxed);
            return None;
        }
        let are_all = services.len() == upstreams.list.len();
        services.sort_by_key(Arc::as_ptr);
        services.dedup_by_key(|state| Arc::as_ptr(state));
        let starts = services.iter().map(|state| state.starts.load(Relaxed)).sum();
        if before.is_some_and(|found| found.starts != starts) {
            on_start();
        }
        let found = Arc::new(RouteServices { services, are_all, version, starts });
        cache.found.store(Some(found.clone()));
        Some(found)
    }
}
