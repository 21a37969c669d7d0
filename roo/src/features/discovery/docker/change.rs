//! The writes of both label writers to stored rules.

use roo_docker::Snapshot;
use roo_kv::{Compare, Key, LeaseId, Op, Revision, SealError};
use roo_proxy::RouteTable;
use roo_route::{Route, RuleKey};

use super::desired_rules::service_of;
use super::{protections, stopped};
use crate::features::routes::{State, Stored, kept, value};
use crate::store::vault::Vault;
use crate::store::{as_seen, keys};

#[derive(Debug, PartialEq)]
pub(super) enum RouteWrite {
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

/// Replaces the deletion of each protected route that a remaining route would inherit from. Its service may be gone, or may
/// have moved to another path or host.
pub(super) fn keep_inherited(changes: &mut [RouteWrite], source: &str, snapshot: &Snapshot, served: &State) {
    let exited = stopped::exited(snapshot);
    let mut after = None;

    for place in 0..changes.len() {
        let RouteWrite::Delete { key, seen, .. } = &changes[place] else { continue };
        let Some((rule, route)) = keys::rule_of(key.as_str()).zip(served.routes.get(key).and_then(Stored::route))
        else {
            continue;
        };

        // The route of an exited container is deleted only because it would take the requests of a running one.
        let is_shadowing = service_of(source, route).is_some_and(|service| exited.contains(service));
        if !(route.is_protected() || route.is_block()) || is_shadowing || protections::is_lent(&rule, route) {
            continue;
        }

        let after = after.get_or_insert_with(|| table_after(changes, &served.table));
        let kept = kept::of(&rule, route, served);
        if (Removal { rule: &rule, route, changes, after }).exposes_heirs(&kept) {
            changes[place] = RouteWrite::Keep { key: key.clone(), route: kept.into(), seen: *seen };
        }
    }
}

fn table_after(changes: &[RouteWrite], before: &RouteTable) -> RouteTable {
    let mut table = before.clone();
    table.change_rules(changes.iter().filter_map(|change| {
        let route = if let RouteWrite::Put { route, .. } = change { Some(Route::clone(route)) } else { None };
        Some((keys::rule_of(change.key().as_str())?, route))
    }));
    table
}

/// The deletion of a protected route, among the other `changes`.
struct Removal<'a> {
    rule: &'a RuleKey,
    route: &'a Route,
    changes: &'a [RouteWrite],
    after: &'a RouteTable,
}

impl Removal<'_> {
    fn exposes_heirs(&self, kept: &Route) -> bool {
        let mut with_kept = self.after.clone();
        with_kept.set_rule(self.rule, kept.clone());

        let has_moved = self.changes.iter().any(|change| {
            matches!(change, RouteWrite::Put { key, .. } if keys::rule_of(key.as_str()).is_some_and(|it| self.is_successor(&it)))
        });
        with_kept.heirs(self.rule).into_iter().any(|heir| {
            // If a service drops its password, that is meant for its own routes too.
            let is_own = self.after.rule(heir).is_some_and(|route| route.source == self.route.source);
            (has_moved || !is_own) && !self.inherits_from_successor(heir)
        })
    }

    /// Whether `other` is a route of the same service with the same kinds of protection.
    fn is_successor(&self, other: &RuleKey) -> bool {
        self.after.rule(other).is_some_and(|route| {
            route.source == self.route.source
                && route.settings().closed.is_none()
                && kept::has_protections_of((other, route), (self.rule, self.route), self.after)
        })
    }

    /// As when the password has moved from `/admin` to `/`, or its route has only got another name.
    fn inherits_from_successor(&self, heir: &RuleKey) -> bool {
        let has_same_requests = |other: &RuleKey| {
            other.path == self.rule.path
                && self.after.rule(other).is_some_and(|it| it.settings().matching == self.route.settings().matching)
        };
        let inherited = self.after.inheritance(heir);
        inherited.iter().any(|it| self.is_successor(&it.from) && (!it.is_conditional || has_same_requests(&it.from)))
    }
}

impl RouteWrite {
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
