//! A node's connections and upstream instances.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub(crate) struct Connection {
    pub(crate) peer: String,
    pub(crate) listener: String,
    /// Null during the handshake.
    pub(crate) protocol: Option<String>,
    /// The TLS version.
    pub(crate) tls: Option<String>,
    pub(crate) state: String,
    pub(crate) age_seconds: u64,
    pub(crate) requests: u64,
    /// Requests in flight.
    pub(crate) active: u32,
    pub(crate) received_bytes: u64,
    pub(crate) sent_bytes: u64,
    /// The route of the last request that had one.
    pub(crate) route: Option<String>,
    pub(crate) worker: usize,
}

#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub(crate) struct Upstream {
    pub(crate) route: String,
    pub(crate) upstream: String,
    pub(crate) address: String,
    #[schemars(extend("examples" = ["in", "stalled", "ejected", "unhealthy", "stopping"]))]
    pub(crate) state: String,
    /// Requests in flight.
    pub(crate) active: usize,
    /// Pooled connections.
    pub(crate) idle: usize,
    pub(crate) cause: Option<String>,
    pub(crate) ejections: Option<u32>,
    /// The time until an ejected instance is tried again.
    pub(crate) out_seconds: Option<u64>,
    /// Attempts on this instance that failed and were retried, since the route last changed.
    pub(crate) retried: u64,
    /// Requests of the route that are queued, or wait for a restart or a replacement task.
    pub(crate) waiting: usize,
}
