//! The prober: runs the active health checks of all routes, and advances slow start. A node has one, on its first worker.
//!
//! The interval between checks varies randomly by 10 %.

pub(super) mod check;
mod grpc;
mod tracked;

use std::collections::HashMap;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::Semaphore;
use tokio::time::Instant;
use tokio_util::task::AbortOnDropHandle;

use self::tracked::Tracked;
use super::pick;
use crate::router::Entry;
use crate::telemetry::metrics;
use crate::upstream::instance::Instance;
use crate::worker::Worker;

/// How soon the prober notices new routes, new instances and the next step of slow start.
const TICK: Duration = Duration::from_millis(200);

/// Checks in flight on a node.
const CHECKS_MAX: usize = 1024;

/// The task that checks an instance, by the instance's address in memory. The task keeps the instance alive.
type Tasks = HashMap<*const Instance, AbortOnDropHandle<()>>;

/// Runs until it is dropped. Sleeps while no route has health checks or slow start.
pub(crate) async fn run(worker: Rc<Worker>) {
    let mut changes = worker.shared.routes_changed.subscribe();
    let (permits, mut tasks) = (Rc::new(Semaphore::new(CHECKS_MAX)), Tasks::new());
    let mut tracked = Tracked::default();
    loop {
        tracked.follow(&worker.shared.routes.load(), |entry| pick::renew(&worker, entry));
        loop {
            tasks = update(&worker, &tracked, &permits, tasks);
            tokio::time::sleep(TICK).await;
            if tracked.is_empty() || changes.has_changed().unwrap_or_default() {
                break;
            }
        }
        let _ = changes.changed().await;
    }
}

/// Brings the groups up to date, and returns one task for each instance that is checked.
fn update(worker: &Rc<Worker>, tracked: &Tracked, permits: &Rc<Semaphore>, mut former: Tasks) -> Tasks {
    let mut tasks = Tasks::new();
    for entry in tracked.entries() {
        pick::renew(worker, entry);
        let group = entry.upstreams.group();
        let checked = group.iter().filter(|_| entry.health_check().is_some());
        for instance in checked.flat_map(|group| &group.members).map(|member| &member.instance) {
            let start = || {
                let task = monitor(worker.clone(), entry.clone(), instance.clone(), permits.clone());
                AbortOnDropHandle::new(tokio::task::spawn_local(task))
            };
            let key = Arc::as_ptr(instance);
            tasks.entry(key).or_insert_with(|| former.remove(&key).unwrap_or_else(start));
        }
    }
    tasks
}

/// Checks one instance at its route's interval.
async fn monitor(worker: Rc<Worker>, entry: Arc<Entry>, instance: Arc<Instance>, permits: Rc<Semaphore>) {
    let (Some(settings), Some(health)) = (entry.health_check(), &instance.health) else { return };
    let (route, destination, address) = (&entry.origin, &instance.upstream.url, &instance.address);
    loop {
        let result = {
            let _permit = permits.acquire().await;
            Box::pin(check::run(&worker, &entry, settings, &instance)).await
        };
        metrics::health_check(route, result.is_ok());
        let is_passing = result.is_ok() && !check::is_other_port(settings, &instance);
        if health.record(result.clone(), (settings.rise, settings.fall), Instant::now()) {
            match result.map_err(|failure| failure.text) {
                Ok(()) => tracing::info!(%route, %destination, %address, "an instance passes its health checks again"),
                Err(cause) => {
                    tracing::warn!(%route, %destination, %address, cause, "an instance fails its health checks")
                }
            }
        }
        pick::renew(&worker, &entry);
        if is_passing && entry.upstreams.group().as_deref().is_some_and(|group| group.taking() > 0) {
            entry.upstreams.end_outage();
        }
        // With jitter, so that the nodes do not check in step.
        let interval = health.interval(settings.interval, Instant::now());
        tokio::time::sleep(interval.mul_f64(0.9 + 0.2 * fastrand::f64())).await;
    }
}
