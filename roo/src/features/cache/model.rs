//! Purges and usage of the response cache.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::model::Written;

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct NewPurge {
    /// A host that clients ask for, or the host of a route, which may be `*.example.com` or `*`.
    pub(crate) host: String,
    /// Only URLs whose path and query start with this.
    pub(crate) prefix: Option<String>,
    /// Only the page whose path is `prefix`, with any query unless `prefix` has one.
    #[serde(default)]
    pub(crate) exact: bool,
    /// Only responses with this tag in `Cache-Tag` or `Surrogate-Key`.
    pub(crate) tag: Option<String>,
}

#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub(crate) struct Purged {
    #[serde(flatten)]
    pub(crate) written: Written,
    /// The nodes that have applied the purge.
    pub(crate) applied: Vec<String>,
    /// The nodes that did not confirm it. They apply it when they return.
    pub(crate) pending: Vec<String>,
}

#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
pub(crate) struct CacheUsage {
    /// The memory in use, on all reachable nodes together.
    pub(crate) bytes: u64,
    pub(crate) routes: Vec<RouteCacheUsage>,
}

/// The counts start again when the route changes or a node restarts.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub(crate) struct RouteCacheUsage {
    pub(crate) route: String,
    /// Including stale responses.
    pub(crate) hits: u64,
    /// All that have passed the route's guards.
    pub(crate) requests: u64,
}
