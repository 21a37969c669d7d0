//! Services, their instances, and what a node sees of Docker.

use std::collections::BTreeMap;

use roo_discovery::{Address, Metadata, NodeName, State, Weight};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::input::json::JsonDuration;
use crate::model::{Written, external, name_of};

#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub(crate) struct Service {
    pub(crate) service: String,
    pub(crate) instances: usize,
    pub(crate) up: usize,
    pub(crate) nodes: Vec<String>,
    pub(crate) sources: Vec<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) scale: Option<Scale>,
}

#[derive(Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub(crate) struct Scale {
    pub(crate) service: String,
    #[schemars(extend("enum" = ["sleeping", "waking", "running", "scaling", "stopping", "updating", "failed"]))]
    pub(crate) state: String,
    pub(crate) why: String,
    pub(crate) replicas: u32,
    pub(crate) min: u32,
    pub(crate) max: u32,
    pub(crate) in_flight: u64,
    pub(crate) group: Option<String>,
    /// The ID of the node that scales it.
    pub(crate) node: Option<String>,
}

#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub(crate) struct Instance {
    pub(crate) service: String,
    pub(crate) id: String,
    pub(crate) address: String,
    pub(crate) node: Option<String>,
    pub(crate) source: String,
    #[schemars(with = "external::InstanceState")]
    pub(crate) state: String,
    pub(crate) weight: u64,
    pub(crate) ttl: Option<String>,
    pub(crate) metadata: BTreeMap<String, String>,
    #[serde(flatten)]
    pub(crate) latency: Option<Latency>,
}

/// Only the instances of a service with a latency limit have these fields.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub(crate) struct Latency {
    // Without `deserialize_with`, a missing field would count as null.
    #[serde(deserialize_with = "Option::deserialize")]
    #[schemars(extend("x-nullable" = true, "examples" = ["12ms"]))]
    pub(crate) latency: Option<String>,
    #[schemars(extend("x-nullable" = true))]
    pub(crate) latency_soft: Option<String>,
    #[schemars(extend("x-nullable" = true))]
    pub(crate) latency_hard: Option<String>,
    /// The limit that it exceeds.
    #[schemars(extend("x-nullable" = true, "enum" = ["soft", "hard", null]))]
    pub(crate) latency_over: Option<String>,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct Registration {
    /// `host:port`, reachable from all nodes.
    #[schemars(with = "String")]
    pub(crate) address: Address,
    #[schemars(with = "Option<external::Duration>")]
    pub(crate) ttl: Option<JsonDuration>,
    /// Without it, the state stays as it is.
    #[schemars(with = "Option<external::InstanceState>")]
    pub(crate) state: Option<State>,
    #[schemars(with = "u16", range(min = 1, max = 1000))]
    #[serde(default)]
    pub(crate) weight: Weight,
    #[schemars(with = "BTreeMap<String, String>")]
    #[serde(default)]
    pub(crate) metadata: Metadata,
    #[schemars(with = "Option<String>")]
    pub(crate) node: Option<NodeName>,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct StateChange {
    #[schemars(with = "external::InstanceState")]
    pub(crate) state: State,
}

#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct Registered {
    #[serde(flatten)]
    pub(crate) write: Written,
    /// False if nothing changed.
    pub(crate) written: bool,
}

#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub(crate) struct Swarm {
    #[schemars(extend("enum" = ["off", "connecting", "not-manager", "watching", "unreachable"]))]
    pub(crate) state: String,
    /// With `not-manager`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) message: Option<String>,
    /// With `unreachable`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) error: Option<String>,
    #[serde(flatten)]
    pub(crate) view: Option<DockerView>,
}

#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub(crate) struct DockerView {
    #[schemars(extend("x-nullable" = true))]
    pub(crate) synced_at: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) tasks_error: Option<String>,
    #[serde(skip_deserializing)]
    #[schemars(with = "Vec<external::DockerService>")]
    pub(crate) services: Vec<roo_docker::Service>,
    #[serde(skip_deserializing)]
    #[schemars(with = "Vec<external::DockerService>")]
    pub(crate) containers: Vec<roo_docker::Service>,
    pub(crate) problems: Vec<LabelProblem>,
    pub(crate) conflicts: Vec<LabelProblem>,
    pub(crate) outages: Vec<Outage>,
    pub(crate) failed_updates: Vec<FailedUpdate>,
    /// The node that writes routes from labels.
    #[schemars(extend("x-nullable" = true))]
    pub(crate) writer: Option<String>,
}

// Also stored, in the report of the node that writes routes from labels.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub(crate) struct LabelProblem {
    pub(crate) service: String,
    pub(crate) label: String,
    pub(crate) message: String,
    /// A conflict has none.
    #[schemars(extend("enum" = ["error", "warning"]))]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) severity: Option<String>,
    /// Of a conflict.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) origin: Option<String>,
    /// `message` without its fix, if it has one in `fix`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) cause: Option<String>,
    /// Absent if the fix is to correct the label.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) fix: Option<String>,
}

/// Why a service has no running task.
#[derive(Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub(crate) struct Outage {
    pub(crate) service: String,
    #[schemars(extend("enum" = [
        "no-replicas", "no-shared-network", "image-missing", "unhealthy", "not-scheduled", "starting", "paused",
        "exited", "task-failed",
    ]))]
    pub(crate) cause: String,
    pub(crate) message: String,
}

impl From<&roo_docker::OutageSummary> for Outage {
    fn from(outage: &roo_docker::OutageSummary) -> Self {
        Self { service: outage.service.clone(), cause: name_of(outage.cause), message: outage.message.clone() }
    }
}

/// An update that Swarm has rolled back or paused.
// Also stored, in the report of the node that writes routes from labels.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub(crate) struct FailedUpdate {
    pub(crate) service: String,
    #[schemars(extend("enum" = ["paused", "rollback_started", "rollback_paused", "rollback_completed"]))]
    pub(crate) state: String,
    /// With the error of the failed task.
    pub(crate) message: String,
    /// Whether the service has no running task, and none is coming.
    pub(crate) down: bool,
}

/// Services, or with `node` instances.
#[derive(Debug, Serialize, JsonSchema)]
#[serde(untagged)]
pub(crate) enum ServiceList {
    Services(Vec<Service>),
    Instances(Vec<Instance>),
}
