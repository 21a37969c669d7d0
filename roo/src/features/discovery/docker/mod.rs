//! Routes from Swarm labels, and the tasks that they lead to: what the watcher sees becomes routes and instances in the
//! store, written by one node at a time.
//!
//! A route written here says so in its `source` and is taken away again when its service goes. A route that
//! somebody else wrote is never touched; a label that wants its origin is reported instead.

mod change;
mod containers;
mod daemon;
pub(crate) mod departure;
pub(crate) mod deployment;
mod desired_rules;
mod destinations;
mod document;
mod images;
mod instances;
mod label_sources;
mod level;
mod local;
mod origin_tls;
mod origins;
mod paused;
mod pem;
mod plan;
mod plan_inputs;
mod protections;
mod report;
mod rollout;
pub(crate) mod scale;
mod shares;
mod step_down;
mod stopped;
mod takeover;
mod task_events;
pub(crate) mod version;
mod warnings;
mod writer;

use std::sync::Arc;

use roo_docker::{OutageSummary, Service, Snapshot, State};
use roo_kv::{Revision, Store};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

pub(crate) use self::instances::service_of;
use super::registrar::Registrar;
use crate::config::{Config, DockerAt, SettingsWatch};
use crate::features::discovery::model::{self as services, DockerView};
use crate::features::routes::stopped::Stopped;
use crate::features::routes::{self, RouteCache};
use crate::model::readiness::Problem;
use crate::process::essential;
use crate::store::keys;
use crate::store::lock::Locks;
use crate::store::vault::Vault;
use containers::ContainerWriter;
pub(crate) use containers::SOURCE_PREFIX as PLAIN_SOURCE_PREFIX;
pub(crate) use desired_rules::{Conflict, DesiredRules, StoredRules};
pub(crate) use document::rule as rule_of;
use images::Images;
pub(crate) use instances::{CONFIRMED_FOR, PLAIN_SOURCE, SOURCE, awaited_after, container_host, is_awaited};
pub(crate) use label_sources::BackupLabels;
use label_sources::SourceSettings;
pub(crate) use local::Local;
pub(crate) use origins::{Near, own_tasks};
pub(crate) use pem::install_pem_reader;
pub(crate) use report::{Report, outage_problem};
pub(crate) use writer::LOCK;
use writer::Writer;

/// Begins the `source` of routes that come from labels; the service's name follows.
pub(crate) const SOURCE_PREFIX: &str = crate::features::routes::value::SWARM_SOURCE_PREFIX;

/// In the data directory: the ids of the containers that keep their routes while they are stopped.
const SERVED_FILE: &str = "containers";

/// Whether the instances of this source are written here, all of a kind on one lease.
pub(crate) fn writes(source: &str) -> bool {
    [instances::SOURCE, instances::PLAIN_SOURCE].contains(&source)
}

/// This node's view of the Swarm: snapshots of the Docker daemon, and label conflicts.
#[derive(Clone)]
pub(crate) struct SwarmState {
    snapshots: watch::Receiver<Arc<Snapshot>>,
    conflicts: watch::Receiver<Vec<Conflict>>,
    handle: roo_docker::Handle,
    store: Store,
    routes: RouteCache,
    locks: Locks,
    containers: watch::Receiver<Arc<Snapshot>>,
    plain_conflicts: watch::Receiver<Vec<Conflict>>,
    /// The catalog reports here which revision of the instances the proxy has loaded.
    pub(super) loaded_instances: watch::Sender<Revision>,
}

impl SwarmState {
    /// What this machine's engine tells of containers without a service, for [`Near`].
    pub(crate) fn containers(&self) -> watch::Receiver<Arc<Snapshot>> {
        self.containers.clone()
    }

    /// What this machine's daemon reports about the Swarm's services.
    pub(crate) fn services(&self) -> watch::Receiver<Arc<Snapshot>> {
        self.snapshots.clone()
    }

    /// The outages that this machine's daemon reports, with their causes and fixes.
    pub(crate) fn own_outages(&self) -> Vec<(OutageSummary, Problem)> {
        let mut outages = report::explained_outages(&self.snapshots.borrow(), false);
        outages.extend(report::explained_outages(&self.containers.borrow(), true));
        outages
    }

    /// Label problems and outages: of services as this manager or else the lock holder sees them, of local containers, and of
    /// the stopped containers of other nodes. `swarm` is `None` on a node without `--swarm`.
    pub(crate) async fn report(swarm: Option<&Self>, store: &Store, routes: &routes::State) -> Report {
        Self::report_with(swarm, store, routes, Vec::new()).await
    }

    /// The same with the outages that `others` have reported just now.
    pub(crate) async fn report_with(
        swarm: Option<&Self>,
        store: &Store,
        routes: &routes::State,
        others: Vec<OutageSummary>,
    ) -> Report {
        let mut report = match swarm {
            Some(swarm) => swarm.own_report().await,
            None => Report::read(store).await.unwrap_or_default(),
        };
        let own = keys::stopped(&store.status().node_id.to_string());
        for outage in Stopped::read(store).await.outages_except(&own).chain(&others) {
            if report.outages.iter().all(|known| known.service != outage.service) {
                report.outages.push(outage.clone());
            }
        }
        report.retain_outages_of_routes(store, routes).await;
        report
    }

    async fn own_report(&self) -> Report {
        let snapshot = self.snapshots.borrow().clone();
        let mut report = if snapshot.state != State::Watching && self.locks.holder(LOCK).await.is_some() {
            Report::read(&self.store).await.unwrap_or_default()
        } else {
            Report::of(&snapshot, &self.conflicts.borrow()).with_updates(&snapshot, &self.handle)
        };
        report.extend(Report::of(&self.containers.borrow(), &self.plain_conflicts.borrow()));
        report
    }

    /// State, services with routes or tasks, problems, and the node that writes them as far as this one knows; for the API.
    pub(crate) async fn summary(&self) -> services::Swarm {
        let snapshot = self.snapshots.borrow().clone();
        let matters = |service: &&Service| !service.routes.is_empty() || !service.tasks.is_empty();
        let report = Self::report(Some(self), &self.store, &self.routes.state()).await;
        let writer = self.locks.holder(LOCK).await;
        let view = DockerView {
            synced_at: snapshot.synced_at,
            tasks_error: snapshot.tasks_error.clone(),
            services: snapshot.services.iter().filter(matters).cloned().collect(),
            containers: self.containers.borrow().services.clone(),
            problems: report.problems,
            conflicts: report.conflicts,
            outages: report.outages.iter().map(Into::into).collect(),
            failed_updates: report.failed_updates,
            writer,
        };
        let (state, message, error) = match snapshot.state.clone() {
            State::Connecting => ("connecting", None, None),
            State::NotManager { message } => ("not-manager", Some(message), None),
            State::Watching => ("watching", None, None),
            State::Unreachable { error } => ("unreachable", None, Some(error)),
        };
        services::Swarm { state: state.to_owned(), message, error, view: Some(view) }
    }

    /// What other nodes report, for a node without `--swarm`. `None` if they report no problem.
    pub(crate) async fn summary_of_others(store: &Store, routes: &routes::State) -> Option<services::Swarm> {
        let Report { problems, conflicts, outages, failed_updates, .. } = Self::report(None, store, routes).await;
        (problems.len() + conflicts.len() + outages.len() + failed_updates.len() > 0).then(|| {
            let view = DockerView {
                problems,
                conflicts,
                outages: outages.iter().map(Into::into).collect(),
                failed_updates,
                ..DockerView::default()
            };
            services::Swarm { state: "off".to_owned(), view: Some(view), ..services::Swarm::default() }
        })
    }

    /// Whether some node follows the services, or this one may be about to. A node holds the lock only while it reads them.
    pub(crate) async fn has_reader(swarm: Option<&Self>, store: &Store) -> bool {
        swarm.is_some_and(|swarm| matches!(swarm.snapshots.borrow().state, State::Watching | State::Connecting))
            || Locks::new(store.clone()).holder(LOCK).await.is_some()
    }

    /// Why this node's Docker daemon cannot be read, if it cannot.
    pub(crate) fn error(&self) -> Option<String> {
        let snapshot = self.snapshots.borrow();
        match &snapshot.state {
            State::Unreachable { error } => Some(error.clone()),
            _ => snapshot.tasks_error.clone(),
        }
    }

    /// The labels that are not followed, or not as they stand, each behind its service: as often as there is something to tell.
    /// Warnings for which `is_accepted` holds are left out.
    pub(crate) fn rejected(&self, is_accepted: impl Fn(&services::LabelProblem) -> bool) -> Vec<(String, String)> {
        let (services, containers) = (self.snapshots.borrow().clone(), self.containers.borrow().clone());
        let problems = services.problems.iter().chain(&containers.problems).filter(|it| it.exposed_ports().is_none());
        let problems = problems.map(services::LabelProblem::from).filter(|problem| !is_accepted(problem));
        let problems = problems.map(|problem| (problem.service, problem.label));
        let (of_services, of_containers) = (self.conflicts.borrow().clone(), self.plain_conflicts.borrow().clone());
        let conflicts = of_services.into_iter().chain(of_containers);
        problems.chain(conflicts.map(|conflict| (conflict.service, conflict.label))).collect()
    }

    /// Looks at the services now.
    ///
    /// # Errors
    /// A sentence when the engine is away or manages no Swarm.
    pub(crate) async fn rescan(&self) -> Result<(), String> {
        let snapshot = self.handle.rescan().await.map_err(|error| error.to_string())?;
        match &snapshot.state {
            State::Watching => Ok(()),
            State::NotManager { message } => Err(message.clone()),
            State::Unreachable { error } => Err(error.clone()),
            State::Connecting => Err("the Docker daemon has not responded yet".to_owned()),
        }
    }
}

/// Watches the engine and keeps the routes in the store as the labels say, until `shutdown`.
pub(super) fn publish(
    node: &Config,
    node_settings: &SettingsWatch,
    store: Store,
    vault: Arc<Vault>,
    routes: &RouteCache,
    shutdown: CancellationToken,
) -> SwarmState {
    let DockerAt { host, tls } = node.docker.clone();
    let settings = SourceSettings::new(node, node_settings.clone(), store.clone(), vault.clone());
    let config = roo_docker::Config { host, tls, label_sources: settings.feed(), ..roo_docker::Config::default() };
    let containers =
        roo_docker::follow_containers(config.clone(), Some(node.data_dir.join(SERVED_FILE)), shutdown.clone());
    let started = containers.started.clone();
    essential::spawn(task_events::mark(containers.stopping, Registrar::new(store.clone()), shutdown.clone()));
    essential::spawn(paused::follow(containers.snapshots.clone(), Registrar::new(store.clone())));
    essential::spawn(step_down::give_up(store.clone(), containers.snapshots.clone(), shutdown.clone()));

    let (address_sender, addresses) = watch::channel(daemon::Addresses::Valid);
    essential::spawn(daemon::follow(config.clone(), containers.snapshots.clone(), address_sender));

    let (loaded_instances, loaded) = watch::channel(Revision(0));
    let (plain_sender, plain_conflicts) = watch::channel(Vec::new());
    let watcher = roo_docker::watch(config.clone(), shutdown.clone());
    essential::spawn(watcher.task);

    let (conflict_sender, conflicts) = watch::channel(Vec::new());
    let locks = Locks::new(store.clone());
    let swarm = SwarmState {
        snapshots: watcher.snapshots.clone(),
        conflicts,
        handle: watcher.handle,
        store: store.clone(),
        routes: routes.clone(),
        locks,
        containers: containers.snapshots,
        plain_conflicts,
        loaded_instances,
    };

    essential::spawn(shutdown.clone().run_until_cancelled_owned(settings.run([swarm.services(), swarm.containers()])));

    let container_writer = ContainerWriter::new(&swarm, vault.clone(), plain_sender, addresses, loaded);
    essential::spawn(shutdown.clone().run_until_cancelled_owned(container_writer.run()));

    let images = Images {
        store,
        config,
        snapshots: watcher.snapshots,
        started,
        compared: roo_docker::Started::new(),
        handle: swarm.handle.clone(),
    };
    essential::spawn(shutdown.clone().run_until_cancelled_owned(images.run()));

    essential::spawn(Writer::new(&swarm, vault, conflict_sender).run(shutdown));
    swarm
}
