//! The traffic and the problems of up to 30 days.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::features::monitor::finding::Severity;
use crate::model::traffic::{AnsweringNodes, Series, Totals};

#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub(crate) struct TrafficHistory {
    /// Unix seconds, rounded down to a step.
    pub(crate) start: u64,
    /// Seconds per point.
    pub(crate) step: u64,
    pub(crate) now: u64,
    pub(crate) series: Series,
    pub(crate) total: Totals,
    /// The 100 routes with the most requests.
    pub(crate) routes: Vec<RouteTotals>,
    /// The latest 500, oldest first.
    pub(crate) problems: Vec<PastProblem>,
    /// False if a node kept only its busiest routes, so that `series` and `total` may be too low.
    pub(crate) complete: bool,
    pub(crate) nodes: AnsweringNodes,
}

#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub(crate) struct RouteTotals {
    /// `-` stands for requests without a route.
    pub(crate) rule: String,
    #[serde(flatten)]
    pub(crate) totals: Totals,
}

// It is also stored and sent between nodes, so a change needs a new file format and topic.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub(crate) struct PastProblem {
    pub(crate) check: String,
    pub(crate) severity: Severity,
    pub(crate) subject: Option<String>,
    pub(crate) message: String,
    /// When it was first seen, in Unix seconds.
    pub(crate) start: u64,
    /// When it was last seen.
    pub(crate) end: u64,
}
