//! The containers of one engine that belong to no service of a swarm: what `docker run` and Compose have started.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use futures_util::{StreamExt, pin_mut};
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, sleep, sleep_until};
use tokio_util::sync::CancellationToken;

use crate::engine::model::container::{Endpoint, Listed};
use crate::engine::{Engine, EngineError};
use crate::snapshot::{Snapshot, State, Task, TaskState};
use crate::watch::config::Config;
use crate::watch::container_services::{ExitedServices, HostNetworks, publish};
use crate::watch::details::Details;
use crate::watch::environments::Environments;
use crate::watch::events::{Stopping, stopping};
use crate::watch::served::ServedContainers;
use crate::watch::{keep_alive, network_mode, podman, replicas, retry_delay};

/// What is followed of an engine's own containers.
#[derive(Debug)]
pub struct Containers {
    /// Those without a service, as services with a task for each container. Only under [`State::Watching`] do they say
    /// what runs now.
    pub snapshots: watch::Receiver<Arc<Snapshot>>,
    /// What ends or is ill, of services too, the moment the engine says so.
    pub stopping: mpsc::Receiver<Stopping>,
    /// Changes whenever something happens to a container, of services too.
    pub started: watch::Receiver<Started>,
}

/// How many containers of an image were started, by its name, since the engine is followed. Names with a digest are left out.
pub type Started = BTreeMap<String, u64>;

/// Follows the containers of an engine until `shutdown`, whatever part it has in a swarm. Must be called inside a tokio
/// runtime.
///
/// Never fails: an engine that is away is tried again with growing pauses, without a word, since the watch of services
/// tells of it.
///
/// It keeps the ids of the containers with routes in `file`, so that stopped ones keep their routes through a restart of this process.
pub fn follow_containers(config: Config, file: Option<PathBuf>, shutdown: CancellationToken) -> Containers {
    let (publisher, snapshots) = watch::channel(Arc::<Snapshot>::default());
    let (sender, stopping) = mpsc::channel(NOTICES_MAX);
    let (events, started) = watch::channel(Started::new());
    tokio::spawn(async move {
        shutdown.run_until_cancelled(run(config, file, publisher, sender, events)).await;
    });
    Containers { snapshots, stopping, started }
}

async fn run(
    config: Config,
    file: Option<PathBuf>,
    publisher: watch::Sender<Arc<Snapshot>>,
    sender: mpsc::Sender<Stopping>,
    events: watch::Sender<Started>,
) {
    let mut failures = 0;
    let mut watch_state = WatchState {
        exited: ExitedServices::default(),
        served: ServedContainers::load(file).await,
        details: Details::default(),
    };

    loop {
        let changed = events.subscribe();
        // What happened while nobody listened is in the list alone.
        let ending = StoppingContainers::default();
        let error = match Engine::connect(config.host.as_deref(), config.tls.as_ref()) {
            Ok(engine) => tokio::select! {
                biased;
                error = listen(&engine, &sender, &events, &ending, &publisher) => error,
                error = keep_alive(&engine, config.ping) => error,
                error = follow(&engine, &config, &publisher, changed, &mut failures, &ending, &mut watch_state) => error,
            },
            Err(error) => error,
        };

        tracing::debug!(%error, "cannot watch the local containers; will retry");
        let before = publisher.borrow().clone();
        publisher.send_replace(Arc::new(before.in_state(State::Unreachable { error: error.to_string() })));

        failures += 1;
        sleep(retry_delay(&config, failures)).await;
    }
}

/// The state that is kept across reconnections to the daemon.
struct WatchState {
    exited: ExitedServices,
    served: ServedContainers,
    details: Details,
}

/// Tells at once what ends, and marks every change.
async fn listen(
    engine: &Engine,
    sender: &mpsc::Sender<Stopping>,
    changed: &watch::Sender<Started>,
    ending: &StoppingContainers,
    publisher: &watch::Sender<Arc<Snapshot>>,
) -> EngineError {
    let events = engine.container_events();
    pin_mut!(events);

    loop {
        match events.next().await {
            Some(Ok(event)) => {
                match stopping(engine, &event).await {
                    Some(stopping) => {
                        ending.all.set(&event.container, true);
                        if event.health().is_none() {
                            ending.signalled.set(&event.container, true);
                        }
                        // What was seen before must not say otherwise.
                        publisher.send_if_modified(|snapshot| mark_stopping(snapshot, &event.container));
                        if sender.send(stopping).await.is_err() {
                            return EngineError::EventsEnded;
                        }
                    }
                    None if event.is_well() => {
                        ending.all.set(&event.container, false);
                        ending.signalled.set(&event.container, false);
                    }
                    None => {}
                }

                changed.send_modify(|started| {
                    if let Some(image) = event.image_started() {
                        *started.entry(image.to_owned()).or_default() += 1;
                    }
                });
            }
            Some(Err(error)) => return error,
            None => return EngineError::EventsEnded,
        }
    }
}

/// Reads all containers at the start, after events and once per resync. The engine may tell of an end a moment before its
/// list does: after events it is asked twice.
async fn follow(
    engine: &Engine,
    config: &Config,
    publisher: &watch::Sender<Arc<Snapshot>>,
    mut changed: watch::Receiver<Started>,
    failures: &mut u32,
    ending: &StoppingContainers,
    WatchState { exited, served, details }: &mut WatchState,
) -> EngineError {
    let mut pause = config.resync;
    let mut networks = BTreeMap::new();
    let mut environments = Environments::default();
    let mut feed = config.label_sources.clone();
    loop {
        changed.mark_unchanged();
        let began = Instant::now();
        let mut listed = match engine.containers().await {
            Ok(listed) => listed,
            Err(error) => return error,
        };

        let Some(label_sources) = feed.current() else {
            feed.changed().await;
            continue;
        };

        served.retain(&mut listed);
        if label_sources.nginx_proxy
            && let Err(error) = environments.fill(engine, &mut listed).await
        {
            return error;
        }
        if let Err(error) = podman::complete(engine, &mut listed, &label_sources).await {
            return error;
        }
        details.fill(engine, &mut listed, &label_sources).await;
        network_mode::share_addresses(&mut listed);

        let bridges = bridges(engine, &listed, &mut networks).await;
        let signalled = ending.signalled.retain_running(&listed);
        let ending = ending.all.retain_running(&listed);
        let host_networks = HostNetworks {
            nets: config.subnets.now(),
            host: network_mode::host_address(config.host.as_deref(), &listed, &bridges),
            bridges,
            signalled,
            label_sources,
            is_podman: engine.is_podman(),
        };

        let ids = listed.iter().map(|container| container.id.clone()).collect();
        let groups = replicas::group(listed.clone());
        publish(publisher, listed, &host_networks, &ending, exited);
        let routed = routed_containers(&publisher.borrow(), groups);
        served.update(&ids, routed).await;

        *failures = 0;
        tokio::select! {
            Ok(()) = changed.changed() => {
                sleep_until(began + config.debounce).await;
                pause = SETTLE.min(config.resync);
            }
            () = feed.changed() => {}
            () = sleep(if exited.is_waiting() { SETTLE } else { pause }) => pause = config.resync,
        }
    }
}

/// The ids of the containers whose service has routes.
fn routed_containers(snapshot: &Snapshot, groups: BTreeMap<String, Vec<Listed>>) -> Vec<String> {
    let routed = snapshot.services.iter().filter(|service| !service.routes.is_empty());
    let routed = routed.filter_map(|service| groups.get(&service.name)).flatten();
    routed.map(|container| container.id.clone()).collect()
}

/// Which networks of containers without a service end at this machine. Each is asked for until the engine tells; till then it is
/// taken to go on.
async fn bridges(engine: &Engine, listed: &[Listed], known: &mut BTreeMap<String, bool>) -> BTreeMap<String, String> {
    let mut bridges = BTreeMap::new();
    let listed = listed.iter().filter(|container| container.service().is_some());
    for (name, Endpoint { id, .. }) in listed.flat_map(Listed::endpoints) {
        if !known.contains_key(id)
            && let Ok(is_bridge) = engine.is_bridge(id).await
        {
            known.insert(id.clone(), is_bridge);
        }
        if known.get(id) == Some(&true) {
            bridges.insert(name.clone(), id.clone());
        }
    }
    bridges
}

/// The containers that received a stop signal or are unhealthy. They still run, and may become healthy again.
#[derive(Default)]
struct StoppingContainers {
    all: Ids,
    /// The containers that received a stop signal. Their health no longer matters.
    signalled: Ids,
}

#[derive(Default)]
struct Ids(Mutex<BTreeSet<String>>);

impl Ids {
    fn set(&self, container: &str, ends: bool) {
        let mut ending = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        match ends {
            true => drop(ending.insert(container.to_owned())),
            false => drop(ending.remove(container)),
        }
    }

    /// Drops the ids of containers that no longer run, and returns the rest.
    fn retain_running(&self, listed: &[Listed]) -> BTreeSet<String> {
        let mut ending = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        ending.retain(|id| listed.iter().any(|container| container.id == *id && !container.is_stopped()));
        ending.clone()
    }
}

/// Marks the container's task as stopping. Returns whether the snapshot changed.
fn mark_stopping(snapshot: &mut Arc<Snapshot>, container: &str) -> bool {
    let is_it = |task: &Task| task.id == container && task.state != TaskState::Stopping;
    if !snapshot.services.iter().flat_map(|service| &service.tasks).any(is_it) {
        return false;
    }
    let tasks = Arc::make_mut(snapshot).services.iter_mut().flat_map(|service| &mut service.tasks);
    tasks.filter(|task| task.id == container).for_each(|task| task.state = TaskState::Stopping);
    true
}

/// From a look after an event to the next one.
const SETTLE: Duration = Duration::from_secs(1);

/// Notices that wait to be written.
const NOTICES_MAX: usize = 1024;
