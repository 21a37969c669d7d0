//! Live requests, and the busiest clients, routes and paths.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::model::Id;
use crate::model::traffic::AnsweringNodes;

#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub(crate) struct LiveRequests {
    /// Oldest first.
    pub(crate) requests: Vec<LiveRequest>,
    /// Selected requests that are left out, because they came faster than they were read.
    pub(crate) dropped: u64,
    /// Whether a node sent its recent failures: it did not know the `tail`, so earlier requests are missing.
    pub(crate) started: bool,
    pub(crate) nodes: AnsweringNodes,
}

/// Text from the client is shortened, and bytes other than printable ASCII are written as `\xNN`.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub(crate) struct LiveRequest {
    /// When it ended, in RFC 3339.
    pub(crate) time: String,
    pub(crate) node: Id,
    pub(crate) client: String,
    pub(crate) method: String,
    pub(crate) host: String,
    pub(crate) path: String,
    /// Null unless it was asked for. The values of secret parameters are masked.
    pub(crate) query: Option<String>,
    /// 499 if the client left before the response.
    pub(crate) status: u16,
    /// Why it failed: as in `Roo-Error`, or `upstream-status`, `local-reply`, `upstream-aborted`, `body-timeout` or
    /// `client-closed`.
    pub(crate) cause: Option<String>,
    /// For the cause `no-healthy-upstream`: how the instances have failed, as in `Roo-Error-Cause`.
    pub(crate) root_cause: Option<String>,
    pub(crate) duration_ms: f64,
    pub(crate) sent_bytes: u64,
    pub(crate) rule: Option<String>,
    /// The destination that responded, or the route's only one.
    pub(crate) upstream: Option<String>,
    pub(crate) request_id: String,
    /// Attempts after the first.
    #[serde(default)]
    pub(crate) retries: u32,
    /// Why it waited for an instance: `queue`, `restart`, `replacement` or `wake`.
    pub(crate) waited_for: Option<String>,
    pub(crate) wait_ms: Option<f64>,
    /// On a route with a cache: `hit`, `miss`, `revalidated`, `stale` or `bypass`.
    pub(crate) cache: Option<String>,
    /// Why the response was stale or is not stored.
    pub(crate) cache_reason: Option<String>,
}

/// The order of the paths in [`Top`]. Nodes also send it to each other, by its position.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum PathOrder {
    #[default]
    Requests,
    /// The longest mean duration first.
    Time,
}

/// Each list has the most requests first, unless the paths are sorted by time.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub(crate) struct Top {
    /// How far back the figures reach.
    pub(crate) seconds: u64,
    pub(crate) requests: u64,
    /// Whether the figures are extrapolated from a sample.
    pub(crate) estimated: bool,
    pub(crate) clients: Vec<TopClient>,
    pub(crate) routes: Vec<TopRoute>,
    pub(crate) paths: Vec<TopPath>,
    pub(crate) nodes: AnsweringNodes,
}

#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub(crate) struct TopClient {
    /// An IPv4 address, or an IPv6 /64 network.
    pub(crate) client: String,
    #[serde(flatten)]
    pub(crate) counts: RequestCounts,
}

#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub(crate) struct TopRoute {
    /// Null for requests without a route.
    pub(crate) rule: Option<String>,
    #[serde(flatten)]
    pub(crate) counts: RequestCounts,
}

#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub(crate) struct TopPath {
    pub(crate) rule: Option<String>,
    pub(crate) path: String,
    #[serde(flatten)]
    pub(crate) counts: RequestCounts,
    /// Until the last byte of the response. Null for WebSockets, and for the requests of nodes of 0.11.0.
    pub(crate) mean_ms: Option<f64>,
    pub(crate) max_ms: Option<f64>,
}

#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub(crate) struct RequestCounts {
    pub(crate) requests: u64,
    /// Status 4xx.
    pub(crate) client_errors: u64,
    /// Status 5xx.
    pub(crate) errors: u64,
}
