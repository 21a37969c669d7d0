//! Sets of routes and named policies that are applied and exported as a whole.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::model::Success;
pub(crate) use crate::model::{EntryKind, EntryProblem};

#[derive(Debug, Clone, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct ApplyRequest {
    /// The set that owns the entries; `default` if absent.
    pub(crate) name: Option<String>,
    /// By rule: a route document, a destination or a list of destinations.
    pub(crate) routes: BTreeMap<String, Value>,
    /// By name: a policy document.
    pub(crate) policies: BTreeMap<String, Value>,
    /// Write nothing.
    pub(crate) dry_run: bool,
    /// Remove the entries of the set that are not listed.
    pub(crate) prune: bool,
    /// Take over the listed entries that were written manually.
    pub(crate) adopt: bool,
    /// Accept the loss of any protection.
    pub(crate) yes: bool,
    /// The `losses` of an earlier response that are accepted.
    pub(crate) confirmed: Vec<String>,
    /// The rules are converted from nginx or Caddy, and each has all guards that the original has for its requests. It is sent
    /// in the query, which earlier releases ignore.
    #[serde(skip)]
    pub(crate) is_imported: bool,
}

#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub(crate) struct Applied {
    pub(crate) ok: Success,
    pub(crate) name: String,
    /// Null if nothing was written.
    pub(crate) revision: Option<u64>,
    pub(crate) changes: Vec<EntryChange>,
    /// How many entries are stored as listed.
    pub(crate) unchanged: usize,
    /// The protections that the changes drop.
    pub(crate) losses: Vec<String>,
    /// `losses` as sentences about a write that has happened, on the node that made the plan.
    #[serde(skip)]
    pub(super) lost: Vec<String>,
    pub(crate) warnings: Vec<String>,
}

#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub(crate) struct EntryChange {
    pub(crate) kind: EntryKind,
    /// The canonical rule, or the policy's name.
    pub(crate) name: String,
    #[schemars(extend("enum" = ["add", "change", "adopt", "remove"]))]
    pub(crate) action: String,
    pub(crate) fields: Vec<FieldChange>,
}

/// Secrets are redacted, so `from` and `to` are equal if only a secret changes.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub(crate) struct FieldChange {
    /// Such as `cors.max_age`.
    pub(crate) field: String,
    /// Null if it was not set.
    pub(crate) from: Value,
    /// Null if it is no longer set.
    pub(crate) to: Value,
}

/// Routes and policies as `POST /roo/v1/apply` takes them, with their secrets redacted.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
pub(crate) struct RouteExport {
    pub(crate) policies: BTreeMap<String, Value>,
    pub(crate) routes: BTreeMap<String, Value>,
    pub(crate) warnings: Vec<String>,
}
