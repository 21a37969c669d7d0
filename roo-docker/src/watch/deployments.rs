//! The updates of the Swarm services whose tasks are followed.

use std::collections::{BTreeMap, BTreeSet};

use crate::engine::updates::{UpdateStatus, VersionedTask};
use crate::engine::{Engine, EngineError};
use crate::snapshot::Service;
use crate::watch::outage::task_error;

/// What is known about the deployments of services, beyond their [`Snapshot`](crate::Snapshot).
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Deployments {
    /// By service id.
    updates: BTreeMap<String, Update>,
    /// The ids of the services that had a task of an earlier spec at the last rescan.
    outdated: BTreeSet<String>,
    pub(super) exited: BTreeSet<String>,
}

/// The last update of a service, unless it has completed.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum Update {
    /// Swarm replaces its tasks.
    InProgress,
    /// Swarm has stopped it.
    Failed(UpdateFailure),
}

/// An update that Swarm has rolled back or paused. It lasts until the service is changed again.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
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
    /// before Swarm reports it.
    #[must_use]
    pub fn is_outdated(&self, service: &Service) -> bool {
        self.outdated.contains(&service.id)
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
}

impl Tracker {
    /// Takes in the statuses of the `followed` services.
    pub(super) async fn observe(
        &mut self,
        engine: &Engine,
        followed: &[&Service],
        statuses: &BTreeMap<String, UpdateStatus>,
    ) {
        let (mut former, explained) =
            (std::mem::take(&mut self.deployments.updates), std::mem::take(&mut self.explained));
        for (service, status) in followed.iter().filter_map(|service| Some((service, statuses.get(&service.id)?))) {
            let update = match status.state.as_str() {
                "updating" => Update::InProgress,
                "paused" | "rollback_started" | "rollback_paused" | "rollback_completed" => {
                    let known = former.remove(&service.id).filter(|_| explained.get(&service.id) == Some(status));
                    let update = match known {
                        Some(update) => Ok(update),
                        None => engine
                            .versioned_history(&[service.id.clone()].into())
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
    }

    /// Compares the tasks of the `followed` services with their specs.
    pub(super) async fn compare(&mut self, engine: &Engine, followed: &[&Service]) -> Result<(), EngineError> {
        let templates: BTreeMap<&String, u64> =
            followed.iter().map(|service| (&service.id, service.template)).collect();
        let ids: BTreeSet<String> = followed.iter().map(|service| service.id.clone()).collect();
        let tasks = if ids.is_empty() { Vec::new() } else { engine.versioned_tasks(&ids).await? };
        let is_outdated = |VersionedTask { task, template }: &VersionedTask| {
            !task.has_ended()
                && template.zip(templates.get(&task.service)).is_some_and(|(own, current)| own != *current)
        };
        self.deployments.outdated = tasks.into_iter().filter(is_outdated).map(|it| it.task.service).collect();
        Ok(())
    }
}

fn failed(service: &Service, status: &UpdateStatus, tasks: &[VersionedTask]) -> Update {
    // In a rollback, the service has its former spec again.
    let is_rollback = matches!(status.state.as_str(), "rollback_started" | "rollback_completed");
    let is_of_update = |it: &&VersionedTask| {
        it.task.service == service.id
            && it.template.is_none_or(|template| (template == service.template) != is_rollback)
    };
    let ended = tasks.iter().filter(is_of_update).map(|it| &it.task).filter(|task| task.has_failed());
    let error = ended.max_by_key(|task| &task.status.timestamp).map(|task| match task_error(&task.status.err) {
        error if error.is_empty() => "task: exited with status 0".to_owned(),
        error => error,
    });
    Update::Failed(UpdateFailure {
        state: status.state.clone(),
        error: error.unwrap_or_else(|| task_error(&status.message)),
    })
}
