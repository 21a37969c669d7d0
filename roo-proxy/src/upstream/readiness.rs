//! Whether the instances of a route accept connections, as requests and the prober have found.

use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use tokio::time::Instant;

use super::instance::{Cause, Chosen, Instance};
use super::{Up, Upstreams};

/// How long requests wait for a replacement task. It covers the three checks, 30 s apart, after which Docker by default calls a
/// new container unhealthy.
pub(crate) const REPLACEMENT_TIMEOUT: Duration = Duration::from_secs(120);

/// The state of one instance.
#[derive(Default)]
pub(crate) struct InstanceReadiness {
    /// It is a task that joined a ready instance, and gets no share until it has started.
    pub(super) is_newcomer: bool,
    /// It is a task of a route that had a ready instance before, so requests wait until it has started.
    pub(super) is_replacement: bool,
    has_started: AtomicBool,
    fails_probe: AtomicBool,
    /// A probe has succeeded after a failed connection.
    has_recovered: AtomicBool,
}

/// The state of one route.
#[derive(Default)]
pub(crate) struct RouteReadiness {
    /// Whether the prober connects to its tasks. It does not know TCP routes, dispatch and subrequests.
    pub(crate) has_prober: AtomicBool,
    /// Its only address has accepted a connection, which was made without creating the route's group.
    pub(crate) is_verified: AtomicBool,
    /// An instance of the route, or of a version before an edit, has accepted a connection.
    pub(super) was_ready: AtomicBool,
}

impl InstanceReadiness {
    pub(super) fn new(is_newcomer: bool, is_replacement: bool) -> InstanceReadiness {
        InstanceReadiness { is_newcomer, is_replacement, ..InstanceReadiness::default() }
    }

    /// Records that waiting for the instance is over: it has accepted a connection, or Roo may not connect to it.
    pub(crate) fn set_started(&self) {
        if !self.has_started.load(Relaxed) {
            self.has_started.store(true, Relaxed);
        }
    }

    pub(crate) fn fails_probe(&self) -> bool {
        self.fails_probe.load(Relaxed)
    }

    pub(crate) fn set_fails_probe(&self, fails: bool) {
        if self.fails_probe() != fails {
            self.fails_probe.store(fails, Relaxed);
        }
    }

    pub(crate) fn has_recovered(&self) -> bool {
        self.has_recovered.load(Relaxed)
    }
}

impl Instance {
    /// A response counts too, since it may have come on a pooled connection of another route.
    pub(crate) fn has_started(&self) -> bool {
        self.readiness.has_started.load(Relaxed) || self.has_answered()
    }

    /// Whether the last connection to it has failed.
    pub(crate) fn is_unreachable(&self, now: Instant) -> bool {
        self.is_refusing() || self.readiness.fails_probe() || self.is_out_unconnected(now)
    }

    /// Whether it has accepted a connection, and none has failed since.
    pub(crate) fn is_ready(&self, now: Instant) -> bool {
        self.has_started() && !self.is_unreachable(now)
    }

    /// Whether it is a replacement that has accepted no connection yet, and still has time to.
    pub(crate) fn is_starting_replacement(&self, now: Instant) -> bool {
        self.readiness.is_replacement && !self.has_started() && self.age(now) < REPLACEMENT_TIMEOUT
    }

    /// Why the last probe has failed, if it has.
    pub(crate) fn probe_error(&self) -> Option<String> {
        self.readiness.fails_probe().then(|| self.connect_error.lock().clone()).flatten().map(|error| error.text)
    }

    fn is_out_unconnected(&self, now: Instant) -> bool {
        self.is_out() && self.out(now).and_then(|out| out.cause).is_some_and(Cause::is_unconnected)
    }
}

impl Upstreams {
    /// Records a connection that the prober has made. Returns the new count if that ends an ejection. One for failed requests
    /// stays, since a connection says nothing about them.
    pub(crate) fn probe_succeeded(&self, instance: &Instance, now: Instant) -> Option<Up> {
        if let Some(health) =
            instance.health.as_ref().filter(|_| instance.readiness.is_newcomer && !instance.has_started())
        {
            health.restart_slow_start(now);
        }
        if instance.is_unreachable(now) {
            instance.readiness.has_recovered.store(true, Relaxed);
            self.evidence.record_instance_change(self.clock(now));
        }
        self.readiness.was_ready.store(true, Relaxed);
        instance.connected();
        instance.is_out_unconnected(now).then(|| self.answered(instance, Chosen::Probe, now)).flatten()
    }

    pub(super) fn was_ready(&self) -> bool {
        self.readiness.was_ready.load(Relaxed) || self.has_responded()
    }
}
