//! Counts the use of scaled services, and holds requests and connections until one has an instance.

use std::sync::Arc;
use std::sync::atomic::Ordering::{Relaxed, SeqCst};
use std::time::Duration;

use tokio::time::{Instant, sleep_until};

use super::pick;
use crate::router::Entry;
pub(crate) use crate::upstream::scaled::UsageGuard;
use crate::upstream::scaled::{RouteServices, ServiceState};
use crate::worker::Worker;

/// Requests and connections that a node holds for one service.
const HELD_MAX: u64 = 4096;

/// How long a request is held for a service that has failed to start.
pub(crate) const BRIEF_WAIT: Duration = Duration::from_secs(1);

/// Why a request got no instance.
#[derive(Debug, thiserror::Error)]
pub(crate) enum WakeError {
    #[error("the service did not start{}", .reason.as_ref().map_or(" in time".to_owned(), |reason| format!(": {reason}")))]
    NotStarted { reason: Option<String> },
    #[error("the service is starting, and too many requests are waiting for it")]
    QueueFull,
    #[error("the service is starting, and this node is shutting down")]
    Stopping,
}

impl WakeError {
    /// Whether the request goes on, since the route's standby may serve it.
    pub(crate) fn yields_to_standby(&self, entry: &Entry) -> bool {
        matches!(self, WakeError::NotStarted { .. }) && entry.standby.is_some()
    }
}

/// The scaled services that the route leads to.
#[inline(always)]
pub(crate) fn services(worker: &Worker, entry: &Entry) -> Option<Arc<RouteServices>> {
    let scaled = &worker.shared.scaled;
    if scaled.has_none(&entry.upstreams) {
        return None;
    }
    // A container that is started again may get its old address, but it is a new instance.
    scaled.find(&entry.upstreams, || pick::reset(worker, entry))
}

#[inline(always)]
pub(crate) fn is_scaled(worker: &Worker, entry: &Entry) -> bool {
    services(worker, entry).is_some()
}

/// Keeps the route's scaled services awake until the result is dropped. Call [`ready`] next.
pub(crate) fn begin(worker: &Worker, entry: &Entry) -> Option<UsageGuard> {
    let begun = UsageGuard::new(services(worker, entry)?, |service| &service.in_flight);
    for service in &begun.found.services {
        service.total.fetch_add(1, SeqCst);
    }
    Some(begun)
}

/// As [`begin`], but it only delays a stop and does not restart the idle time.
pub(crate) fn begin_monitor(found: Arc<RouteServices>) -> UsageGuard {
    UsageGuard::new(found, |service| &service.monitors)
}

/// Counts a queued request as load, for autoscaling.
pub(crate) fn begin_queued(worker: &Worker, entry: &Entry) -> Option<UsageGuard> {
    Some(UsageGuard::new(services(worker, entry)?, |service| &service.in_flight))
}

/// Reports that all instances are over the soft latency limit, so that another one is started.
pub(crate) fn report_slow(worker: &Worker, entry: &Entry) {
    for service in services(worker, entry).iter().flat_map(|found| &found.services) {
        service.slow_total.fetch_add(1, Relaxed);
    }
}

/// Whether a request can be forwarded now.
pub(crate) fn is_ready(worker: &Worker, entry: &Entry) -> bool {
    let Some(found) = services(worker, entry) else { return true };
    let table = worker.shared.services.load();
    let runs = |service: &Arc<ServiceState>| {
        !service.is_held.load(SeqCst)
            && table.endpoints(&service.settings.load().name).iter().any(|endpoint| !endpoint.stopping)
    };
    let is_ready = !found.are_all || found.services.iter().any(runs);
    // Notices a start that came after the first look-up.
    services(worker, entry);
    is_ready
}

/// When a request that arrives now stops waiting. `None` if it need not wait.
pub(crate) fn deadline(worker: &Worker, entry: &Entry) -> Option<Instant> {
    let found = services(worker, entry).filter(|_| !is_ready(worker, entry))?;
    Some(Instant::now() + timeout(&found))
}

fn timeout(found: &RouteServices) -> Duration {
    found.services.iter().map(|service| service.settings.load().timeout).max().unwrap_or_default()
}

/// The error for a route whose services have all failed to start.
pub(crate) fn failure(found: &RouteServices) -> Option<WakeError> {
    found.services.iter().all(|service| service.settings.load().has_failed).then(|| not_started(found))
}

fn not_started(found: &RouteServices) -> WakeError {
    WakeError::NotStarted { reason: found.services.iter().find_map(|service| service.settings.load().reason.clone()) }
}

/// Wakes the route's services if none has an instance, and waits for one. Cancel safe.
///
/// # Errors
///
/// If there is none within the service's timeout, too many wait already, or the proxy stops.
pub(crate) async fn ready(worker: &Worker, entry: &Entry) -> Result<(), WakeError> {
    if is_ready(worker, entry) {
        return Ok(());
    }
    let Some(found) = services(worker, entry) else { return Ok(()) };
    let _held = UsageGuard::new(found.clone(), |service| &service.held);
    if found.services.iter().any(|service| service.held.load(Relaxed) > HELD_MAX) {
        return Err(WakeError::QueueFull);
    }
    let mut changes = worker.shared.scaled.changed.subscribe();
    worker.shared.scaled.demand.notify_one();
    let timeout = timeout(&found);
    let deadline = Instant::now() + if failure(&found).is_some() { BRIEF_WAIT.min(timeout) } else { timeout };
    while !is_ready(worker, entry) {
        tokio::select! {
            _ = changes.changed() => {}
            () = sleep_until(deadline) => return Err(not_started(&found)),
            () = worker.stop.cut.cancelled() => return Err(WakeError::Stopping),
        }
    }
    Ok(())
}
