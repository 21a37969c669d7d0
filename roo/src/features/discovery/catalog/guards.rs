//! Brings guards from service labels to the nodes that cannot read those labels, also while the store does not.
//!
//! Such a node polls the others. A manager responds with the protected rules that the caller's store lacks.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use roo_docker::{Snapshot, State};
use roo_kv::{Key, Revision, Store};
use roo_route::Route;
use tokio::sync::watch;

use crate::features::discovery::docker::SOURCE_PREFIX;
use crate::features::routes::{LocalOverrides, Routes};
use crate::process::essential;

/// The request is the caller's latest revision of a rule, and the response a list of keys and JSON documents.
const TOPIC: &str = "service-guards/1";
const POLL_INTERVAL: Duration = Duration::from_secs(2);
const CALL_TIMEOUT: Duration = Duration::from_secs(2);

/// The protected rules that managers last reported.
#[derive(Default, PartialEq)]
pub(super) struct Guards {
    /// A rule that was stored after this revision is newer than the report.
    revision: u64,
    rules: Vec<(Key, Route)>,
}

impl Guards {
    /// Those that `routes` still lack.
    pub(super) fn missing_in(&self, routes: &Routes) -> LocalOverrides {
        let is_missing = |key: &Key| routes.get(key).is_none_or(|stored| stored.revision.0 <= self.revision);
        self.rules
            .iter()
            .filter(|(key, _)| is_missing(key))
            .map(|(key, rule)| (key.clone(), Some(rule.clone())))
            .collect()
    }
}

/// Responds to polls while `overrides` has the rules that this manager serves in place of the stored ones.
pub(super) fn serve(
    store: &Store,
    routes: watch::Receiver<Option<Routes>>,
    overrides: watch::Receiver<Option<LocalOverrides>>,
) {
    store.serve_calls(TOPIC, move |_, request: Bytes| {
        // In this order, a rule that is just being stored is in one of the two.
        let known = overrides.borrow().clone().zip(routes.borrow().clone());
        async move {
            let (overrides, routes) = known.ok_or("this node does not know the labels of services")?;
            let since = Revision(postcard::from_bytes(&request).map_err(|error| error.to_string())?);
            let newer = routes.iter().filter(|(key, stored)| stored.revision > since && !overrides.contains_key(*key));
            let newer = newer.filter_map(|(key, stored)| Some((key, stored.route()?)));
            let rules = newer.chain(overrides.iter().filter_map(|(key, rule)| Some((key, rule.as_ref()?))));
            let guards = rules.filter(|(_, rule)| is_of_service(rule) && rule.is_protected());
            let guards: Vec<_> = guards.map(|(key, rule)| (key.as_str(), rule.to_json())).collect();
            postcard::to_vec(&guards).map(Bytes::from).map_err(|error| error.to_string())
        }
    });
}

/// Polls the managers, unless this node is one or serves no rule of a service. The guards stay while none responds.
pub(super) fn follow(
    store: Store,
    mut routes: watch::Receiver<Option<Routes>>,
    services: Option<watch::Receiver<Arc<Snapshot>>>,
) -> watch::Receiver<Guards> {
    let (sender, guards) = watch::channel(Guards::default());
    routes.mark_changed();
    essential::spawn(async move {
        let mut revision = None;
        while !sender.is_closed() {
            crate::task::tick(POLL_INTERVAL).await;
            let is_manager = services.as_ref().is_some_and(|services| services.borrow().state == State::Watching);
            if !is_manager && routes.has_changed().unwrap_or(false) {
                let routes = routes.borrow_and_update().clone();
                revision = routes.as_ref().and_then(latest_revision);
            }
            let polled = match revision.filter(|_| !is_manager) {
                Some(revision) => poll(&store, revision.0).await,
                None => Some(Guards::default()),
            };
            if let Some(polled) = polled.filter(|polled| *polled != *sender.borrow()) {
                sender.send_replace(polled);
            }
        }
    });
    guards
}

/// `None` if no rule comes from a service.
fn latest_revision(routes: &Routes) -> Option<Revision> {
    if !routes.has_swarm_routes() {
        return None;
    }
    routes.values().map(|stored| stored.revision).max()
}

/// `None` if no manager responds.
async fn poll(store: &Store, revision: u64) -> Option<Guards> {
    let responses = store.call_others(TOPIC, postcard::to_vec(&revision).ok()?.into(), CALL_TIMEOUT).await;
    let lists = responses.into_iter().filter_map(|(_, response)| postcard::from_bytes(&response.ok()?).ok());
    let list = lists.reduce(|all: Vec<(String, String)>, more| [all, more].concat())?;
    let parse = |(key, json): (String, String)| {
        // Only a newer release may understand it.
        let closed = |error| Route::closed(format!("this node cannot read the new labels: {error}"));
        Some((key.parse().ok()?, Route::parse(json.as_bytes()).unwrap_or_else(closed)))
    };
    Some(Guards { revision, rules: list.into_iter().filter_map(parse).collect() })
}

fn is_of_service(rule: &Route) -> bool {
    rule.source.as_deref().is_some_and(|source| source.starts_with(SOURCE_PREFIX))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_match_their_samples() {
        crate::store::topic_samples::check::<u64, Vec<(String, String)>>(TOPIC);
    }
}
