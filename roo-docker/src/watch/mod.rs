//! The loop that follows an engine and publishes snapshots.

mod changed_services;
pub(crate) mod config;
mod container_services;
pub(crate) mod containers;
pub(crate) mod deployments;
mod details;
pub(crate) mod environments;
pub(crate) mod events;
pub(crate) mod images;
pub(crate) mod network_mode;
pub(crate) mod outage;
mod podman;
pub(crate) mod port_rollout;
pub(crate) mod probe;
pub(crate) mod replicas;
mod served;
pub(crate) mod stopped;
pub(crate) mod tasks;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use roo_util::Backoff;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, sleep_until};
use tokio_util::sync::CancellationToken;

use crate::engine::updates::UpdateStatus;
use crate::engine::{Engine, EngineError, ListedServices};
use crate::labels::led_to;
use crate::snapshot::{Exposed, OutageCause, Problem, Service, Snapshot, State};
use crate::translate::{self, LabelCache};
use crate::watch::changed_services::ChangedServices;
use crate::watch::config::Config;
use crate::watch::deployments::{Deployments, Tracker};
use crate::watch::images::{Images, ToldImages};
use crate::watch::outage::Outages;
use crate::watch::port_rollout::Succession;
use crate::watch::tasks::Tasks;

/// A running watch.
#[derive(Debug)]
pub struct Watcher {
    /// The latest snapshot; [`State::Connecting`] until the engine was heard for the first time.
    pub snapshots: watch::Receiver<Arc<Snapshot>>,
    /// Asks for services to be read now.
    pub handle: Handle,
    /// Ends after `shutdown` is cancelled, and otherwise never.
    pub task: JoinHandle<()>,
}

/// Follows the engine until `shutdown` is cancelled. Must be called inside a tokio runtime.
///
/// Never fails: an engine that can't be reached, now or later, is a [`State`] and is retried for ever.
/// A snapshot is published after each complete read of the services and whenever the state changes, so
/// a receiver should compare before it acts.
pub fn watch(config: Config, shutdown: CancellationToken) -> Watcher {
    let (publisher, snapshots) = watch::channel(Arc::<Snapshot>::default());
    let (requests, rescans) = mpsc::channel(RESCANS_MAX);
    let (followed, also) = watch::channel(BTreeSet::new());
    let (told, told_images) = watch::channel(ToldImages::new());
    let (deployments_sender, deployments) = watch::channel(Arc::default());
    let pilot = Pilot {
        failures: 0,
        config,
        publisher,
        rescans,
        waiting: Vec::new(),
        images: Images::default(),
        told_images,
        also,
        listed: ListedServices::default(),
        label_cache: LabelCache::default(),
        seen: Seen::default(),
        tasks: Tasks::default(),
        outages: Outages::default(),
        succession: Succession::default(),
        tracker: Tracker::default(),
        deployments: deployments_sender,
        moved_at: Instant::now(),
        tasks_read: None,
    };
    Watcher {
        snapshots,
        handle: Handle { requests, followed, told, deployments },
        task: tokio::spawn(async move {
            // Dropping the loop at any await is fine: all it holds is connections for reading.
            shutdown.run_until_cancelled(pilot.run()).await;
        }),
    }
}

/// Asks a running watch for a fresh look. Cheap to clone.
#[derive(Debug, Clone)]
pub struct Handle {
    requests: mpsc::Sender<oneshot::Sender<Arc<Snapshot>>>,
    followed: watch::Sender<BTreeSet<String>>,
    told: watch::Sender<ToldImages>,
    deployments: watch::Receiver<Arc<Deployments>>,
}

impl Handle {
    /// The deployments of the services whose tasks are read. They are as new as the latest snapshot, and a change of theirs
    /// publishes a snapshot too.
    #[must_use]
    pub fn deployments(&self) -> Arc<Deployments> {
        self.deployments.borrow().clone()
    }

    /// Has the tasks of these services read too, which have no labels but are led to: names in lower case. Whatever is
    /// none is passed over. Replaces what was given before.
    pub fn follow(&self, services: BTreeSet<String>) {
        self.followed.send_if_modified(|followed| {
            let changed = *followed != services;
            *followed = services;
            changed
        });
    }

    /// Tells what images expose that this engine may not have. Replaces what was told before.
    pub fn tell_images(&self, images: ToldImages) {
        self.told.send_if_modified(|told| {
            let changed = *told != images;
            *told = images;
            changed
        });
    }

    /// Reads services now, or retries the engine now if it is away, and returns the outcome. Look at its
    /// `state`: an engine that is gone or manages nothing is told there. Takes about 20 s at most, and
    /// milliseconds as a rule.
    /// Dropping the future does not take the request back.
    pub async fn rescan(&self) -> Result<Arc<Snapshot>, RescanError> {
        let (reply, outcome) = oneshot::channel();
        self.requests.send(reply).await.map_err(|_| RescanError)?;
        outcome.await.map_err(|_| RescanError)
    }
}

/// The watch has ended, so there is nobody to look.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the Docker watch has stopped because the node is shutting down")]
pub struct RescanError;

/// Everything the loop owns.
struct Pilot {
    config: Config,
    /// How many sessions in a row have failed.
    failures: u32,
    publisher: watch::Sender<Arc<Snapshot>>,
    rescans: mpsc::Receiver<oneshot::Sender<Arc<Snapshot>>>,
    /// Whoever asked for a rescan and is answered by the next publication.
    waiting: Vec<oneshot::Sender<Arc<Snapshot>>>,
    images: Images,
    told_images: watch::Receiver<ToldImages>,
    /// Services whose tasks matter although they have no routes.
    also: watch::Receiver<BTreeSet<String>>,
    /// As the engine has listed them. An event replaces only its own service here.
    listed: ListedServices,
    label_cache: LabelCache,
    seen: Seen,
    tasks: Tasks,
    outages: Outages,
    succession: Succession,
    tracker: Tracker,
    deployments: watch::Sender<Arc<Deployments>>,
    /// When tasks, or what is wanted of them, were last seen to change.
    moved_at: Instant,
    /// `None` before the first read, and after one that the engine has refused.
    tasks_read: Option<TasksRead>,
}

/// The last read of tasks.
struct TasksRead {
    at: Instant,
    /// The IDs of the services that it was for.
    services: BTreeSet<String>,
}

/// The services as they were read last, before their tasks are known.
#[derive(Default)]
struct Seen {
    services: Vec<Service>,
    problems: Vec<Problem>,
    /// The ids of those whose tasks are being replaced.
    updating: BTreeSet<String>,
    /// By id.
    statuses: BTreeMap<String, UpdateStatus>,
    /// The ids of those that are meant to have no task.
    off: BTreeSet<String>,
    images: BTreeMap<String, Exposed>,
    at: Option<u64>,
}

impl Pilot {
    async fn run(mut self) {
        loop {
            let Err(error) = self.session().await;
            let pause = match &error {
                EngineError::NotManager { .. } => self.config.not_manager_retry,
                _ => {
                    self.failures += 1;
                    retry_delay(&self.config, self.failures)
                }
            };
            self.give_up(&error, pause);
            self.pause(pause).await;
        }
    }

    /// One connection to the engine, from the first look to the first failure.
    async fn session(&mut self) -> Result<std::convert::Infallible, EngineError> {
        let engine = Engine::connect(self.config.host.as_deref(), self.config.tls.as_ref())?;
        let changed = ChangedServices::default();
        let ping = self.config.ping;
        // In this order: the event stream is asked for before the first list, so nothing falls between.
        tokio::select! {
            biased;
            error = changed.listen(&engine) => Err(error),
            error = keep_alive(&engine, ping) => Err(error),
            error = self.follow(&engine, &changed) => Err(error),
        }
    }

    /// Reads all services at the start, on request and once per `resync`, and a single one after its event. Reads their tasks
    /// more often.
    async fn follow(&mut self, engine: &Engine, changed: &ChangedServices) -> EngineError {
        // The stream may have come up a moment after the first list was answered: look once more.
        let mut quiet = SETTLE.min(self.config.resync);
        let mut resync = Instant::now();
        let mut is_event = false;
        loop {
            let began = Instant::now();
            let ids = changed.take().filter(|_| is_event && began < resync && self.waiting.is_empty());
            if ids.is_none() {
                resync = began + quiet;
                quiet = self.config.resync;
            }
            if let Err(error) = self.sync(engine, ids.as_ref()).await {
                return error;
            }
            self.failures = 0;

            is_event = tokio::select! {
                () = changed.wait() => {
                    sleep_until(began + self.config.debounce).await;
                    true
                }
                // Without an error it is a request, or time for the next look.
                error = self.follow_tasks(engine, resync) => match error {
                    Some(error) => return error,
                    None => false,
                },
            };
            if is_event && changed.has_all() {
                self.moved_at = Instant::now();
            }
        }
    }

    /// Reads tasks again and again, until services are due or asked for.
    async fn follow_tasks(&mut self, engine: &Engine, until: Instant) -> Option<EngineError> {
        loop {
            let last_read = self.tasks_read.as_ref().map_or_else(Instant::now, |read| read.at);
            let next_read = last_read + self.tasks_interval();
            tokio::select! {
                Some(reply) = self.rescans.recv() => {
                    self.enlist(reply);
                    return None;
                }
                Ok(()) = self.also.changed() => {}
                Ok(()) = self.told_images.changed() => return None,
                () = self.config.label_sources.changed() => return None,
                () = sleep_until(next_read) => {}
                () = sleep_until(until) => return None,
            }
            if let Err(error) = self.sync_tasks(engine, false).await {
                return Some(error);
            }
        }
    }

    fn tasks_interval(&self) -> Duration {
        let moving = (!self.seen.updating.is_empty() || self.tasks.is_moving()) && self.moved_at.elapsed() < MOVING_MAX
            || self.moved_at.elapsed() < MOVING_MIN;
        match moving {
            true if self.is_waking() => self.config.tasks_moving.min(WAKING_INTERVAL),
            true => self.config.tasks_moving,
            false => self.config.tasks_quiet,
        }
    }

    /// Whether requests may be held for a task that is about to run.
    fn is_waking(&self) -> bool {
        let is_waking = |service: &Service| {
            service.scale.as_ref().is_some_and(|scale| scale.replicas > 0)
                && !service.is_running()
                && service.outage.as_ref().is_none_or(|outage| outage.cause == OutageCause::Starting)
        };
        self.publisher.borrow().services.iter().any(is_waking)
    }

    /// Reads the services with these IDs, or all, and publishes what all of them ask for.
    async fn sync(&mut self, engine: &Engine, ids: Option<&BTreeSet<String>>) -> Result<(), EngineError> {
        // The list comes first, so that a daemon that fails is reported while the sources are unknown.
        let (listed, sources) = loop {
            let listed = engine.services(ids).await?;
            match self.config.label_sources.current() {
                Some(sources) => break (listed, sources),
                None => self.config.label_sources.changed().await,
            }
        };

        self.images.ask_again(&listed.descriptions);
        let are_only_labels_new = ids.is_some_and(|ids| self.listed.has_same_tasks(&listed, ids));
        match ids {
            Some(ids) => self.listed.replace(ids, listed),
            None => self.listed = listed,
        }
        if ids.is_some() && !are_only_labels_new {
            self.moved_at = Instant::now();
        }

        let ListedServices { mut descriptions, statuses, next_images, .. } = self.listed.clone();
        let told = self.told_images.borrow_and_update().clone();
        let images = self.images.fill(engine, &mut descriptions, &told).await;
        let updating =
            descriptions.iter().filter(|service| service.updating).map(|service| service.id.clone()).collect();
        let off = descriptions.iter().filter(|service| service.is_off).map(|service| service.id.clone()).collect();
        let (mut services, problems) = translate::read_changed_labels(descriptions, &sources, &mut self.label_cache);
        services.iter_mut().for_each(|service| service.set_next_images(&next_images));
        self.seen = Seen { services, problems, updating, statuses, off, images, at: Some(unix_ms()) };
        self.sync_tasks(engine, are_only_labels_new).await
    }

    /// Reads the tasks of the services that were read last, and publishes what has changed. If `are_only_labels_new`, the
    /// last read serves until the next is due.
    async fn sync_tasks(&mut self, engine: &Engine, are_only_labels_new: bool) -> Result<(), EngineError> {
        let mut led = led_to(&self.seen.services);
        led.extend(self.also.borrow_and_update().iter().cloned());
        let matters = |service: &&Service| led.contains(&service.name.to_ascii_lowercase());
        let followed: Vec<&Service> = self.seen.services.iter().filter(matters).collect();
        let mut tasks_of = followed.iter().map(|service| service.name.to_ascii_lowercase()).collect();
        let wanted = followed.iter().map(|service| service.id.clone()).collect();

        let is_current = |read: &TasksRead| read.services == wanted && read.at.elapsed() < self.tasks_interval();
        let is_known = are_only_labels_new && self.tasks_read.as_ref().is_some_and(is_current);
        let read = if is_known { Ok(()) } else { self.tasks.read(engine, &wanted).await };
        if !is_known {
            self.tasks_read = read.is_ok().then(|| TasksRead { at: Instant::now(), services: wanted.clone() });
        }

        let tasks_error = match read {
            Ok(()) => None,
            // One that was removed meanwhile is not known any more, which its event tells; or it is a proxy before the
            // engine that forbids it.
            Err(error @ EngineError::Refused { .. }) => {
                tasks_of = BTreeSet::new();
                Some(error.to_string())
            }
            Err(error) => return Err(error),
        };
        self.tracker.observe(engine, &followed, &self.seen.statuses).await;
        if tasks_error.is_none() && (!self.waiting.is_empty() || self.tracker.is_due()) {
            // It is refused if a service was removed meanwhile, which leads to another look.
            match self.tracker.compare(engine, &followed, &self.seen.statuses).await {
                Ok(()) | Err(EngineError::Refused { .. }) => {}
                Err(error) => return Err(error),
            }
        }
        let mut services = self.seen.services.clone();
        let mut problems = self.seen.problems.clone();
        let unreachable = self.tasks.place(&mut services, &self.config.subnets.now(), &led);
        problems.extend(unreachable.iter().cloned());
        problems.sort();
        if tasks_error.is_none() {
            let (Seen { off, updating, .. }, refresh) = (&self.seen, self.config.tasks_quiet);
            let context = outage::Context { followed: &wanted, off, updating, unreachable: &unreachable, refresh };
            self.tracker.deployments.exited = self.outages.diagnose(engine, &mut services, context).await;
        }
        self.succession.settle(&mut services);
        self.tell(Snapshot {
            state: State::Watching,
            services,
            problems,
            synced_at: self.seen.at,
            tasks_of,
            tasks_error,
            images: self.seen.images.clone(),
            ..Snapshot::default()
        });
        Ok(())
    }

    /// Publishes what was seen, unless it was told already and nobody waits for it.
    fn tell(&mut self, snapshot: Snapshot) {
        let before = self.publisher.borrow().clone();
        if tasks(&before) != tasks(&snapshot) {
            self.moved_at = Instant::now();
        }
        let known: BTreeSet<&Problem> = before.problems.iter().collect();
        for problem in snapshot.problems.iter().filter(|it| it.exposed_ports().is_none() && !known.contains(*it)) {
            tracing::warn!(service = %problem.service, label = %problem.label, "{}", problem.message);
        }
        log_new_outages(&before, &snapshot);
        if let Some(error) = snapshot.tasks_error.as_ref().filter(|error| before.tasks_error.as_ref() != Some(error)) {
            tracing::warn!("cannot list the tasks of services; falling back to DNS: {error}");
        }
        if before.state != State::Watching {
            tracing::info!(services = snapshot.services.len(), "watching the swarm's services");
        }
        let have_deployments_changed = **self.deployments.borrow() != self.tracker.deployments;
        if have_deployments_changed {
            self.deployments.send_replace(Arc::new(self.tracker.deployments.clone()));
        }
        if *before != snapshot || have_deployments_changed || !self.waiting.is_empty() {
            self.publish(snapshot);
        }
    }

    /// Tells that the engine is lost, keeping what was last seen.
    fn give_up(&mut self, error: &EngineError, pause: Duration) {
        let state = match error {
            EngineError::NotManager { message } => State::NotManager { message: message.clone() },
            other => State::Unreachable { error: other.to_string() },
        };
        let before = self.publisher.borrow().clone();
        // The same fault again and again is told once.
        if before.state != state {
            let retry_ms = u64::try_from(pause.as_millis()).unwrap_or(u64::MAX);
            match error {
                EngineError::NotManager { .. } => tracing::info!(retry_ms, "{error}"),
                // Who was given none means that: others watch for this node.
                EngineError::NoSocket { path } if before.synced_at.is_none() => {
                    tracing::info!(path, "no Docker daemon on this node; relying on other nodes to watch the swarm");
                }
                _ => tracing::warn!(retry_ms, "{error}"),
            }
        }
        let mut snapshot = before.in_state(state);
        if matches!(error, EngineError::NotManager { .. }) {
            // Who manages the swarm tells of it.
            snapshot.problems.clear();
        }
        self.publish(snapshot);
    }

    fn publish(&mut self, snapshot: Snapshot) {
        let snapshot = Arc::new(snapshot);
        self.publisher.send_replace(snapshot.clone());
        for reply in self.waiting.drain(..) {
            // Whoever asked may have left.
            let _ = reply.send(snapshot.clone());
        }
    }

    /// Waits before the next attempt, cut short by a request.
    async fn pause(&mut self, pause: Duration) {
        tokio::select! {
            Some(reply) = self.rescans.recv() => self.enlist(reply),
            () = sleep(pause) => {}
        }
    }

    /// Takes this request and all that queue behind it: one read answers them all.
    fn enlist(&mut self, reply: oneshot::Sender<Arc<Snapshot>>) {
        self.waiting.push(reply);
        while let Ok(reply) = self.rescans.try_recv() {
            self.waiting.push(reply);
        }
    }
}

/// The delay after `failures` failed attempts to reach the engine. It stays short, so that Roo soon follows a swarm that has
/// its quorum again.
fn retry_delay(config: &Config, failures: u32) -> Duration {
    Backoff { first: config.retry, factor: 2, longest: RETRY_MAX.min(config.resync) }.delay(failures, fastrand::f64())
}

/// Pings until there is no answer: a connection can die without a sign, and the event stream is silent
/// for hours on a quiet swarm.
pub(crate) async fn keep_alive(engine: &Engine, every: Duration) -> EngineError {
    loop {
        sleep(every).await;
        if let Err(error) = engine.ping(every.min(PING_TIMEOUT)).await {
            return error;
        }
    }
}

/// Logs failures once. Causes that are part of normal operation, or are logged as problems, are left out.
fn log_new_outages(before: &Snapshot, now: &Snapshot) {
    let known: Vec<_> = before.services.iter().filter_map(Service::reported_outage).collect();
    for outage in now.services.iter().filter_map(Service::reported_outage) {
        if outage.cause.is_failure() && !known.contains(&outage) {
            tracing::warn!(service = %outage.service, "no task is running: {}", outage.message);
        }
    }
}

/// The tasks of all services that have some.
fn tasks(snapshot: &Snapshot) -> BTreeMap<&str, &[crate::snapshot::Task]> {
    let with_tasks = snapshot.services.iter().filter(|service| !service.tasks.is_empty());
    with_tasks.map(|service| (service.id.as_str(), service.tasks.as_slice())).collect()
}

pub(crate) fn unix_ms() -> u64 {
    let since = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH);
    since.map_or(0, |since| u64::try_from(since.as_millis()).unwrap_or(u64::MAX))
}

/// Requests for a rescan that may queue; further ones wait their turn.
const RESCANS_MAX: usize = 16;

/// How often tasks are read while a scaled service starts.
const WAKING_INTERVAL: Duration = Duration::from_millis(40);

/// How long tasks are read often after a change: what is wanted of services becomes tasks a moment later.
const MOVING_MIN: Duration = Duration::from_secs(10);

/// How long tasks that are on their way may take until nobody hurries for them.
const MOVING_MAX: Duration = Duration::from_secs(120);

/// The longest pause between attempts to reach the engine.
const RETRY_MAX: Duration = Duration::from_secs(5);

/// From the first list to the second.
const SETTLE: Duration = Duration::from_secs(1);

/// An engine that is alive answers a ping within milliseconds.
const PING_TIMEOUT: Duration = Duration::from_secs(5);
