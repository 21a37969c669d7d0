//! What the daemon reports about the updates of services.

use serde::Deserialize;
use serde_json::Value;

use super::model::task::Listed;
use super::{Engine, EngineError, Which};
use crate::labels::description::fingerprint;

/// The `UpdateStatus` of a service. Swarm removes it with each change of the service, and sets it a moment later if it
/// replaces tasks.
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(crate) struct UpdateStatus {
    pub(crate) state: String,
    pub(crate) started_at: String,
    pub(crate) message: String,
}

impl UpdateStatus {
    /// The status of a listed service. A rollback that a user has requested counts as an ordinary update: it keeps
    /// `PreviousSpec`, which Swarm removes when it rolls back a failed update.
    pub(super) fn of(service: &Value) -> Option<Self> {
        let mut status = Self::deserialize(&service["UpdateStatus"]).ok()?;
        let is_requested = service["PreviousSpec"].is_object();
        let state = match status.state.as_str() {
            "rollback_started" if is_requested => "updating",
            "rollback_completed" if is_requested => "completed",
            _ => return Some(status),
        };
        state.clone_into(&mut status.state);
        Some(status)
    }
}

/// A task, and the fingerprint of the template that it was created from.
pub(crate) struct VersionedTask {
    pub(crate) task: Listed,
    pub(crate) template: Option<u64>,
}

impl Engine {
    /// As [`Engine::tasks`], with the template of each.
    pub(crate) async fn versioned_tasks(&self, which: &Which<'_>) -> Result<Vec<VersionedTask>, EngineError> {
        let listed: Vec<Value> = self.get("list tasks", &format!("/tasks?filters={}", which.filters())).await?;
        let versioned = |task: &Value| {
            Some(VersionedTask { task: Listed::deserialize(task).ok()?, template: task.get("Spec").map(fingerprint) })
        };
        Ok(listed.iter().filter_map(versioned).collect())
    }
}
