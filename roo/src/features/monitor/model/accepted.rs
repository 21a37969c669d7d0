//! Accepted findings.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::model::check::Severity;

/// An administrator's statement that a finding is about an intended setup.
// It is stored, so new fields need a default.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub(crate) struct Acceptance {
    /// The `id` of the finding.
    pub(crate) id: String,
    /// With `warning`, the finding returns if it becomes an error.
    pub(crate) severity: Severity,
    /// The finding's message when it was accepted.
    pub(crate) message: String,
    /// May be empty.
    pub(crate) reason: String,
    /// The caller's name, as in the audit log.
    pub(crate) by: String,
    /// In RFC 3339.
    pub(crate) since: String,
}

#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub(crate) struct AcceptanceList {
    pub(crate) accepted: Vec<Acceptance>,
}

#[derive(Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct NewAcceptances {
    /// The `id` of each finding.
    pub(crate) ids: Vec<String>,
    /// One line of at most 200 characters.
    pub(crate) reason: Option<String>,
}
