//! Whether a write may proceed: the feature level and the quota, by the [row](keys::row) of its key.

use std::fmt::Display;

use roo_kv::Store;
use roo_route::NewField;

use super::keys::{self, Writer};

#[derive(Debug, thiserror::Error)]
pub(crate) enum Refusal {
    #[error("{0}")]
    Level(String),
    #[error("the store would have {bytes} bytes, and the limit for API writes is {max}; nothing was changed")]
    Full { bytes: usize, max: usize },
    #[error(
        "this node would need about {} MiB of memory for {routes} routes, and can use {} MiB; nothing was changed",
        bytes.div_ceil(1 << 20),
        max >> 20
    )]
    Memory { routes: usize, bytes: usize, max: usize },
}

impl Refusal {
    pub(crate) fn fix(&self) -> &'static str {
        match self {
            Self::Level(_) => "finish the upgrade on all nodes",
            Self::Full { .. } => "delete keys, or raise --store-bytes on all nodes if they have the memory",
            Self::Memory { .. } => "give all nodes more memory, or apply the file in parts, without --prune",
        }
    }
}

/// Checks a put of a key, or below a prefix. `bytes_max` is `--store-bytes`.
pub(crate) fn put(store: &Store, bytes_max: usize, key: &str) -> Result<(), Refusal> {
    let row = keys::row(key);
    store.require_feature_level(row.level).map_err(|error| Refusal::Level(error.to_string()))?;
    if row.writer == Writer::User { quota(store, bytes_max) } else { Ok(()) }
}

/// Checks that all nodes understand a field. `owner` has the field, such as `route shop.example:https`.
pub(crate) fn field(store: &Store, owner: impl Display, field: NewField) -> Result<(), Refusal> {
    let NewField { name, level } = field;
    store.require_feature_level(level).map_err(|error| Refusal::Level(format!("{owner} has `{name}`: {error}")))
}

pub(crate) fn quota(store: &Store, max: usize) -> Result<(), Refusal> {
    quota_for(store, max, 0)
}

/// As [`quota`], for a write that is large enough to count by itself.
pub(crate) fn quota_for(store: &Store, max: usize, added: usize) -> Result<(), Refusal> {
    let bytes = store.state_bytes() + added;
    if bytes < max { Ok(()) } else { Err(Refusal::Full { bytes, max }) }
}
