//! The JSON bodies that features share; the others are in each feature's `model`. Handlers build them, the CLI reads
//! them, and the OpenAPI document derives its schemas from them, with their doc comments as descriptions.
//!
//! - An `Option` is `null`. With `skip_serializing_if`, or in a flattened `Option`, it is absent instead; a field that
//!   can be both has `extend("x-nullable" = true)`.
//! - The CLI also reads nodes of other releases. So a new response field is an `Option` or has a default, and a value
//!   from a list that may grow is a `String` with `extend("enum" = …)`.

pub(crate) mod access;
pub(crate) mod check;
pub(crate) mod deployment;
pub(crate) mod domains;
pub(crate) mod readiness;
pub(crate) mod store;
pub(crate) mod traffic;

use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Stand-ins, for `#[schemars(with)]`, of the schemas in the YAML files that describe users' documents and the
/// libraries' types.
pub(crate) mod external {
    use std::borrow::Cow;

    use schemars::{JsonSchema, Schema, SchemaGenerator};

    macro_rules! external {
        ($($name:ident),* $(,)?) => {$(
            pub(crate) enum $name {}

            impl JsonSchema for $name {
                fn inline_schema() -> bool {
                    true
                }

                fn schema_name() -> Cow<'static, str> {
                    stringify!($name).into()
                }

                fn json_schema(_: &mut SchemaGenerator) -> Schema {
                    Schema::new_ref(concat!("#/components/schemas/", stringify!($name)).to_owned())
                }
            }
        )*};
    }

    external! {
        Base64, CertificateRequest, DockerService, Duration, InstanceState, Maintenance, Managed, PolicyDocument, Probe,
        RevocationReason, Revoked, RouteDocument,
    }
}

/// The ID of a node, a cluster or a lease.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[schemars(extend("pattern" = "^[0-9a-f]{16}$"))]
pub(crate) struct Id(pub(crate) String);

impl Id {
    pub(crate) fn of(id: impl fmt::Display) -> Self {
        Self(id.to_string())
    }
}

impl fmt::Display for Id {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// A time in RFC 3339.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[schemars(extend("format" = "date-time"))]
pub(crate) struct Time(pub(crate) String);

impl From<jiff::Timestamp> for Time {
    fn from(time: jiff::Timestamp) -> Self {
        Self(time.to_string())
    }
}

impl fmt::Display for Time {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

#[derive(Debug, Serialize, Deserialize, JsonSchema)]
#[schemars(inline, extend("const" = true))]
pub(crate) struct Success(bool);

/// The `ok` field of a response.
pub(crate) const OK: Success = Success(true);

#[derive(Debug, Serialize, JsonSchema)]
#[schemars(rename = "Ok")]
pub(crate) struct Done {
    pub(crate) ok: Success,
}

/// The response to a request that has no other result.
pub(crate) const DONE: Done = Done { ok: OK };

#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub(crate) struct Written {
    pub(crate) ok: Success,
    pub(crate) revision: u64,
    /// About routes that are closed, paused, or open beside a protected one.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) warnings: Vec<String>,
}

impl Written {
    pub(crate) fn new(revision: roo_kv::Revision, warnings: Vec<String>) -> Self {
        Self { ok: OK, revision: revision.0, warnings }
    }
}

#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub(crate) struct Error {
    /// What is wrong.
    pub(crate) error: String,
    /// A stable name for programs.
    pub(crate) code: String,
    /// What to do.
    pub(crate) hint: Option<String>,
    pub(crate) request_id: String,
    #[serde(flatten)]
    pub(crate) details: ErrorDetails,
}

/// The fields that only some errors have.
#[derive(Debug, Clone, Default, Serialize, Deserialize, JsonSchema)]
pub(crate) struct ErrorDetails {
    /// With `conflict` and `answer-dropped`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) revision: Option<u64>,
    /// With `conflict`: the key's last write.
    #[schemars(extend("x-nullable" = true))]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) mod_revision: Option<Option<u64>>,
    /// With `answer-dropped`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) succeeded: Option<bool>,
    /// With `compacted`: the oldest revision that is kept.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) oldest: Option<u64>,
    /// With `bad-route` and `bad-policy`: the invalid field, such as `rate_limit[1].by`, if it is known.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) field: Option<String>,
    /// With `policy-in-use` and `site-in-use`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) routes: Option<Vec<String>>,
    /// With `bad-apply` and `apply-conflict`: at most 100.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) problems: Option<Vec<EntryProblem>>,
    /// With `protection-lost`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) losses: Option<Vec<String>>,
}

/// The name that a variant of a library's enum has in JSON.
pub(crate) fn name_of(variant: impl Serialize) -> String {
    serde_json::json!(variant).as_str().unwrap_or_default().to_owned()
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub(crate) enum EntryKind {
    Policy,
    Route,
}

impl fmt::Display for EntryKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if *self == Self::Route { "route" } else { "policy" })
    }
}

/// Why an entry cannot be applied.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub(crate) struct EntryProblem {
    pub(crate) kind: EntryKind,
    /// As in the request.
    pub(crate) name: String,
    pub(crate) field: Option<String>,
    pub(crate) message: String,
}

impl EntryProblem {
    pub(crate) fn new(kind: EntryKind, name: &str, message: impl ToString) -> Self {
        Self { kind, name: name.to_owned(), field: None, message: message.to_string() }
    }
}

impl fmt::Display for EntryProblem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}: {}", self.kind, crate::input::quote(&self.name), self.message)
    }
}
