//! Members, recovery, upgrades and backups.

pub(crate) mod status;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::model::{Id, Success};

#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub(crate) struct Node {
    pub(crate) id: Id,
    /// The Raft address.
    pub(crate) address: String,
    #[schemars(extend("enum" = ["leader", "voter", "learner"]))]
    pub(crate) role: String,
    #[schemars(extend("enum" = ["reachable", "unreachable"]))]
    pub(crate) state: String,
    /// It was demoted and is not promoted automatically.
    pub(crate) held: bool,
    /// Log entries that it lacks.
    pub(crate) behind: Option<u64>,
    /// Unix milliseconds.
    pub(crate) last_heard: Option<u64>,
    pub(crate) feature_level: Option<u8>,
    /// It is the node that answers.
    pub(crate) this: bool,
}

#[derive(Deserialize, JsonSchema)]
pub(crate) struct NodeRemoval {
    pub(crate) node: Id,
    /// Remove it although it is up.
    #[serde(default)]
    pub(crate) force: bool,
}

#[derive(Deserialize, JsonSchema)]
pub(crate) struct Join {
    #[serde(rename = "ReplicaID")]
    pub(crate) id: u64,
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub(crate) struct Rescue {
    #[schemars(extend("const" = true))]
    pub(crate) yes: bool,
    /// Count a voter as lost although a node with another secret responds at its address.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) force: bool,
}

#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub(crate) struct Rescued {
    pub(crate) ok: Success,
    pub(crate) cluster: Id,
    pub(crate) former: Option<Id>,
}

#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub(crate) struct Upgraded {
    pub(crate) ok: Success,
    /// The old process's ID.
    pub(crate) process: u32,
    /// The new process's ID.
    pub(crate) successor: u32,
    pub(crate) version: String,
    /// The connections of older draining processes that were cut, because the new process needed their memory or threads.
    #[serde(default)]
    pub(crate) cut_connections: usize,
}

#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub(crate) struct Restored {
    pub(crate) ok: Success,
    pub(crate) revision: u64,
    pub(crate) entries: u64,
    pub(crate) left_out: u64,
    /// The cluster that was backed up.
    pub(crate) cluster: Id,
    pub(crate) backup_revision: u64,
    /// Unix milliseconds.
    pub(crate) taken_ms: u64,
}

/// A member, with what it last said about itself.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub(crate) struct NodeDetails {
    #[serde(flatten)]
    pub(crate) member: Node,
    /// Its `--hostname`, or the name of its machine. Null if it has never answered.
    pub(crate) name: Option<String>,
    /// Null if it has never answered.
    pub(crate) version: Option<String>,
    /// Null without `--backup-dir`, and if it does not answer.
    pub(crate) backup: Option<status::BackupStatus>,
}
