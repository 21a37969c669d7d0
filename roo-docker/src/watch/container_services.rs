//! Turns the container list of one engine into services, and publishes them as a snapshot.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use ipnet::IpNet;
use tokio::sync::watch;
use tokio::time::Instant;

use crate::engine::model::container::{Endpoint, Listed};
use crate::labels::description::Description;
use crate::labels::led_to;
use crate::snapshot::{
    Exposed, LabelRoute, LocalTask, Outage, OutageCause, Ports, Service, Setting, Snapshot, State, Task, TaskState,
};
use crate::translate::{self, LabelSources};
use crate::watch::tasks::{Attachment, address, problem};
use crate::watch::{log_new_outages, network_mode, replicas, stopped, unix_ms};

/// The networks of this host's containers, and the settings for reading their labels.
#[derive(Default)]
pub(super) struct HostNetworks {
    /// The subnets that Roo can reach.
    pub(super) nets: Vec<IpNet>,
    /// The ids of the host-local networks, by name.
    pub(super) bridges: BTreeMap<String, String>,
    /// The address of the containers with `network_mode: host`.
    pub(super) host: Option<IpAddr>,
    /// The ids of the containers that received a stop signal.
    pub(super) signalled: BTreeSet<String>,
    pub(super) label_sources: LabelSources,
    pub(super) is_podman: bool,
}

impl HostNetworks {
    /// The address of a container, and the id of its network if that ends at this machine. The container's own id stands for
    /// the host's network, whose id is not unique with Podman.
    fn address_of(&self, container: &Listed, network: Option<&str>) -> Option<(IpAddr, Option<String>)> {
        if network_mode::is_host(container) {
            return Some((self.host?, Some(container.id.clone())));
        }
        let mut attachments = container.attachments();
        let bridge = |attachment: &Attachment| self.bridges.get(&attachment.network);
        // Where others reach it too, if there is such a place.
        attachments.sort_by_key(|attachment| bridge(attachment).is_some());
        let address = address(&attachments, network, &self.nets)?;
        Some((address, attachments.iter().find(|place| place.address == address).and_then(bridge).cloned()))
    }
}

/// Tracks the services whose last container exited recently, because they may restart.
#[derive(Default)]
pub(super) struct ExitedServices {
    running: BTreeSet<String>,
    /// When the last container of each such service exited.
    since: BTreeMap<String, Instant>,
}

impl ExitedServices {
    /// Whether a service is still expected back.
    pub(super) fn is_waiting(&self) -> bool {
        !self.since.is_empty()
    }

    /// Records the services whose last container exited since the poll `before`, and drops those whose grace period is over.
    fn update(&mut self, services: &[Service], before: &[Service]) {
        // Without an outage, a service has no task if it sleeps, or if no route needs its address.
        let sleeps =
            |service: &Service| service.scale.is_some() && service.tasks.is_empty() && service.outage.is_none();
        let needs_no_task =
            |service: &Service| service.tasks.is_empty() && service.outage.is_none() && !sleeps(service);
        let runs = |service: &&Service| service.is_running() || needs_no_task(service);
        let running: BTreeSet<String> = services.iter().filter(runs).map(|service| service.name.clone()).collect();
        let ran = std::mem::replace(&mut self.running, running);
        // Some take their time to stop, or were ill before.
        let gone = before.iter().filter(|service| !service.is_gone && !sleeps(service));
        let gone = gone.filter(|service| services.iter().all(|other| other.name != service.name));
        let ended = ran.into_iter().filter(|service| !self.running.contains(service));
        let ended = ended.chain(gone.map(|service| service.name.clone()));
        // One reading of the clock, so that services that exit in the same poll also expire in the same poll.
        let now = Instant::now();
        self.since.extend(ended.map(|service| (service, now)));
        // One that runs again may not listen yet.
        self.since.retain(|_, since| now - *since < COMES_BACK_WITHIN);
    }
}

/// Keeps a service without a running container for a grace period, because its container may be restarted or replaced.
fn keep_exited(services: &mut Vec<Service>, before: &[Service], exited: &mut ExitedServices) {
    exited.update(services, before);
    let has_exited = |service: &Service| service.outage.as_ref().is_some_and(|it| it.cause == OutageCause::Exited);
    let running = services.iter().filter(|service| !has_exited(service));
    let asked: BTreeSet<String> = running.flat_map(|service| &service.routes).map(|route| route.rule()).collect();
    for service in before.iter().filter(|service| exited.since.contains_key(&service.name)) {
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
    let absent = services.iter().filter(|service| service.is_gone || has_exited(service));
    let absent = absent.flat_map(|service| &service.routes).filter(|route| !asked.contains(&route.rule()));
    let translated = absent.filter(|route| setting(route, "translated").is_some());
    let hosts: BTreeSet<String> = translated.map(|route| route.host.clone()).collect();
    keep_opt_outs(services, before, &hosts);

    services.retain(Service::asks);
    services.sort_by(|a, b| a.name.cmp(&b.name));
    for service in services {
        let cause = service.outage.as_ref().map(|outage| outage.cause);
        service.awaited |= exited.since.contains_key(&service.name) && cause != Some(OutageCause::Unhealthy);
        // A service that is scaled to zero keeps its routes, so that a request can start it.
        let is_stopping = !service.is_running() && service.scale.is_none();
        service.is_down = cause.map_or(is_stopping, |cause| cause != OutageCause::Starting);
    }
}

/// Lets running containers keep `no_inherit` on these `hosts`, which have a translated route of a stopped or removed container.
///
/// That route is still stored, but the translation no longer sees its labels. A public router would inherit its password.
fn keep_opt_outs(services: &mut [Service], before: &[Service], hosts: &BTreeSet<String>) {
    let is_concerned = |service: &&mut Service| service.routes.iter().any(|route| hosts.contains(&route.host));
    for service in services.iter_mut().filter(is_concerned) {
        let Some(former) = before.iter().find(|former| former.name == service.name) else { continue };
        // A new container may have other labels.
        if !service.tasks.iter().any(|task| former.tasks.iter().any(|old| old.id == task.id)) {
            continue;
        }

        for route in service.routes.iter_mut().filter(|route| hosts.contains(&route.host)) {
            let is_closed = route.is_closed || setting(route, "closed").is_some();
            if is_closed || setting(route, "no_inherit").is_some() {
                continue;
            }
            let rule = route.rule();
            let old = former.routes.iter().find(|old| old.rule() == rule);
            route.settings.extend(old.and_then(|old| setting(old, "no_inherit")).cloned());
        }
    }
}

fn setting<'a>(route: &'a LabelRoute, field: &str) -> Option<&'a Setting> {
    route.settings.iter().find(|setting| setting.field == field)
}

pub(super) fn publish(
    publisher: &watch::Sender<Arc<Snapshot>>,
    listed: Vec<Listed>,
    host_networks: &HostNetworks,
    ending: &BTreeSet<String>,
    exited: &mut ExitedServices,
) {
    let local_tasks = listed.iter().filter_map(Listed::local_task).collect();
    let images: BTreeMap<String, String> = listed.iter().map(|it| (it.id.clone(), it.image_id.clone())).collect();
    let (mut services, problems) = services(listed, host_networks, ending);

    let before = publisher.borrow().clone();
    keep_exited(&mut services, &before.services, exited);
    services.iter_mut().for_each(|service| service.set_next_images(&images));

    for problem in problems.iter().filter(|it| it.exposed_ports().is_none() && !before.problems.contains(it)) {
        tracing::warn!(service = %problem.service, label = %problem.label, "{}", problem.message);
    }

    let of_tasks = services.iter().flat_map(|service| &service.tasks).filter_map(|task| task.bridge.as_ref());
    let bridges = host_networks.bridges.values().chain(of_tasks).cloned().collect();
    let is_new = before.state != State::Watching
        || before.services != services
        || before.problems != problems
        || before.bridges != bridges
        || before.local_tasks != local_tasks;
    if is_new {
        let synced_at = Some(unix_ms());
        let tasks_of = services.iter().map(|service| service.name.to_ascii_lowercase()).collect();
        let snapshot = Snapshot {
            state: State::Watching,
            services,
            problems,
            synced_at,
            tasks_of,
            bridges,
            local_tasks,
            ..Snapshot::default()
        };
        log_new_outages(&before, &snapshot);
        publisher.send_replace(Arc::new(snapshot));
    }
}

impl Listed {
    pub(super) fn label(&self, name: &str) -> Option<&str> {
        self.labels.as_ref()?.get(name).map(String::as_str)
    }

    /// Its place in each network, by the network's name.
    pub(super) fn endpoints(&self) -> impl Iterator<Item = (&String, &Endpoint)> {
        self.network_settings.iter().flat_map(|settings| settings.networks.iter().flatten())
    }

    pub(super) fn attachments(&self) -> Vec<Attachment> {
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
    fn outage(&self, program: &str) -> Option<Outage> {
        let name = self.name().unwrap_or(&self.id);
        let logs = || format!("see `{program} logs {name}`");
        let (kind, cause, fix) = match () {
            () if self.is_paused() => {
                (OutageCause::Paused, "is paused", format!("resume it with `{program} unpause {name}`"))
            }
            () if self.is_restarting() => (OutageCause::TaskFailed, "is restarting", logs()),
            () if self.has_health("starting") => (OutageCause::Starting, "has not passed a health check yet", logs()),
            () if self.has_health("unhealthy") => {
                (OutageCause::Unhealthy, "fails its health check", format!("{} and `{program} inspect {name}`", logs()))
            }
            () => return None,
        };
        Some(Outage::new(kind, format!("its container {cause}"), Some(fix)))
    }

    /// It has ended, and is in no network until the engine starts it again.
    pub(super) fn is_restarting(&self) -> bool {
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
fn services(
    listed: Vec<Listed>,
    host_networks: &HostNetworks,
    ending: &BTreeSet<String>,
) -> (Vec<Service>, Vec<crate::Problem>) {
    let serves = |container: &Listed| {
        host_networks.address_of(container, None).is_some() && container.is_ready() && !ending.contains(&container.id)
    };
    let mut of_services = replicas::group(listed);
    let outdated = of_services.iter_mut().filter_map(|(name, containers)| {
        replicas::retain_current(name, containers, &host_networks.label_sources, serves)
    });
    let outdated: Vec<crate::Problem> = outdated.collect();

    let (mut services, mut problems) = read_services(&of_services, &host_networks.label_sources);
    problems.extend(outdated);
    services.retain(Service::asks);

    let led = led_to(&services);
    let program = if host_networks.is_podman { "podman" } else { "docker" };
    for service in &mut services {
        let containers = of_services.get(&service.name).map_or(&[][..], Vec::as_slice);
        if is_stopped(service, &of_services) {
            if let Some(outage) = stopped::outage(containers, program) {
                stopped::mark(service, outage);
            }
            continue;
        }

        if let Some(scale) = &mut service.scale {
            stopped::count(scale, containers);
        }
        // While labels are invalid, a stored route may still lead to it.
        let is_needed =
            led.contains(&service.name.to_ascii_lowercase()) || !service.faulty.is_empty() || service.unclear;
        let reader = TaskReader { host_networks, ending, program };
        reader.add_tasks(service, containers, is_needed, &mut problems);
    }

    problems.sort();
    problems.dedup();
    (services, problems)
}

/// Reads the labels of the containers, which are grouped by service.
fn read_services(
    of_services: &BTreeMap<String, Vec<Listed>>,
    sources: &LabelSources,
) -> (Vec<Service>, Vec<crate::Problem>) {
    let read = |with_stopped: bool| {
        let groups = of_services.iter().filter(|(_, containers)| with_stopped || !stopped::are_all_stopped(containers));
        translate::read_labels(groups.filter_map(|(name, containers)| describe(name, containers)).collect(), sources)
    };

    // Traefik's labels refer to those of other containers, so a stopped one could invalidate those of a running one.
    let (mut services, problems) = read(false);
    if services.len() < of_services.len() {
        services.extend(read(true).0.into_iter().filter(|service| is_stopped(service, of_services)));
    }
    (services, problems)
}

/// Describes a service by one of its containers, a running one if possible.
fn describe(name: &str, containers: &[Listed]) -> Option<Description> {
    let first = containers.iter().min_by_key(|container| container.is_stopped())?;
    Some(Description {
        id: name.to_owned(),
        name: name.to_owned(),
        container_labels: first.labels.clone().unwrap_or_default(),
        environment: first.environment.clone(),
        container_name: first.name().map(str::to_owned),
        release: replicas::release(containers),
        ports: first.ports(),
        ..Description::default()
    })
}

fn is_stopped(service: &Service, of_services: &BTreeMap<String, Vec<Listed>>) -> bool {
    of_services.get(&service.name).is_some_and(|it| stopped::are_all_stopped(it))
}

/// Turns containers into the tasks of their service.
struct TaskReader<'a> {
    host_networks: &'a HostNetworks,
    /// The ids of the containers that are stopping or unhealthy.
    ending: &'a BTreeSet<String>,
    /// `docker` or `podman`, for the commands in messages.
    program: &'a str,
}

impl TaskReader<'_> {
    /// Sets the service's tasks and its outage.
    fn add_tasks(
        &self,
        service: &mut Service,
        containers: &[Listed],
        is_needed: bool,
        problems: &mut Vec<crate::Problem>,
    ) {
        let Self { host_networks, ending, program } = *self;
        let mut first_outage = None;
        let mut unreachable = None;
        for container in containers.iter().filter(|container| !container.is_stopped()) {
            first_outage = first_outage.or_else(|| container.outage(program));
            match host_networks.address_of(container, service.network.as_deref()) {
                _ if container.is_restarting() || !is_needed && network_mode::is_host(container) => {}
                Some((address, bridge)) if container.is_ready() => {
                    let state = if ending.contains(&container.id) { TaskState::Stopping } else { TaskState::Running };
                    let image = Some(container.image_id.clone()).filter(|image| !image.is_empty());
                    service.tasks.push(Task { id: container.id.clone(), address, state, bridge, image });
                }
                None if is_needed => {
                    let problem = network_mode::explain(container, problem(service, &container.attachments()));
                    unreachable = Some(Outage::unreachable(&problem));
                    problems.push(problem);
                }
                _ => {}
            }
        }

        let outage = unreachable.or(first_outage);
        service.outage = outage.filter(|_| is_needed && !service.is_running());

        let is_changing = |container: &Listed| {
            let is_up = !container.is_stopped() && !container.is_restarting() && !container.is_paused();
            is_up && (container.has_health("starting") || host_networks.signalled.contains(&container.id))
        };
        service.awaited = !service.is_running() && containers.iter().any(is_changing);
    }
}

/// Tells a task of a swarm from other containers.
pub(crate) const SWARM_TASK: &str = "com.docker.swarm.task.id";

/// For a container to be started again, or replaced.
const COMES_BACK_WITHIN: Duration = Duration::from_secs(10);

#[cfg(test)]
#[path = "container_services_test.rs"]
mod tests;
