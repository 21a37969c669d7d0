//! Compares the latency of a response with the limits of its service.

use std::time::Duration;

use tokio::time::Instant;

use super::pick::Picked;
use super::wake;
use crate::router::Entry;
use crate::upstream::instance::{Cause, Chosen};
use crate::upstream::limits::LatencyLimit;
use crate::worker::Worker;

/// Records a response on a route with latency limits. Returns whether the instance is ejected for being too slow.
#[inline(never)]
pub(super) fn record(worker: &Worker, entry: &Entry, picked: &Picked, latency: Duration, now: Instant) -> bool {
    let (instance, group) = (picked.instance(), entry.upstreams.group());
    let Some(group) = group.as_deref() else { return false };
    if picked.chosen == Chosen::Probe {
        // Otherwise a recovered instance would be avoided until its peak has decayed.
        instance.latency.reset();
    }
    instance.latency.record(latency, instance.age(now));
    instance.slowness.record(latency, group.limits_of(instance));
    let Some(limit) = instance.slowness.exceeded() else { return false };
    entry.measures().slow_response(&entry.origin, limit);
    if group.are_all_slow(instance) {
        wake::report_slow(worker, entry);
    }
    if limit == LatencyLimit::Soft {
        return false;
    }
    let ejections = || instance.out(now).filter(|out| out.cause == Some(Cause::Slow)).map(|out| out.ejections);
    let before = instance.is_out().then(ejections).flatten();
    let Some(up) = entry.upstreams.over_hard_limit(instance, picked.chosen, now) else { return false };
    entry.measures().up(up);
    let after = ejections();
    if after > before {
        entry.measures().ejected(&entry.origin, Cause::Slow);
    }
    after.is_some()
}
