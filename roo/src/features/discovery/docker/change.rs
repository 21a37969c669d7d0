//! The writes of both label writers to stored rules.

use std::collections::BTreeSet;

use roo_docker::Snapshot;
use roo_kv::{Compare, Key, LeaseId, Op, Revision, SealError};
use roo_route::Route;

use super::desired_rules::service_of;
use crate::features::routes::{State, Stored, kept, value};
use crate::store::vault::Vault;
use crate::store::{as_seen, keys};

#[derive(Debug, PartialEq)]
pub(super) enum Change {
    Put {
        key: Key,
        route: Box<Route>,
        seen: Option<Revision>,
    },
    Delete {
        key: Key,
        seen: Revision,
        restricts_access: bool,
    },
    /// Writes a [kept] route, which has no lease.
    Keep {
        key: Key,
        route: Box<Route>,
        seen: Revision,
    },
}

/// Replaces the deletion of each route whose service is gone, and that a remaining route inherits from.
pub(super) fn keep_inherited(changes: &mut [Change], source: &str, snapshot: &Snapshot, served: &State) {
    let deleted = changes.iter().filter(|change| matches!(change, Change::Delete { .. }));
    let deleted: BTreeSet<Key> = deleted.map(|change| change.key().clone()).collect();
    if deleted.is_empty() {
        return;
    }
    let present: BTreeSet<&str> = snapshot.services.iter().map(|service| service.name.as_str()).collect();

    for change in changes {
        let Change::Delete { key, seen, .. } = change else { continue };
        let Some((rule, route)) = keys::rule_of(key.as_str()).zip(served.routes.get(key).and_then(Stored::route))
        else {
            continue;
        };

        // A rule with the weight 0 serves nothing, and only lends its protection while its service exists.
        let is_gone = service_of(source, route).is_some_and(|service| !present.contains(service));
        let is_inherited = || served.table.heirs(&rule).into_iter().any(|heir| !deleted.contains(&keys::rule(heir)));
        if is_gone && route.settings().weight != Some(0) && is_inherited() {
            *change = Change::Keep { key: key.clone(), route: kept::of(route).into(), seen: *seen };
        }
    }
}

impl Change {
    pub(super) fn key(&self) -> &Key {
        let (Self::Put { key, .. } | Self::Delete { key, .. } | Self::Keep { key, .. }) = self;
        key
    }

    /// The condition and the operation, with secrets encrypted.
    pub(super) fn parts(&self, vault: &Vault, lease: Option<LeaseId>) -> Result<(Compare, Op), SealError> {
        Ok(match self {
            Self::Put { key, route, seen } => {
                (as_seen(key, *seen), Op::Put { key: key.clone(), value: value::encode(vault, key, route)?, lease })
            }
            Self::Delete { key, seen, .. } => (as_seen(key, Some(*seen)), Op::Delete { key: key.clone() }),
            Self::Keep { key, route, seen } => (
                as_seen(key, Some(*seen)),
                Op::Put { key: key.clone(), value: value::encode(vault, key, route)?, lease: None },
            ),
        })
    }

    /// The order of writes: a protected `/admin` comes before the open `/` and goes after it.
    pub(super) fn order(&self) -> u8 {
        match self {
            Self::Put { route, .. } => u8::from(!route.restricts_access()),
            Self::Keep { .. } => 0,
            Self::Delete { restricts_access, .. } => 2 + u8::from(*restricts_access),
        }
    }
}
