//! The containers of one engine that belong to no service of a swarm: what `docker run` and Compose have started.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use futures_util::{StreamExt, pin_mut};
use ipnet::IpNet;
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, sleep, sleep_until};
use tokio_util::sync::CancellationToken;

use crate::engine::model::container::{Endpoint, Listed};
use crate::engine::{Engine, EngineError};
use crate::labels::description::Description;
use crate::snapshot::{Exposed, LocalTask, Outage, OutageCause, Ports, Service, Snapshot, State, Task, TaskState};
use crate::translate::{self, DefaultRule, LabelSources};
use crate::watch::backoff::Backoff;
use crate::watch::config::Config;
use crate::watch::environments::Environments;
use crate::watch::events::{Stopping, stopping};
use crate::watch::stopped::{self, StoppedContainers};
use crate::watch::tasks::{Attachment, address, problem};
use crate::watch::{backoff, keep_alive, network_mode, podman, replicas, unix_ms};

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
pub fn follow_containers(config: Config, shutdown: CancellationToken) -> Containers {
    let (publisher, snapshots) = watch::channel(Arc::<Snapshot>::default());
    let (sender, stopping) = mpsc::channel(NOTICES_MAX);
    let (events, started) = watch::channel(Started::new());
    tokio::spawn(async move {
        shutdown.run_until_cancelled(run(config, publisher, sender, events)).await;
    });
    Containers { snapshots, stopping, started }
}

async fn run(
    config: Config,
    publisher: watch::Sender<Arc<Snapshot>>,
    sender: mpsc::Sender<Stopping>,
    events: watch::Sender<Started>,
) {
    let mut backoff = backoff(&config);
    let mut left = Left::default();
    loop {
        let changed = events.subscribe();
        // What happened while nobody listened is in the list alone.
        let ending = Ending::default();
        let error = match Engine::connect(config.host.as_deref(), config.tls.as_ref()) {
            Ok(engine) => tokio::select! {
                biased;
                error = listen(&engine, &sender, &events, &ending, &publisher) => error,
                error = keep_alive(&engine, config.ping) => error,
                error = follow(&engine, &config, &publisher, changed, &mut backoff, &ending, &mut left) => error,
            },
            Err(error) => error,
        };
        tracing::debug!(%error, "cannot watch the local containers; will retry");
        let before = publisher.borrow().clone();
        publisher.send_replace(Arc::new(before.in_state(State::Unreachable { error: error.to_string() })));
        sleep(backoff.pause()).await;
    }
}

/// Tells at once what ends, and marks every change.
async fn listen(
    engine: &Engine,
    sender: &mpsc::Sender<Stopping>,
    changed: &watch::Sender<Started>,
    ending: &Ending,
    publisher: &watch::Sender<Arc<Snapshot>>,
) -> EngineError {
    let events = engine.container_events();
    pin_mut!(events);
    loop {
        match events.next().await {
            Some(Ok(event)) => {
                match stopping(engine, &event).await {
                    Some(stopping) => {
                        ending.all.note(&event.container, true);
                        if event.health().is_none() {
                            ending.signalled.note(&event.container, true);
                        }
                        // What was seen before must not say otherwise.
                        publisher.send_if_modified(|snapshot| is_ending(snapshot, &event.container));
                        if sender.send(stopping).await.is_err() {
                            return EngineError::EventsEnded;
                        }
                    }
                    None if event.is_well() => {
                        ending.all.note(&event.container, false);
                        ending.signalled.note(&event.container, false);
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
    backoff: &mut Backoff,
    ending: &Ending,
    left: &mut Left,
) -> EngineError {
    let mut pause = config.resync;
    let mut networks = BTreeMap::new();
    let mut environments = Environments::default();
    let mut stopped = StoppedContainers::default();
    loop {
        changed.mark_unchanged();
        let began = Instant::now();
        match engine.containers().await {
            Ok(mut listed) => {
                if let Err(error) = stopped.add(engine, &mut listed).await {
                    return error;
                }
                if config.label_sources.nginx_proxy
                    && let Err(error) = environments.fill(engine, &mut listed).await
                {
                    return error;
                }
                if let Err(error) = podman::complete(engine, &mut listed, &config.label_sources).await {
                    return error;
                }
                network_mode::share_addresses(&mut listed);
                let bridges = bridges(engine, &listed, &mut networks).await;
                let (signalled, ending) = (ending.signalled.among(&listed), ending.all.among(&listed));
                let around = Around {
                    nets: config.subnets.now(),
                    bridges,
                    signalled,
                    label_sources: config.label_sources.clone(),
                };
                publish(publisher, listed, &around, &ending, left);
            }
            Err(error) => return error,
        }
        backoff.reset();
        tokio::select! {
            Ok(()) = changed.changed() => {
                sleep_until(began + config.debounce).await;
                pause = SETTLE.min(config.resync);
            }
            () = sleep(if left.since.is_empty() { pause } else { SETTLE }) => pause = config.resync,
        }
    }
}

/// The networks around this machine's containers, and how their labels are read.
#[derive(Default)]
struct Around {
    /// Those that we reach.
    nets: Vec<IpNet>,
    /// The ids of those that end at this machine, by name.
    bridges: BTreeMap<String, String>,
    /// The ids of the containers that were told to end.
    signalled: BTreeSet<String>,
    label_sources: LabelSources,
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

/// The containers that were told to end or are ill. They run on for a while, and may be well again.
#[derive(Default)]
struct Ending {
    all: Ids,
    /// Those that were told to end. Their health no longer matters.
    signalled: Ids,
}

#[derive(Default)]
struct Ids(Mutex<BTreeSet<String>>);

impl Ids {
    fn note(&self, container: &str, ends: bool) {
        let mut ending = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        match ends {
            true => drop(ending.insert(container.to_owned())),
            false => drop(ending.remove(container)),
        }
    }

    /// Those of them that still run; the others are forgotten.
    fn among(&self, listed: &[Listed]) -> BTreeSet<String> {
        let mut ending = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        ending.retain(|id| listed.iter().any(|container| container.id == *id && !container.is_stopped()));
        ending.clone()
    }
}

/// Marks the task that a container is; whether it was not marked.
fn is_ending(snapshot: &mut Arc<Snapshot>, container: &str) -> bool {
    let is_it = |task: &Task| task.id == container && task.state != TaskState::Stopping;
    if !snapshot.services.iter().flat_map(|service| &service.tasks).any(is_it) {
        return false;
    }
    let tasks = Arc::make_mut(snapshot).services.iter_mut().flat_map(|service| &mut service.tasks);
    tasks.filter(|task| task.id == container).for_each(|task| task.state = TaskState::Stopping);
    true
}

/// Services by what became of their containers.
#[derive(Default)]
struct Left {
    running: BTreeSet<String>,
    /// Those whose last container has ended a moment ago, and when.
    since: BTreeMap<String, Instant>,
}

impl Left {
    /// Notes the services whose last container has ended since the look `before`. Who should be back by now is forgotten.
    fn note(&mut self, services: &[Service], before: &[Service]) {
        let runs = |service: &&Service| service.tasks.iter().any(|task| task.state == TaskState::Running);
        let running: BTreeSet<String> = services.iter().filter(runs).map(|service| service.name.clone()).collect();
        let ran = std::mem::replace(&mut self.running, running);
        // Some take their time to stop, or were ill before.
        let gone =
            before.iter().filter(|service| !service.is_gone && (!service.tasks.is_empty() || service.outage.is_some()));
        let gone = gone.filter(|service| services.iter().all(|other| other.name != service.name));
        let ended = ran.into_iter().filter(|service| !self.running.contains(service));
        let ended = ended.chain(gone.map(|service| service.name.clone()));
        self.since.extend(ended.map(|service| (service, Instant::now())));
        // One that runs again may not listen yet.
        self.since.retain(|_, since| since.elapsed() < COMES_BACK_WITHIN);
    }
}

/// Keeps services for a while that none runs of any more: containers are started again, and replaced by others after they have
/// gone.
fn keep(services: &mut Vec<Service>, before: &[Service], left: &mut Left) {
    left.note(services, before);
    let asked: BTreeSet<String> =
        services.iter().flat_map(|service| &service.routes).map(|route| route.rule()).collect();
    for service in before.iter().filter(|service| left.since.contains_key(&service.name)) {
        if services.iter().all(|other| other.name != service.name) {
            let mut gone =
                Service { tasks: Vec::new(), is_gone: true, awaited: false, outage: None, ..service.clone() };
            // Another one may have taken its place under another name.
            for routes in [&mut gone.routes, &mut gone.faulty] {
                routes.retain(|route| !asked.contains(&route.rule()));
            }
            services.push(gone);
        }
    }
    services.retain(Service::asks);
    services.sort_by(|a, b| a.name.cmp(&b.name));
    for service in services {
        let cause = service.outage.as_ref().map(|outage| outage.cause);
        service.awaited |= left.since.contains_key(&service.name) && cause != Some(OutageCause::Unhealthy);
        // A service that is scaled to zero keeps its routes, so that a request can start it.
        let is_stopping = !service.is_running() && service.scale.is_none();
        service.is_down = cause.map_or(is_stopping, |cause| cause != OutageCause::Starting);
    }
}

fn publish(
    publisher: &watch::Sender<Arc<Snapshot>>,
    listed: Vec<Listed>,
    around: &Around,
    ending: &BTreeSet<String>,
    left: &mut Left,
) {
    let local_tasks = listed.iter().filter_map(Listed::local_task).collect();
    let (mut services, problems) = services(listed, around, ending);
    let before = publisher.borrow().clone();
    keep(&mut services, &before.services, left);
    for problem in problems.iter().filter(|problem| !before.problems.contains(problem)) {
        tracing::warn!(service = %problem.service, label = %problem.label, "{}", problem.message);
    }
    let bridges = around.bridges.values().cloned().collect();
    let is_new = before.state != State::Watching
        || before.services != services
        || before.problems != problems
        || before.bridges != bridges
        || before.local_tasks != local_tasks;
    if is_new {
        let synced_at = Some(unix_ms());
        let tasks_of = services.iter().map(|service| service.name.to_ascii_lowercase()).collect();
        publisher.send_replace(Arc::new(Snapshot {
            state: State::Watching,
            services,
            problems,
            synced_at,
            tasks_of,
            bridges,
            local_tasks,
            ..Snapshot::default()
        }));
    }
}

impl Listed {
    pub(super) fn label(&self, name: &str) -> Option<&str> {
        self.labels.as_ref()?.get(name).map(String::as_str)
    }

    /// Its place in each network, by the network's name.
    fn endpoints(&self) -> impl Iterator<Item = (&String, &Endpoint)> {
        self.network_settings.iter().flat_map(|settings| settings.networks.iter().flatten())
    }

    fn attachments(&self) -> Vec<Attachment> {
        let addresses =
            self.endpoints().flat_map(|(network, endpoint)| [(network, &endpoint.ip), (network, &endpoint.ipv6)]);
        let attachment = |(network, address): (&String, &String)| {
            Some(Attachment { network: network.clone(), address: address.parse::<IpAddr>().ok()? })
        };
        addresses.filter_map(attachment).collect()
    }

    /// The task's id and state, if the container is a Swarm task.
    fn local_task(&self) -> Option<(String, LocalTask)> {
        let service = self.label("com.docker.swarm.service.name")?.to_owned();
        Some((self.label(SWARM_TASK)?.to_owned(), LocalTask { service, is_paused: self.is_paused() }))
    }

    fn is_paused(&self) -> bool {
        self.state == "paused" || self.status.contains("Paused")
    }

    /// Whether the health check is in this state, by the field or by the end of the status text.
    fn has_health(&self, state: &str) -> bool {
        let in_text = self.status.strip_suffix(')').and_then(|status| status.strip_suffix(state));
        in_text.is_some() || self.health.as_ref().is_some_and(|health| health.status == state)
    }

    /// Why the container takes no requests although it is listed.
    fn outage(&self, service: &str) -> Option<Outage> {
        let (cause, message) = match () {
            () if self.is_paused() => (OutageCause::Paused, "its container is paused; resume it with `docker unpause`"),
            () if self.is_restarting() => (OutageCause::TaskFailed, "its container is restarting; see `docker logs`"),
            () if self.has_health("starting") => {
                (OutageCause::Starting, "its container has not passed a health check yet")
            }
            () if self.has_health("unhealthy") => {
                (OutageCause::Unhealthy, "its container fails its health check; see `docker inspect`")
            }
            () => return None,
        };
        Some(Outage::new(service, cause, message))
    }

    /// It has ended, and is in no network until the engine starts it again.
    fn is_restarting(&self) -> bool {
        self.status.starts_with("Restarting")
    }

    /// Whether it runs and passes its health check, if it has one.
    fn is_ready(&self) -> bool {
        !self.is_paused() && !self.has_health("starting") && !self.has_health("unhealthy")
    }

    fn ports(&self) -> Ports {
        let tcp = self.ports.iter().flatten().filter(|port| matches!(port.protocol.as_str(), "tcp" | ""));
        let sorted = |ports: BTreeSet<u16>| ports.into_iter().collect::<Vec<_>>();
        let published = tcp.clone().filter(|port| port.public_port.is_some()).map(|port| port.private_port);
        Ports {
            published: sorted(published.collect()),
            exposed: Exposed::Ports(sorted(tcp.map(|port| port.private_port).collect())),
        }
    }
}

/// Containers as services, with what is wrong with their labels.
fn services(listed: Vec<Listed>, around: &Around, ending: &BTreeSet<String>) -> (Vec<Service>, Vec<crate::Problem>) {
    let serves = |container: &Listed| {
        let is_reached = address(&container.attachments(), None, &around.nets).is_some();
        is_reached && container.is_ready() && !ending.contains(&container.id)
    };
    let mut of_services = replicas::group(listed);
    let outdated = of_services
        .iter_mut()
        .filter_map(|(name, containers)| replicas::retain_current(name, containers, &around.label_sources, serves));
    let outdated: Vec<crate::Problem> = outdated.collect();
    let describe = |(name, containers): (&String, &Vec<Listed>)| {
        let first = containers.iter().min_by_key(|container| container.is_stopped())?;
        let mut environment = first.environment.clone();
        environment.extend(first.name().map(|name| (DefaultRule::CONTAINER_NAME.to_owned(), name.to_owned())));
        Some(Description {
            id: name.clone(),
            name: name.clone(),
            container_labels: first.labels.clone().unwrap_or_default(),
            environment,
            ports: first.ports(),
            ..Description::default()
        })
    };
    let (mut services, mut problems) =
        translate::read_labels(of_services.iter().filter_map(describe).collect(), &around.label_sources);
    problems.extend(outdated);
    services.retain(Service::asks);
    for service in &mut services {
        let mut outage = None;
        let containers = of_services.get(&service.name).map_or(&[][..], Vec::as_slice);
        if let Some(scale) = &mut service.scale {
            stopped::count(scale, containers);
        }
        for container in containers.iter().filter(|container| !container.is_stopped()) {
            outage = outage.or_else(|| container.outage(&service.name));
            let mut attachments = container.attachments();
            let bridge = |attachment: &Attachment| around.bridges.get(&attachment.network);
            // Where others reach it too, if there is such a place.
            attachments.sort_by_key(|attachment| bridge(attachment).is_some());
            match (address(&attachments, service.network.as_deref(), &around.nets), container.is_ready()) {
                (Some(address), true) => {
                    let bridge = attachments.iter().find(|place| place.address == address).and_then(bridge).cloned();
                    let state = if ending.contains(&container.id) { TaskState::Stopping } else { TaskState::Running };
                    service.tasks.push(Task { id: container.id.clone(), address, state, bridge });
                }
                (None, _) if container.is_restarting() => {}
                (None, _) => {
                    let problem = network_mode::explain(container, problem(service, &attachments));
                    outage = Some(Outage::unreachable(&problem));
                    problems.push(problem);
                }
                (Some(_), false) => {}
            }
        }
        service.outage = outage.filter(|_| !service.is_running());
        let is_changing = |container: &Listed| {
            let is_up = !container.is_stopped() && !container.is_restarting() && !container.is_paused();
            is_up && (container.has_health("starting") || around.signalled.contains(&container.id))
        };
        service.awaited = !service.is_running() && containers.iter().any(is_changing);
    }
    problems.sort();
    problems.dedup();
    (services, problems)
}

/// Tells a task of a swarm from other containers.
pub(crate) const SWARM_TASK: &str = "com.docker.swarm.task.id";

/// For a container to be started again, or replaced.
const COMES_BACK_WITHIN: Duration = Duration::from_secs(10);

/// From a look after an event to the next one.
const SETTLE: Duration = Duration::from_secs(1);

/// Notices that wait to be written.
const NOTICES_MAX: usize = 1024;

#[cfg(test)]
#[path = "containers_test.rs"]
mod tests;
