//! The deployments of Docker services, and the traffic around them.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::traffic::{AnsweringNodes, Totals};

/// A change of a service's image, or of a setting for which Docker replaces the containers.
// It is also stored, so new fields need a default.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub(crate) struct Deployment {
    pub(crate) service: String,
    /// When Roo noticed it, in Unix seconds.
    pub(crate) time: u64,
    /// Whether Swarm rolled the service back, or the image is the one that the previous deployment replaced.
    pub(crate) rollback: bool,
    /// The former image, such as `shop:1`. If a tag has moved to another image, both end with the start of their digest.
    pub(crate) from: String,
    pub(crate) to: String,
    /// Up to ten routes from the service's labels.
    pub(crate) rules: Vec<String>,
}

#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub(crate) struct RouteDeployments {
    /// Those of the route's services, newest first.
    pub(crate) deployments: Vec<Deployment>,
    /// For the first of them; null if there is none.
    pub(crate) comparison: Option<Comparison>,
}

/// A route's traffic around a deployment.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "TrafficComparison")]
pub(crate) struct Comparison {
    /// It reaches back no further than to the previous deployment.
    pub(crate) before: Totals,
    pub(crate) after: Totals,
    /// The most seconds that each of the two covers.
    pub(crate) seconds: u64,
    pub(crate) nodes: AnsweringNodes,
}
