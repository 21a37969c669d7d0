//! Each purge overwrites one key, and every node applies each write that its watch delivers. A node that has missed one,
//! because it caught up by a snapshot, sees that from the key's version and purges everything.

use std::time::Duration;

use bytes::Bytes;
use roo_kv::{Entry, Event, Revision, Store};
use roo_proxy::CachePurge;
use roo_route::HostPattern;
use serde::{Deserialize, Serialize};
use tokio::sync::watch;

use crate::context::Context;
use crate::store::keys;

/// The call that returns once a node has applied the purge of a revision.
const APPLIED_TOPIC: &str = "cache-purge";
const APPLY_TIMEOUT: Duration = Duration::from_secs(3);

/// The value of the key.
#[derive(Serialize, Deserialize)]
pub(super) struct Record {
    pub(super) host: String,
    pub(super) prefix: String,
    /// Purge only the URL that equals `prefix`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) exact: bool,
    pub(super) tag: Option<String>,
    /// Set if the caller may purge only some of the host's rules.
    pub(super) rules: Option<Vec<String>>,
}

pub(super) fn host(text: &str) -> Result<HostPattern, roo_route::NameError> {
    if text == "*" { Ok(HostPattern::any()) } else { HostPattern::parse(text) }
}

/// What to purge for `entry`, if `previous` was applied last. In doubt, everything.
fn purge_for(entry: &Entry, previous: Option<&Entry>) -> CachePurge {
    let is_next = previous.map_or(entry.version == 1, |previous| {
        entry.create_revision == previous.create_revision && entry.version == previous.version + 1
    });
    let record = serde_json::from_slice(&entry.value).ok().filter(|_| is_next);
    let Some(Record { host: name, prefix, exact, tag, rules, .. }) = record else { return CachePurge::default() };
    CachePurge { host: host(&name).ok(), prefix, exact, tag, rules }
}

pub(super) fn start(context: &mut Context<'_>) {
    let (sender, applied) = watch::channel(0);
    context.store.serve_calls(APPLIED_TOPIC, move |_, request: Bytes| {
        let mut applied = applied.clone();
        async move {
            let revision: u64 = serde_json::from_slice(&request).map_err(|error| error.to_string())?;
            applied.wait_for(|applied| *applied >= revision).await.map_err(|error| error.to_string())?;
            Ok::<_, String>(Bytes::new())
        }
    });

    let mut changes = context.loading.watch("routes", keys::CACHE_PURGE);
    let store = context.store.clone();
    let control = context.control.clone();
    let shutdown = context.shutdown.clone();
    context.tasks.spawn(async move {
        let mut previous: Option<Entry> = None;
        while let Some(batch) = shutdown.run_until_cancelled(changes.next_all()).await {
            let events = match batch {
                Ok(batch) => batch.events,
                Err(roo_kv::WatchError::Closed) => return,
                Err(_) => {
                    changes.restart(store.watch(keys::CACHE_PURGE));
                    continue;
                }
            };

            for event in events {
                if let Event::Put { entry, .. } = event
                    && previous.as_ref().is_none_or(|previous| previous.mod_revision != entry.mod_revision)
                {
                    control.purge_cache(purge_for(&entry, previous.as_ref()));
                    sender.send_replace(entry.mod_revision.0);
                    previous = Some(entry);
                }
            }
        }
    });
}

/// Waits for all nodes to apply the purge of `revision`. Returns those that have, and the others.
pub(super) async fn confirm(store: &Store, revision: Revision) -> (Vec<String>, Vec<String>) {
    let (mut applied, mut pending) = (Vec::new(), Vec::new());
    for (node, response) in store.call_all(APPLIED_TOPIC, revision.0.to_string().into(), APPLY_TIMEOUT).await {
        if response.is_ok() { applied.push(node.to_string()) } else { pending.push(node.to_string()) }
    }
    (applied, pending)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_that_has_missed_a_purge_drops_everything() {
        let entry = |version: u64| Entry {
            value: Bytes::from_static(br#"{"host": "a.example", "prefix": "/news"}"#),
            create_revision: Revision(1),
            mod_revision: Revision(version),
            version,
            lease: None,
        };
        assert_eq!(purge_for(&entry(1), None).prefix, "/news");
        assert_eq!(purge_for(&entry(3), Some(&entry(2))).prefix, "/news");
        for all in [purge_for(&entry(2), None), purge_for(&entry(4), Some(&entry(2)))] {
            assert!(all.host.is_none() && all.prefix.is_empty());
        }
    }

    #[test]
    fn messages_match_their_samples() {
        crate::store::topic_samples::check_json::<u64, ()>(APPLIED_TOPIC);
    }
}
