//! Marks the routes that a scoped token wrote with release 0.11.0, which set `scoped` on no route for a directory.
//!
//! Without the mark, such a route serves the files of another route's `accel_redirect`. The history names the token.

use std::sync::Arc;
use std::time::Duration;

use roo_kv::{Entry, Event, Expect, Key, PutOptions, Store};
use roo_route::Route;

use super::history::History;
use super::value;
use crate::api::auth::token_cache;
use crate::context::Context;
use crate::store::vault::{ReadError, Vault};
use crate::store::{keys, singleton};
use crate::task;

const RETRY_DELAY: Duration = Duration::from_secs(5);

/// Has the leader mark the stored routes, and those that a restore brings back.
pub(super) fn start_marking(context: &Context<'_>) {
    let store = context.store.clone();
    let vault = context.vault.clone();
    let job = singleton::on_leader(store.clone(), move || mark_stored(store.clone(), vault.clone()));
    task::spawn(context.shutdown.clone().run_until_cancelled_owned(job));
}

/// Returns after an error, and is then started again.
async fn mark_stored(store: Store, vault: Arc<Vault>) {
    let mut changes = store.watch(keys::ROUTE_PREFIX);
    'watch: while let Ok(batch) = changes.next().await {
        for event in batch.events {
            let Event::Put { key, entry, .. } = event else { continue };
            if let Err(error) = mark(&store, &vault, &key, entry).await {
                tracing::warn!(%key, %error, "cannot mark a route of a scoped token; retrying");
                break 'watch;
            }
        }
        tokio::task::yield_now().await;
    }
    tokio::time::sleep(RETRY_DELAY).await;
}

async fn mark(store: &Store, vault: &Vault, key: &Key, entry: Entry) -> Result<(), String> {
    // Decoding compiles a route's regular expressions, and most routes have no directory.
    let text = String::from_utf8_lossy(&entry.value);
    let route = (text.contains("file") || text.contains('\\')).then(|| value::decode(vault, key, &entry.value).ok());
    let Some(mut route) = route.flatten().filter(|route| route.directory().is_some() && !*route.scoped) else {
        return Ok(());
    };
    if !is_of_scoped_token(store, vault, key, &route).await.map_err(|error| error.to_string())? {
        return Ok(());
    }

    route.set_scoped(true);
    let value = value::encode(vault, key, &route).map_err(|error| error.to_string())?;
    let options = PutOptions { expect: Some(Expect::Revision(entry.mod_revision)), lease: entry.lease };
    match store.put(key.clone(), value, options).await {
        // After a conflict, the watch brings the newer value.
        Ok(_) | Err(roo_kv::Error::Conflict { .. }) => Ok(()),
        Err(error) => Err(error.to_string()),
    }
}

/// Whether the newest version in the history is this route, from a token that exists and is no administrator's.
async fn is_of_scoped_token(store: &Store, vault: &Vault, key: &Key, route: &Route) -> Result<bool, roo_kv::Error> {
    let Some(rule) = keys::rule_of(key.as_str()) else { return Ok(false) };
    let newest = match History::load(store, vault, &keys::history(&rule)).await {
        Ok(mut history) => history.versions.pop(),
        Err(ReadError::Store(error)) => return Err(error),
        Err(ReadError::Unreadable { .. }) => None,
    };

    let is_same = |document: &serde_json::Value| document.to_string().parse::<Route>().is_ok_and(|it| it == *route);
    match newest.filter(|version| version.route.as_ref().is_some_and(is_same)).and_then(|version| version.author.by) {
        Some(name) => token_cache::is_scoped(store, vault, &name).await,
        None => Ok(false),
    }
}
