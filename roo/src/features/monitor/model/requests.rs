//! Live and recorded requests, and the busiest user agents, networks, clients, routes and paths.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::model::traffic::AnsweringNodes;
use crate::model::{Id, Time};

#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub(crate) struct LiveRequests {
    /// Oldest first.
    pub(crate) requests: Vec<LiveRequest>,
    /// Selected requests that are left out, because they came faster than they were read.
    pub(crate) dropped: u64,
    /// Whether a node sent the record's last hour: it did not know the `tail`, so other earlier requests are missing.
    pub(crate) started: bool,
    /// Recorded requests of the last hour that are not listed. `since=1h` lists them.
    #[serde(default)]
    pub(crate) omitted: u64,
    /// The `since` of the next page, if there is one.
    pub(crate) next: Option<String>,
    /// Requests of these routes and statuses that the record has only counted. The highest count is first.
    #[serde(default)]
    pub(crate) left_out: Vec<LeftOutRequests>,
    /// Why a node's record may be incomplete.
    #[serde(default)]
    pub(crate) warnings: Vec<String>,
    pub(crate) nodes: AnsweringNodes,
}

/// The period from `first` to `last` overlaps the selected one, and may exceed it.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub(crate) struct LeftOutRequests {
    pub(crate) rule: Option<String>,
    /// Null for the sum of various routes and statuses.
    pub(crate) status: Option<u16>,
    pub(crate) cause: Option<String>,
    pub(crate) first: Time,
    pub(crate) last: Time,
    pub(crate) count: u64,
}

/// Text from the client is shortened, and bytes other than printable ASCII are written as `\xNN`.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub(crate) struct LiveRequest {
    #[serde(flatten)]
    pub(crate) summary: RequestSummary,
    /// For a request from the record: the leading bits of `client` that were kept.
    pub(crate) client_bits: Option<u8>,
    /// The address of the instance that responded, or that was tried last.
    pub(crate) instance: Option<String>,
    /// Until the response began. Null if the client left before that.
    pub(crate) first_byte_ms: Option<f64>,
    /// In a search of the record: the name of the node's machine.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) machine: Option<String>,
    /// For a request from the record: the service and the ID of the Docker task or container that `instance` was.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) task: Option<String>,
}

impl LiveRequest {
    /// Identifies the request, and sorts by time.
    pub(crate) fn key(&self) -> (&str, &str, &str) {
        (&self.summary.time, &self.summary.node.0, &self.summary.request_id)
    }
}

impl From<RequestSummary> for LiveRequest {
    fn from(summary: RequestSummary) -> Self {
        Self { summary, client_bits: None, instance: None, first_byte_ms: None, machine: None, task: None }
    }
}

#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub(crate) struct RequestSummary {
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

/// The order of the lists in [`Top`]. Nodes also send it to each other, by its position.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum TopOrder {
    #[default]
    Requests,
    /// The paths with the longest mean duration first.
    Time,
    /// The paths with the most 5xx first, and then those with the most 4xx.
    Errors,
    /// In all lists, the highest `application_ms` first.
    Application,
}

/// Each list has the most requests first, unless `sort` gives it another order.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub(crate) struct Top {
    /// How far back the figures reach.
    pub(crate) seconds: u64,
    pub(crate) requests: u64,
    /// Whether the figures are extrapolated from a sample.
    pub(crate) estimated: bool,
    #[serde(default)]
    pub(crate) user_agents: Vec<TopUserAgent>,
    #[serde(default)]
    pub(crate) networks: Vec<TopNetwork>,
    pub(crate) clients: Vec<TopClient>,
    pub(crate) routes: Vec<TopRoute>,
    pub(crate) paths: Vec<TopPath>,
    pub(crate) nodes: AnsweringNodes,
}

#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub(crate) struct TopUserAgent {
    /// Shortened, with bytes other than printable ASCII as `\xNN`. Empty for requests without the header.
    pub(crate) user_agent: String,
    #[serde(flatten)]
    pub(crate) counts: RequestCounts,
}

#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub(crate) struct TopNetwork {
    /// An IPv4 /16 or an IPv6 /32 network.
    pub(crate) network: String,
    #[serde(flatten)]
    pub(crate) counts: RequestCounts,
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
    /// With `{id}` in place of numbers, UUIDs and long hexadecimal segments.
    pub(crate) path: String,
    #[serde(flatten)]
    pub(crate) counts: RequestCounts,
    /// Until the last byte of the response. Null for WebSockets.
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
    /// The sum of the times that the requests waited for the application's response headers.
    #[serde(default)]
    pub(crate) application_ms: f64,
}
