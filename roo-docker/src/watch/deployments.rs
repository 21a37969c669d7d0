//! The updates of the Swarm services whose tasks are followed.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tokio::time::Instant;

use crate::engine::model::task::Listed;
use crate::engine::updates::{UpdateStatus, VersionedTask};
use crate::engine::{Engine, EngineError, Which};
use crate::snapshot::Service;
use crate::watch::outage::task_error;

/// How often the tasks of an unfinished update are read for their errors.
const COMPARE_INTERVAL: Duration = Duration::from_secs(2);

/// What is known about the deployments of services, beyond their [`Snapshot`](crate::Snapshot).
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Deployments {
    /// By service id.
    updates: BTreeMap<String, Update>,
    /// The ids of the services that had a task of an earlier spec at the last rescan.
    outdated: BTreeSet<String>,
    /// The newest error of a new task, by the id of a service whose update is unfinished.
    errors: BTreeMap<String, String>,
    pub(super) exited: BTreeSet<String>,
}

/// The last update of a service, unless it has completed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Update {
    /// Swarm replaces its tasks.
    InProgress,
    /// Swarm has stopped it.
    Failed(UpdateFailure),
}

/// An update that Swarm has rolled back or paused. It lasts until the service is changed again.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UpdateFailure {
    /// Swarm's name of the state: `paused`, `rollback_started`, `rollback_paused` or `rollback_completed`.
    pub state: String,
    /// The error of the task that failed, or else Swarm's message.
    pub error: String,
}

impl Deployments {
    /// The last update of the service, unless it has completed.
    #[must_use]
    pub fn update(&self, service: &Service) -> Option<&Update> {
        self.updates.get(&service.id)
    }

    /// Whether a task of an earlier spec was meant to run at the last [rescan](crate::Handle::rescan). That shows an update
    /// before Swarm reports it. An update that Swarm has completed leaves no such task, even on a paused node.
    #[must_use]
    pub fn is_outdated(&self, service: &Service) -> bool {
        self.outdated.contains(&service.id)
    }

    /// Why an update that is in progress, or an [outdated](Self::is_outdated) service, gets no further: the error of its newest
    /// task.
    #[must_use]
    pub fn task_error(&self, service: &Service) -> Option<&str> {
        self.errors.get(&service.id).map(String::as_str)
    }

    /// Whether the last task of the service has exited with status 0, and Swarm does not replace it.
    #[must_use]
    pub fn has_exited(&self, service: &Service) -> bool {
        self.exited.contains(&service.id)
    }
}

/// Keeps [`Deployments`] current.
#[derive(Default)]
pub(super) struct Tracker {
    pub(super) deployments: Deployments,
    /// The status for which each failure was looked up. Swarm prunes the failed task in time.
    explained: BTreeMap<String, UpdateStatus>,
    /// When to compare the tasks with their specs again.
    next_comparison: Option<Instant>,
}

impl Tracker {
    /// Takes in the statuses of the `followed` services.
    pub(super) async fn observe(
        &mut self,
        engine: &Engine,
        followed: &[&Service],
        statuses: &BTreeMap<String, UpdateStatus>,
    ) {
        let former = std::mem::take(&mut self.deployments.updates);
        let explained = std::mem::take(&mut self.explained);

        for (service, status) in followed.iter().filter_map(|service| Some((service, statuses.get(&service.id)?))) {
            let update = match status.state.as_str() {
                "updating" => Update::InProgress,
                "paused" | "rollback_started" | "rollback_paused" | "rollback_completed" => {
                    let known = former.get(&service.id).cloned().filter(|_| explained.get(&service.id) == Some(status));
                    let update = match known {
                        Some(update) => Ok(update),
                        None => engine
                            .versioned_tasks(&Which::History(&[service.id.clone()].into()))
                            .await
                            .map(|tasks| failed(service, status, &tasks)),
                    };
                    self.explained.extend(update.is_ok().then(|| (service.id.clone(), status.clone())));
                    update.unwrap_or_else(|_| failed(service, status, &[]))
                }
                _ => continue,
            };
            self.deployments.updates.insert(service.id.clone(), update);
        }

        // Deploying a paused update again only removes its status.
        if self.deployments.updates != former {
            self.next_comparison = Some(Instant::now());
        }
    }

    /// Whether an update has changed its state, or is unfinished and was not compared lately.
    pub(super) fn is_due(&self) -> bool {
        self.next_comparison.is_some_and(|next| next <= Instant::now())
    }

    /// Compares the tasks of the `followed` services with their specs, and reads the errors of unfinished updates.
    pub(super) async fn compare(
        &mut self,
        engine: &Engine,
        followed: &[&Service],
        statuses: &BTreeMap<String, UpdateStatus>,
    ) -> Result<(), EngineError> {
        let is_open = |service: &&&Service| statuses.get(&service.id).is_none_or(|status| status.state != "completed");
        let templates: BTreeMap<&String, u64> =
            followed.iter().filter(is_open).map(|service| (&service.id, service.template)).collect();
        let ids: BTreeSet<String> = templates.keys().copied().cloned().collect();
        let tasks =
            if ids.is_empty() { Vec::new() } else { engine.versioned_tasks(&Which::Wanted(Some(&ids))).await? };
        let is_outdated = |VersionedTask { task, template }: &VersionedTask| {
            !task.has_ended()
                && template.zip(templates.get(&task.service)).is_some_and(|(own, current)| own != *current)
        };
        let Deployments { updates, outdated, errors, .. } = &mut self.deployments;
        *outdated = tasks.into_iter().filter(is_outdated).map(|it| it.task.service).collect();
        let is_unfinished = |id: &String| updates.get(id).map_or(outdated.contains(id), |it| *it == Update::InProgress);
        let unfinished: BTreeSet<String> = ids.into_iter().filter(is_unfinished).collect();
        let history = if unfinished.is_empty() {
            Vec::new()
        } else {
            engine.versioned_tasks(&Which::History(&unfinished)).await?
        };
        let services = followed.iter().filter(|service| unfinished.contains(&service.id));
        *errors = services.filter_map(|service| Some((service.id.clone(), newest_error(service, &history)?))).collect();
        self.next_comparison = (!unfinished.is_empty()).then(|| Instant::now() + COMPARE_INTERVAL);
        Ok(())
    }
}

/// The error of a task of the current spec that cannot start, or else of the newest one that has failed, unless another has
/// run since.
fn newest_error(service: &Service, tasks: &[VersionedTask]) -> Option<String> {
    let is_new =
        |it: &&VersionedTask| it.task.service == service.id && it.template.is_none_or(|it| it == service.template);
    let new = || tasks.iter().filter(is_new).map(|it| &it.task);
    let blocked = new().find(|task| task.is_wanted() && !task.has_ended() && !task.status.err.is_empty());
    let have_run = new().filter(|task| task.has_failed() || task.status.state == "running");
    let task = blocked.or_else(|| have_run.max_by_key(|task| &task.status.timestamp).filter(|it| it.has_failed()))?;
    Some(error_of(task))
}

fn error_of(task: &Listed) -> String {
    Some(task_error(&task.status.err))
        .filter(|it| !it.is_empty())
        .unwrap_or_else(|| "task: exited with status 0".to_owned())
}

fn failed(service: &Service, status: &UpdateStatus, tasks: &[VersionedTask]) -> Update {
    // In a rollback, the service has its former spec again.
    let is_rollback = matches!(status.state.as_str(), "rollback_started" | "rollback_completed");
    let is_of_update = |it: &&VersionedTask| {
        it.task.service == service.id
            && it.template.is_none_or(|template| (template == service.template) != is_rollback)
    };
    let ended = tasks.iter().filter(is_of_update).map(|it| &it.task).filter(|task| task.has_failed());
    let error = ended.max_by_key(|task| &task.status.timestamp).map(error_of);
    Update::Failed(UpdateFailure {
        state: status.state.clone(),
        error: error.unwrap_or_else(|| task_error(&status.message)),
    })
}
