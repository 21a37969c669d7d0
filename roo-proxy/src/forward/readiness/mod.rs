//! Connects to new tasks, and to instances that have refused a connection, until they accept one. A node does so on its first
//! worker. A failure ejects nothing, so requests get the errors that they would get without it.
//!
//! A new task or container is tested at once, and an instance that refused a request when its ejection allows the next
//! probe. Any other instance without a request is tested 10 to 15 s after its route was written, or for a DNS name only
//! after a request or `roo doctor`. Routes to the same address share one test. UDP routes are not tested.

mod on_demand;
mod probe;

use std::collections::HashMap;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use tokio::sync::Semaphore;
use tokio::task::spawn_local;
use tokio::time::{Instant, sleep, sleep_until};
use tokio_util::task::AbortOnDropHandle;

use self::probe::{Probes, Target};
use super::{pick, route_check};
use crate::router::{Entry, TableVersion};
use crate::upstream::group::Member;
use crate::upstream::health::Readiness;
use crate::worker::Worker;
use crate::worker::probes::ProbeRequest;

/// Between two rounds.
const TICK: Duration = Duration::from_millis(100);
/// The same while no attempt is due, as for an application that has been down for long.
const TICK_MAX: Duration = Duration::from_secs(1);
/// The pause between two attempts is this fraction of the time since the first, up to [`PAUSE_MAX`].
const PAUSE_DIVISOR: u32 = 20;
const PAUSE_MAX: Duration = Duration::from_secs(8);
/// The longest pause for an instance that [only the prober tests](probe::is_bypassed).
const BYPASSED_PAUSE_MAX: Duration = Duration::from_secs(1);
/// Attempts in flight on a node: so many to tasks, and as many to other instances, which may hang by the thousand.
const ATTEMPTS_MAX: usize = 128;

/// The attempts on one address so far.
struct Attempts {
    since: Instant,
    next: Instant,
    last: Option<AbortOnDropHandle<()>>,
}

struct Prober {
    worker: Rc<Worker>,
    /// The table whose routes were last searched for tasks.
    seen: TableVersion,
    /// The routes that may have an instance that is not ready, by their id.
    watched: HashMap<u64, Arc<Entry>>,
    attempts: HashMap<Target, Attempts>,
    /// For other instances, and for tasks.
    permits: [Rc<Semaphore>; 2],
}

/// Runs until it is dropped. Sleeps while all instances are ready.
pub(crate) async fn run(worker: Rc<Worker>) {
    let mut changes = worker.shared.routes_changed.subscribe();
    let permits = [(); 2].map(|()| Rc::new(Semaphore::new(ATTEMPTS_MAX)));
    let mut prober = Prober {
        worker: worker.clone(),
        seen: TableVersion::default(),
        watched: HashMap::new(),
        attempts: HashMap::new(),
        permits,
    };
    let check_queue = Rc::new(route_check::StartQueue::default());

    let mut has_changed = true;
    loop {
        for request in worker.shared.probes.take() {
            match request {
                ProbeRequest::Services => {
                    // Any route may have tasks now.
                    prober.seen = TableVersion::default();
                    has_changed = true;
                }
                ProbeRequest::Watch(key) => {
                    let entry = worker.shared.routes.load().entry(&key).filter(|entry| entry.may_connect()).cloned();
                    let standby = entry.as_ref().and_then(|entry| entry.standby.clone());
                    prober.watched.extend(entry.into_iter().chain(standby).map(|entry| (entry.id, entry)));
                }
                ProbeRequest::Connect(entries, scope, done) => {
                    drop(spawn_local(on_demand::connect(worker.clone(), entries, scope, done)))
                }
                ProbeRequest::Check(entry) => {
                    spawn_local(route_check::run(worker.clone(), entry, check_queue.clone()));
                }
                ProbeRequest::CheckOnce(entry, reply) => {
                    let worker = worker.clone();
                    spawn_local(async move { reply.send(route_check::check(&worker, &entry).await) });
                }
                ProbeRequest::Verify(entry, confirms, reply) => {
                    let worker = worker.clone();
                    spawn_local(async move { reply.send(on_demand::verify(&worker, &entry, confirms).await) });
                }
            }
        }

        if has_changed {
            prober.watch_tasks();
        }
        let earliest = Instant::now() + TICK;
        let pause = prober.round();

        tokio::select! {
            Ok(()) = changes.changed() => changes.mark_changed(),
            () = sleep(pause), if !prober.watched.is_empty() => {}
            () = worker.shared.probes.arrived.notified() => {}
        }
        if Instant::now() < earliest {
            sleep_until(earliest).await;
        }
        has_changed = changes.borrow_and_update().has_changed();
    }
}

impl Prober {
    fn watch_tasks(&mut self) {
        let routes = self.worker.shared.routes.load();
        let services = self.worker.shared.services.load();
        let changed = routes.changed_entries(std::mem::replace(&mut self.seen, routes.version()));
        for entry in changed.filter(|entry| entry.upstreams.has_tasks(&services) && entry.may_probe()) {
            entry.upstreams.readiness.has_prober.store(true, Relaxed);
            self.watched.insert(entry.id, entry.clone());
        }
    }

    /// Starts the attempts that are due, and forgets the routes whose instances are all ready. Returns the time until the
    /// next round.
    fn round(&mut self) -> Duration {
        let worker = &self.worker;
        let now = Instant::now();
        let mut probes = Probes::default();
        let mut pause = TICK_MAX;

        self.watched.retain(|_, entry| {
            if !worker.shared.routes.load().is_current(entry) {
                return false;
            }

            pick::renew(worker, entry);
            let group = entry.upstreams.group();
            let mut is_watched = false;
            for member in group.iter().flat_map(|group| &group.members).filter(|member| member.is_wanted()) {
                if probe::is_needed(worker, entry, member, now) {
                    is_watched = true;
                    if member.is_task {
                        // A deployment waits for it.
                        pause = TICK;
                    }
                    match time_until_due(entry, member, now) {
                        Duration::ZERO => probes.add(entry, member),
                        time => pause = pause.min(time),
                    }
                } else if member.readiness == Readiness::Pending {
                    // One that has just become ready gets its share in the next round.
                    is_watched = true;
                    pause = TICK;
                }
            }
            is_watched
        });

        let mut former = std::mem::take(&mut self.attempts);
        for (target, probe) in probes.0 {
            let mut attempts = former.remove(&target).unwrap_or(Attempts { since: now, next: now, last: None });
            if attempts.next <= now && attempts.last.as_ref().is_none_or(AbortOnDropHandle::is_finished) {
                let worker = worker.clone();
                let permits = self.permits[usize::from(probe.is_task)].clone();
                let pause_max = if probe.has_bypassed() { BYPASSED_PAUSE_MAX } else { PAUSE_MAX };
                attempts.next = now + ((now - attempts.since) / PAUSE_DIVISOR).min(pause_max);
                attempts.last = Some(AbortOnDropHandle::new(spawn_local(async move {
                    let _permit = permits.acquire().await;
                    probe.run(&worker).await;
                })));
            }

            // The result of a running attempt may give an instance its share.
            let is_running = attempts.last.as_ref().is_some_and(|attempt| !attempt.is_finished());
            pause = pause.min(if is_running { TICK } else { attempts.next - now });
            self.attempts.insert(target, attempts);
        }
        pause.max(TICK)
    }
}

/// Zero if the member should be tested now.
fn time_until_due(entry: &Entry, member: &Member, now: Instant) -> Duration {
    let instance = &member.instance;
    if probe::is_bypassed(entry, instance) {
        return Duration::ZERO;
    }

    // A health check of the same port makes the first connection.
    let is_checked = entry.health_check().is_some_and(|check| check.port.is_none());
    let is_left_to_check = is_checked && !instance.is_unreachable(now);
    // During a restart, the waiting requests connect.
    let is_left_to_requests = !member.is_task && entry.upstreams.is_restarting(now);
    if is_left_to_check || is_left_to_requests {
        return TICK;
    }
    instance.out(now).map_or(Duration::ZERO, |out| out.left)
}
