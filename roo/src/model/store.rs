//! Entries, transactions, leases and watch events.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::Number;

use super::{Id, Success, external};
use crate::input::json::JsonDuration;

#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub(crate) struct Entry {
    pub(crate) create_revision: u64,
    pub(crate) key: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) lease: Option<Id>,
    pub(crate) mod_revision: u64,
    #[schemars(with = "external::Base64")]
    pub(crate) value: String,
    pub(crate) version: u64,
}

// Not built on `Written`: `flatten` would slow down every write.
#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct KeyChanged {
    pub(crate) ok: Success,
    /// Only if it was asked for. Null if the key did not exist.
    #[schemars(extend("x-nullable" = true))]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) prev: Option<Option<Entry>>,
    pub(crate) revision: u64,
    /// About routes that are closed, paused, or open beside a protected one.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) warnings: Vec<String>,
}

#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub(crate) struct KeyPage {
    pub(crate) results: BTreeMap<String, Listed>,
    /// The prefix.
    pub(crate) query: String,
    pub(crate) revision: u64,
    /// Present if there is another page.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) cursor: Option<String>,
}

/// The value, or with `meta` the entry.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
#[serde(untagged)]
#[schemars(inline)]
pub(crate) enum Listed {
    Value(#[schemars(with = "external::Base64")] String),
    Entry(Entry),
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct Transaction {
    #[serde(default)]
    pub(crate) compare: Vec<Comparison>,
    /// Run if all comparisons hold.
    #[serde(default)]
    pub(crate) success: Vec<Operation>,
    /// Run otherwise.
    #[serde(default)]
    pub(crate) failure: Vec<Operation>,
}

/// A key and exactly one condition.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct Comparison {
    pub(crate) key: String,
    #[serde(default)]
    pub(crate) operator: Operator,
    pub(crate) exists: Option<bool>,
    /// In base64.
    pub(crate) value: Option<String>,
    pub(crate) text: Option<String>,
    pub(crate) version: Option<u64>,
    pub(crate) create_revision: Option<u64>,
    pub(crate) mod_revision: Option<u64>,
    /// Empty for no lease.
    pub(crate) lease: Option<String>,
}

#[derive(Default, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
#[schemars(extend("enum" = ["equal", "not-equal", "greater", "less", "=", "!=", ">", "<"]))]
pub(crate) enum Operator {
    #[default]
    #[serde(alias = "=")]
    Equal,
    #[serde(alias = "!=")]
    NotEqual,
    #[serde(alias = ">")]
    Greater,
    #[serde(alias = "<")]
    Less,
}

/// `put` takes `value` in base64, or `text`. The default `limit` is 1,000.
#[derive(JsonSchema)]
#[serde(tag = "op", rename_all = "kebab-case", deny_unknown_fields)]
pub(crate) enum Operation {
    Get { key: String },
    GetPrefix { prefix: String, limit: Option<u32> },
    Put { key: String, value: Option<String>, text: Option<String>, lease: Option<String> },
    Delete { key: String },
    DeletePrefix { prefix: String },
}

/// The fields of all operations. serde buffers a tagged enum before it reads it, so its errors could not name the field.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct OperationFields {
    op: OperationName,
    key: Option<String>,
    prefix: Option<String>,
    limit: Option<u32>,
    value: Option<String>,
    text: Option<String>,
    lease: Option<String>,
}

#[derive(Deserialize)]
#[serde(variant_identifier, rename_all = "kebab-case")]
enum OperationName {
    Get,
    GetPrefix,
    Put,
    Delete,
    DeletePrefix,
}

impl<'de> Deserialize<'de> for Operation {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let mut fields = OperationFields::deserialize(deserializer)?;
        let mut key = || fields.key.take().ok_or_else(|| D::Error::missing_field("key"));
        let mut prefix = || fields.prefix.take().ok_or_else(|| D::Error::missing_field("prefix"));
        let operation = match fields.op {
            OperationName::Get => Self::Get { key: key()? },
            OperationName::GetPrefix => Self::GetPrefix { prefix: prefix()?, limit: fields.limit.take() },
            OperationName::Put => Self::Put {
                key: key()?,
                value: fields.value.take(),
                text: fields.text.take(),
                lease: fields.lease.take(),
            },
            OperationName::Delete => Self::Delete { key: key()? },
            OperationName::DeletePrefix => Self::DeletePrefix { prefix: prefix()? },
        };

        let unused = [
            fields.key.map(|_| "key"),
            fields.prefix.map(|_| "prefix"),
            fields.limit.map(|_| "limit"),
            fields.value.map(|_| "value"),
            fields.text.map(|_| "text"),
            fields.lease.map(|_| "lease"),
        ];
        match unused.into_iter().flatten().next() {
            Some(name) => Err(D::Error::custom(format!("this `op` takes no `{name}`; remove it"))),
            None => Ok(operation),
        }
    }
}

#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub(crate) struct TransactionResult {
    pub(crate) succeeded: bool,
    pub(crate) revision: u64,
    /// One per operation of the branch that ran.
    pub(crate) results: Vec<OperationResult>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) warnings: Vec<String>,
}

#[derive(Debug, Serialize, Deserialize, JsonSchema)]
#[serde(tag = "op", rename_all = "kebab-case")]
pub(crate) enum OperationResult {
    Get {
        key: String,
        entry: Option<Entry>,
    },
    GetPrefix {
        prefix: String,
        entries: Vec<Entry>,
        more: bool,
    },
    Put {
        key: String,
    },
    Delete {
        key: String,
        deleted: u64,
    },
    DeletePrefix {
        prefix: String,
        deleted: u64,
    },
    /// An operation of a later release.
    #[serde(other)]
    #[schemars(skip)]
    Unknown,
}

/// The data of a watch event.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
pub(crate) struct WatchEvent {
    /// With `put`, `delete` and `expire`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) key: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) mod_revision: Option<u64>,
    /// With `put`, in base64.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) value: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) create_revision: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) version: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) lease: Option<Id>,
    /// Only if it was asked for. Null if the key did not exist.
    #[schemars(extend("x-nullable" = true))]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) prev: Option<Option<Entry>>,
    /// With `synced` and `progress`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) revision: Option<u64>,
    /// With `compacted`: the oldest revision that is kept.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) oldest: Option<u64>,
    /// With `behind` and `stale`: the `from` of the next watch.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) resume: Option<u64>,
    /// With `denied` and `stale`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) code: Option<String>,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct NewLease {
    #[schemars(with = "external::Duration")]
    pub(crate) ttl: JsonDuration,
}

#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub(crate) struct Lease {
    pub(crate) id: Id,
    /// In seconds.
    pub(crate) ttl: Number,
}

#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub(crate) struct LeasePage {
    pub(crate) leases: Vec<Lease>,
    pub(crate) revision: u64,
    /// Present if there is another page.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) cursor: Option<Id>,
}

#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub(crate) struct LeaseState {
    #[serde(flatten)]
    pub(crate) lease: Lease,
    /// The seconds until it expires.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) left: Option<Number>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) keys: Option<Vec<String>>,
    pub(crate) revision: u64,
}
