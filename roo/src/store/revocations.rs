//! Revoked OpenID Connect sessions: one bounded record per user in the store, mirrored to the proxy of every node.

use std::time::Duration;

use bytes::Bytes;
use futures_util::{StreamExt, stream};
use roo_kv::{Entry, Expect, Key, PutOptions, ReadLevel, Revision, Store};
use roo_proxy::{Control, Revocation, RevocationRecord, RevocationRequest};
use serde_json::json;
use tokio::sync::{mpsc, watch};

use super::loading::Loading;
use super::mirror::Mirror;
use super::{clock, keys};
use crate::task;

/// Logouts create no record beyond this number, so that clients cannot fill the store. An administrator still can.
const RECORDS_MAX: usize = 100_000;
const WRITES_AT_ONCE: usize = 16;
/// How long a logout waits for the reachable nodes to apply it.
const APPLY_TIMEOUT: Duration = Duration::from_secs(1);
const SWEEP_INTERVAL: Duration = Duration::from_hours(1);
const SWEEP_RECORDS_MAX: usize = 1000;

/// How many records there are, and some that have expired; `None` until the proxy has them.
type Loaded = watch::Receiver<Option<(usize, Vec<(Key, Revision)>)>>;

/// Keeps the proxy's revocations current, stores its logouts, and deletes expired records.
pub(crate) fn start(store: &Store, loading: &Loading, control: &Control) {
    let (sender, loaded) = watch::channel(None);
    let decode = |_: &str, _: &Key, entry: Entry| Some((decode(&entry), entry.mod_revision));
    let proxy = control.clone();
    Mirror::tracked(loading, "sessions", keys::REVOCATION_PREFIX, decode).spawn(move |stored| {
        proxy.set_revocations(stored.iter().map(|(name, (record, _))| (name.to_owned(), record.clone())).collect());
        let count = stored.values().count();
        let may_delete = clock::is_settled() || count > RECORDS_MAX / 2;
        let expired =
            stored.iter().filter(|(_, (record, _))| may_delete && record.has_expired()).take(SWEEP_RECORDS_MAX);
        let expired = expired.map(|(name, (_, revision))| (keys::revocation(name), *revision)).collect();
        sender.send_replace(Some((count, expired)));
    });
    let (requests, logouts) = mpsc::channel(WRITES_AT_ONCE);
    control.send_revocations_to(requests);
    task::spawn(store_logouts(store.clone(), logouts, loaded.clone()));
    task::spawn(sweep(store.clone(), loaded));
}

/// Stores a revocation, and returns its revision.
pub(crate) async fn add(store: &Store, revocation: &Revocation) -> Result<Revision, roo_kv::Error> {
    let key = keys::revocation(revocation.key());
    loop {
        let entry = store.get(&key, ReadLevel::Linearizable).await?;
        let mut record = entry.as_ref().map(decode).unwrap_or_default();
        record.add(revocation);
        let expect = entry.map_or(Expect::Absent, |entry| Expect::Revision(entry.mod_revision));
        let options = PutOptions { expect: Some(expect), ..PutOptions::default() };
        match store.put(key.clone(), Bytes::from(json!(record).to_string()), options).await {
            Err(roo_kv::Error::Conflict { .. }) => {}
            result => return result,
        }
    }
}

fn decode(entry: &Entry) -> RevocationRecord {
    serde_json::from_slice(&entry.value).unwrap_or_default()
}

async fn store_logouts(store: Store, mut logouts: mpsc::Receiver<RevocationRequest>, loaded: Loaded) {
    let (store, loaded) = (&store, &loaded);
    let write = |(revocation, stored): RevocationRequest| async move {
        let is_full = loaded.borrow().as_ref().is_some_and(|(count, _)| *count >= RECORDS_MAX);
        if is_full
            && !matches!(store.get(&keys::revocation(revocation.key()), ReadLevel::Linearizable).await, Ok(Some(_)))
        {
            return tracing::warn!(limit = RECORDS_MAX, "cannot store a logout: there are too many revocations");
        }
        match add(store, &revocation).await {
            Ok(revision) => {
                store.wait_applied_everywhere(revision, APPLY_TIMEOUT).await;
                let _ = stored.send(());
            }
            Err(error) => tracing::warn!(%error, "cannot store a logout"),
        }
    };
    stream::poll_fn(|context| logouts.poll_recv(context)).for_each_concurrent(WRITES_AT_ONCE, write).await;
}

async fn sweep(store: Store, loaded: Loaded) {
    loop {
        tokio::time::sleep(SWEEP_INTERVAL).await;
        let expired = loaded.borrow().as_ref().map(|(_, expired)| expired.clone()).unwrap_or_default();
        for (key, revision) in expired {
            // Another node is at it, or there is no quorum.
            if !matches!(store.delete(&key, Some(Expect::Revision(revision))).await, Ok(Some(_))) {
                break;
            }
        }
    }
}
