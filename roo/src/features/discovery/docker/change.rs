//! The writes of both label writers to stored rules.

use roo_kv::{Compare, Key, LeaseId, Op, Revision, SealError};
use roo_route::Route;

use crate::features::routes::value;
use crate::store::as_seen;
use crate::store::vault::Vault;

#[derive(Debug, PartialEq)]
pub(super) enum Change {
    Put { key: Key, route: Box<Route>, seen: Option<Revision> },
    Delete { key: Key, seen: Revision, restricts_access: bool },
}

impl Change {
    /// The condition and the operation, with secrets encrypted.
    pub(super) fn parts(&self, vault: &Vault, lease: Option<LeaseId>) -> Result<(Compare, Op), SealError> {
        Ok(match self {
            Self::Put { key, route, seen } => {
                (as_seen(key, *seen), Op::Put { key: key.clone(), value: value::encode(vault, key, route)?, lease })
            }
            Self::Delete { key, seen, .. } => (as_seen(key, Some(*seen)), Op::Delete { key: key.clone() }),
        })
    }

    /// The order of writes: a protected `/admin` comes before the open `/` and goes after it.
    pub(super) fn order(&self) -> u8 {
        match self {
            Self::Put { route, .. } => u8::from(!route.restricts_access()),
            Self::Delete { restricts_access, .. } => 2 + u8::from(*restricts_access),
        }
    }
}
