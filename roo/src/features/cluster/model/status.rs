//! The status of a node and its cluster.

use std::collections::BTreeMap;
use std::net::IpAddr;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::Node;
use crate::features::discovery::model::Swarm;
use crate::model::Id;

/// The capitalized fields are those of legacy Roo.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub(crate) struct Status {
    pub(crate) node: Id,
    /// The process ID.
    pub(crate) process: u32,
    pub(crate) version: String,
    #[schemars(extend("enum" = ["forming", "ready", "no-leader", "failed", "unknown"]))]
    pub(crate) state: String,
    /// Why the node is not ready.
    pub(crate) waiting_for: Option<String>,
    pub(crate) awaiting_restore: bool,
    /// Whether every call needs a token.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) api_locked: Option<bool>,
    pub(crate) cluster: Option<Id>,
    pub(crate) feature_level: u8,
    #[schemars(extend("enum" = ["leader", "follower", "candidate", "learner"]))]
    pub(crate) role: String,
    pub(crate) leader: Option<Id>,
    pub(crate) term: u64,
    pub(crate) last_log: Option<u64>,
    pub(crate) committed: Option<u64>,
    pub(crate) applied: Option<u64>,
    pub(crate) snapshot: Option<u64>,
    pub(crate) last_snapshot: Option<Snapshot>,
    pub(crate) disk: Disk,
    /// Null if this node has no `--backup-dir`.
    pub(crate) backup: Option<BackupStatus>,
    /// The problems that `--failover-dns` has found.
    pub(crate) dns_failover: Vec<DnsFailover>,
    pub(crate) voters: Vec<Id>,
    pub(crate) learners: Vec<Id>,
    pub(crate) revision: u64,
    pub(crate) disk_full: bool,
    /// The Raft address.
    pub(crate) address: String,
    /// Unix milliseconds.
    pub(crate) started: u64,
    /// The first address of each listener.
    pub(crate) listeners: BTreeMap<String, String>,
    pub(crate) addresses: Vec<Listener>,
    pub(crate) ports: Ports,
    pub(crate) nodes: Vec<Node>,
    pub(crate) routes: usize,
    pub(crate) route_warnings: Vec<String>,
    /// `route_warnings` without the closed and paused routes, which have that in their status.
    pub(crate) other_warnings: Vec<String>,
    pub(crate) certificates: usize,
    /// The names whose certificate fails, waits for a rate limit, is revoked or expires.
    pub(crate) certificate_problems: usize,
    pub(crate) connections: usize,
    /// The node that orders certificates.
    pub(crate) issuer: Option<String>,
    pub(crate) swarm: Option<Swarm>,
    // Last, because Go matches keys regardless of case and keeps the last value: `Started` must follow `started`.
    #[serde(flatten)]
    pub(crate) legacy: LegacyStatus,
}

#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "PascalCase")]
pub(crate) struct LegacyStatus {
    pub(crate) client: String,
    pub(crate) binding: String,
    pub(crate) conns: usize,
    #[serde(rename = "ReplicaID")]
    pub(crate) replica_id: u64,
    #[serde(rename = "ShardID")]
    pub(crate) shard_id: u64,
    pub(crate) hosts: Vec<String>,
    /// Unix nanoseconds.
    pub(crate) instantiated: u64,
    /// Unix nanoseconds.
    pub(crate) started: u64,
}

#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub(crate) struct Snapshot {
    pub(crate) index: u64,
    pub(crate) bytes: u64,
    /// Unix milliseconds.
    pub(crate) taken: Option<u64>,
}

/// An address that is withdrawn or failing, or a name whose records cannot be updated.
// Nodes also send it to each other, so a change needs a new topic.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub(crate) struct DnsFailover {
    pub(crate) name: String,
    /// Null if the problem is the provider's.
    #[schemars(with = "Option<String>")]
    pub(crate) address: Option<IpAddr>,
    pub(crate) withdrawn: bool,
    pub(crate) message: String,
}

impl DnsFailover {
    pub(crate) fn subject(&self) -> String {
        self.address.map_or_else(|| self.name.clone(), |address| format!("{}={address}", self.name))
    }
}

/// The scheduled backups of a node.
// Nodes also send it to each other, so a change needs a new topic.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub(crate) struct BackupStatus {
    /// The age of the newest one. Null before the first.
    pub(crate) age_seconds: Option<u64>,
    pub(crate) every_seconds: u64,
    /// The next one has failed, or has been due for 10 minutes.
    pub(crate) late: bool,
}

/// In bytes.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
pub(crate) struct Disk {
    pub(crate) log: u64,
    pub(crate) snapshots: u64,
    pub(crate) state: u64,
}

/// The ports that routes name.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
pub(crate) struct Ports {
    pub(crate) open: Vec<String>,
    pub(crate) failed: Vec<Listener>,
}

#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub(crate) struct Listener {
    pub(crate) listener: String,
    pub(crate) address: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) error: Option<String>,
}

impl Listener {
    pub(crate) fn new(listener: &str, address: impl ToString, error: Option<String>) -> Self {
        Self { listener: listener.to_owned(), address: address.to_string(), error }
    }
}
