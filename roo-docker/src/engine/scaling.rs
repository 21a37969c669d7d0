//! The only calls that change anything: set the replicas of a service, start a container, stop a container.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use jiff::Timestamp;
use serde_json::Value;
use tokio::time::timeout;

use super::model::task::Listed;
use super::tls::Tls;
use super::{CALL_TIMEOUT, Engine, EngineError, Which};
use crate::labels::description::Description;
use crate::labels::scale::RANGE;
use crate::snapshot::Service;

/// The daemon responds when the container has exited, which takes up to its stop timeout.
const STOP_TIMEOUT: Duration = Duration::from_secs(300);
/// Swarm's default for `stop_grace_period`.
const DEFAULT_GRACE_PERIOD: Duration = Duration::from_secs(10);
/// A task that has not ended this long after its grace period is on a node that is down. Swarm lists it as running for a day.
const LOST_AFTER: Duration = Duration::from_secs(60);

/// Changes the services and containers of one Docker daemon.
#[derive(Debug, Clone)]
pub struct Scaling {
    host: Option<String>,
    tls: Option<Tls>,
}

/// Why nothing was changed, or may not have been.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ScaleError {
    /// Somebody else has changed the service since the snapshot, or its old tasks must end first. Try again soon.
    #[error("the service was changed meanwhile")]
    Changed,
    /// A socket proxy does not allow the call.
    #[error("the Docker socket is read-only ({0}); allow the POST calls for scaling, or remove roo.scale")]
    ReadOnly(String),
    /// Any other failure.
    #[error("{0}")]
    Failed(String),
}

impl From<EngineError> for ScaleError {
    fn from(error: EngineError) -> Self {
        match &error {
            EngineError::Refused { status: 401 | 403 | 405, call, .. } => {
                Self::ReadOnly(format!("it refused to {call}"))
            }
            EngineError::Refused { message, .. } if message.contains("update out of sequence") => Self::Changed,
            _ => Self::Failed(error.to_string()),
        }
    }
}

impl Scaling {
    /// `host` and `tls` are those of [`Config`](crate::Config).
    #[must_use]
    pub fn new(host: Option<String>, tls: Option<Tls>) -> Self {
        Self { host, tls }
    }

    /// Sets the replicas of a Swarm service, if it is still as in the snapshot that `service` is from. The spec is sent back
    /// as raw JSON, so that no field is lost.
    ///
    /// # Errors
    /// If it has changed or is being updated, if new tasks and those that still stop would together exceed its maximum, or if
    /// the daemon refuses or fails.
    pub async fn set_replicas(&self, service: &Service, replicas: u32) -> Result<(), ScaleError> {
        let engine = self.engine()?;
        let mut current: Value = engine.get("inspect a service", &format!("/services/{}", service.id)).await?;
        let is_unchanged = Description::of(&current).zip(service.scale.as_ref()).is_some_and(|(now, seen)| {
            let has_label = now.service_labels.contains_key(RANGE) || now.container_labels.contains_key(RANGE);
            has_label && !now.blocks_scaling() && (now.replicas, now.template) == (seen.replicas, service.template)
        });
        let version = current["Version"]["Index"].as_u64().filter(|_| is_unchanged).ok_or(ScaleError::Changed)?;
        if let Some(scale) = service.scale.as_ref().filter(|scale| replicas > scale.replicas) {
            let tasks = engine.tasks(&Which::History(&BTreeSet::from([service.id.clone()]))).await?;
            let grace_period = current["Spec"]["TaskTemplate"]["ContainerSpec"]["StopGracePeriod"].as_u64();
            let grace_period = grace_period.map_or(DEFAULT_GRACE_PERIOD, Duration::from_nanos);
            let own = tasks.iter().filter(|task| task.service == service.id);
            let stopping = stopping_tasks(own, scale.replicas, grace_period);
            if stopping > 0 && replicas as usize + stopping > scale.max as usize {
                return Err(ScaleError::Changed);
            }
        }
        *current.pointer_mut("/Spec/Mode/Replicated/Replicas").ok_or(ScaleError::Changed)? = replicas.into();
        let path = format!("/services/{}/update?version={version}", service.id);
        Ok(engine.post("scale a service", &path, current["Spec"].to_string().into(), CALL_TIMEOUT).await?)
    }

    /// Starts a container. One that runs is no error.
    ///
    /// # Errors
    /// If the daemon refuses or fails.
    pub async fn start_container(&self, id: &str) -> Result<(), ScaleError> {
        let path = format!("/containers/{id}/start");
        Ok(self.engine()?.post("start a container", &path, Bytes::new(), STOP_TIMEOUT).await?)
    }

    /// Stops a container and waits until it has exited. One that is stopped is no error.
    ///
    /// # Errors
    /// If the daemon refuses or fails.
    pub async fn stop_container(&self, id: &str) -> Result<(), ScaleError> {
        let path = format!("/containers/{id}/stop");
        Ok(self.engine()?.post("stop a container", &path, Bytes::new(), STOP_TIMEOUT).await?)
    }

    fn engine(&self) -> Result<Engine, EngineError> {
        Engine::connect(self.host.as_deref(), self.tls.as_ref())
    }
}

/// How many tasks are alive beyond `replicas`: those that are stopping, and those that Swarm is about to stop.
fn stopping_tasks<'a>(tasks: impl Iterator<Item = &'a Listed>, replicas: u32, grace_period: Duration) -> usize {
    let is_lost = |task: &Listed| {
        let age = task.updated_at.parse().map(|at| Timestamp::now().duration_since(at));
        age.is_ok_and(|age| age.is_positive() && age.unsigned_abs() > grace_period + LOST_AFTER)
    };
    let (wanted, unwanted): (Vec<&Listed>, Vec<&Listed>) =
        tasks.filter(|task| !task.has_ended()).partition(|task| task.is_wanted());
    wanted.len().saturating_sub(replicas as usize) + unwanted.into_iter().filter(|task| !is_lost(task)).count()
}

impl Engine {
    async fn post(&self, call: &'static str, path: &str, body: Bytes, limit: Duration) -> Result<(), EngineError> {
        match timeout(limit, self.transport.post(path, body)).await {
            Ok(outcome) => outcome.map_err(|error| self.failed(call, error)),
            Err(_) => Err(EngineError::Timeout { call, after: limit }),
        }
    }
}
