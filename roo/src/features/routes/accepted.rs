//! Ends the acceptance of a finding about a route when that route is removed, or matches other requests.
//!
//! An administrator has accepted a finding about `/api/ping`. A later route for all of `/api/` has the same rule, and so the
//! same ID, but nobody has accepted it.

use std::sync::Arc;

use aws_lc_rs::digest::{SHA256, digest};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use futures_util::FutureExt;
use roo_kv::{Entry, Error, Event, Op, ReadLevel, Store, Txn};
use roo_route::{Route, RuleKey};
use serde_json::Value;

use super::{State, value};
use crate::model::check::Check;
use crate::store::vault::Vault;
use crate::store::{as_seen, keys, scan_all};

/// The member of a stored acceptance that has the [`match_digest`] of its route.
const MATCH_DIGEST: &str = "match_digest";

/// The rule in an ID such as `route:RULE` or `route-open:RULE`.
fn rule_in(id: &str) -> Option<RuleKey> {
    let (kind, subject) = id.split_once(':')?;
    let is_of_rule = kind.split('-').next() == Some(Check::Route.name()) && kind != "route-policy";
    subject.parse().ok().filter(|_| is_of_rule)
}

/// A digest, because `match` may compare a header with a token.
fn match_digest(route: &Route) -> String {
    STANDARD.encode(digest(&SHA256, value::document(route)["match"].to_string().as_bytes()))
}

impl State {
    fn match_digest_for(&self, id: &str) -> Option<String> {
        self.table.rule(&rule_in(id)?).map(match_digest)
    }

    /// Adds to an acceptance which requests its route matches now.
    pub(crate) fn bind_acceptance(&self, id: &str, acceptance: &mut Value) {
        if let Some(digest) = self.match_digest_for(id) {
            acceptance[MATCH_DIGEST] = digest.into();
        }
    }

    /// The write that changes a `match` gets its warning, although [`end_with_routes`] deletes the acceptance only afterwards.
    pub(super) fn has_acceptance(&self, id: &str) -> bool {
        let (Some(store), Ok(key)) = (&self.store, keys::accepted(id)) else { return false };
        // A stale read does not wait.
        let Some(Ok(Some(entry))) = store.get(&key, ReadLevel::Stale).now_or_never() else { return false };
        let acceptance: Value = serde_json::from_slice(&entry.value).unwrap_or_default();
        acceptance[MATCH_DIGEST].as_str().is_none_or(|digest| self.match_digest_for(id).as_deref() == Some(digest))
    }
}

/// Runs until the store stops. Every node deletes, so that no change is lost while the leader changes.
pub(crate) async fn end_with_routes(store: Store, vault: Arc<Vault>) {
    let mut routes = store.watch(keys::ROUTE_PREFIX);
    while let Ok(batch) = routes.next().await {
        // A restore brings its own acceptances.
        if !batch.reset
            && let Err(error) = delete_outdated(&store, &vault, &batch.events).await
        {
            tracing::warn!(%error, "cannot end the acceptances of changed routes; check `roo doctor accepted`");
        }
    }
}

async fn delete_outdated(store: &Store, vault: &Vault, events: &[Event]) -> Result<(), Error> {
    let prefix = format!("{}{}", keys::ACCEPTED_PREFIX, Check::Route);
    for (key, acceptance) in scan_all(store, &prefix, ReadLevel::Stale).await? {
        let Some(rule) = key.as_str().strip_prefix(keys::ACCEPTED_PREFIX).and_then(rule_in) else { continue };
        let route = keys::rule(&rule);
        let mut later = events.iter().filter(|it| *it.key() == route && it.revision() > acceptance.mod_revision);

        if later.any(|event| ends_acceptance(vault, event)) {
            let compare = vec![as_seen(&key, Some(acceptance.mod_revision))];
            store.txn(Txn { compare, success: vec![Op::Delete { key }], ..Txn::default() }).await?;
        }
    }
    Ok(())
}

fn ends_acceptance(vault: &Vault, event: &Event) -> bool {
    let Event::Put { key, entry, previous: Some(previous) } = event else { return true };
    let digest = |entry: &Entry| value::decode(vault, key, &entry.value).ok().as_ref().map(match_digest);
    digest(entry) != digest(previous)
}
