//! Whether a host serves its latest deployment.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub(crate) struct Readiness {
    /// The host or the rule.
    pub(crate) target: String,
    #[schemars(extend("enum" = [Readiness::READY, Readiness::WAITING, Readiness::FAILED]))]
    pub(crate) state: String,
    /// Why it is not ready.
    pub(crate) reason: Option<String>,
}

impl Readiness {
    pub(crate) const READY: &str = "ready";
    pub(crate) const WAITING: &str = "waiting";
    pub(crate) const FAILED: &str = "failed";
}
