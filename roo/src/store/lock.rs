//! Cluster-wide locks: who holds one is written in the store, bound to a lease, so that a dead holder loses it.
//!
//! Being the Raft leader is no lock, because leadership can be lost half way. A lock can be lost too, unnoticed by a
//! holder that was stopped for a while; therefore every write under it is fenced: it happens only if the lock is still
//! the very one that was taken, told by the revision at which it came into being.

use std::time::Duration;

use bytes::Bytes;
use roo_kv::{Compare, Error, Expect, LeaseId, Op, OpResult, ReadLevel, Revision, Store, Test, Txn};

use super::keys;

/// Takes and keeps locks in the name of this node. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Locks {
    store: Store,
}

/// A lock that was ours when it was looked at last.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Lock {
    pub(crate) what: String,
    pub(crate) lease: LeaseId,
    pub(crate) fence: Revision,
}

/// What became of a write under a lock.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Fenced {
    /// Written, at this revision.
    Written(Revision),
    /// The lock was ours, but the write's own condition did not hold.
    Otherwise,
    /// The lock is no longer ours; nothing was written.
    Lost,
}

impl Locks {
    pub(crate) fn new(store: Store) -> Self {
        Self { store }
    }

    /// The node that holds `what`, as far as this node knows.
    pub(crate) async fn holder(&self, what: &str) -> Option<String> {
        let entry = self.store.get(&keys::lock(what), ReadLevel::Stale).await.ok()??;
        String::from_utf8(entry.value.to_vec()).ok()
    }

    /// Takes the lock on `what`, which is lost `ttl` after it was kept last. `None`: somebody else has it.
    pub(crate) async fn take(&self, what: &str, ttl: Duration) -> Result<Option<Lock>, Error> {
        let key = keys::lock(what);
        // Looking first keeps those who wait from writing to the log.
        if self.store.get(&key, ReadLevel::Stale).await?.is_some() {
            return Ok(None);
        }
        self.catch_up(what).await?;
        let lease = self.store.lease_grant(ttl).await?;
        let absent = Compare { key: key.clone(), test: Test::Expect(Expect::Absent) };
        let holder = Bytes::from(self.store.status().node_id.to_string());
        let put = Op::Put { key, value: holder, lease: Some(lease) };
        let txn = Txn { compare: vec![absent], success: vec![put], failure: Vec::new() };
        let outcome = self.store.txn(txn).await;
        if let Ok(outcome) = &outcome
            && outcome.succeeded
        {
            return Ok(Some(Lock { what: what.to_owned(), lease, fence: outcome.revision }));
        }
        // If this fails the lease ends by itself.
        let _ = self.store.lease_revoke(lease).await;
        outcome.map(|_| None)
    }

    /// Holds the lock for another whole ttl. `false`: it is no longer ours.
    pub(crate) async fn keep(&self, lock: &Lock) -> Result<bool, Error> {
        self.catch_up(&lock.what).await?;
        if self.is_gone(lock).await {
            return Ok(false);
        }
        match self.store.lease_keep_alive(lock.lease).await {
            Ok(_) => Ok(true),
            Err(Error::LeaseNotFound { .. }) => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// Gives the lock back, so that another node may take it at once.
    pub(crate) async fn release(&self, lock: Lock) -> Result<(), Error> {
        if self.is_gone(&lock).await {
            return Ok(());
        }
        match self.store.lease_revoke(lock.lease).await {
            Ok(_) | Err(Error::LeaseNotFound { .. }) => Ok(()),
            Err(error) => Err(error),
        }
    }

    /// Fails on a node that cannot catch up. It would act on an old state, and keep the lock from healthy nodes.
    async fn catch_up(&self, what: &str) -> Result<(), Error> {
        if !self.store.status().is_ready() {
            self.store.get(&keys::lock(what), ReadLevel::Linearizable).await?;
        }
        Ok(())
    }

    /// Whether this node has seen the lock disappear. After a restore its lease id may name somebody else's lease.
    async fn is_gone(&self, lock: &Lock) -> bool {
        let found = self.store.get_at(&keys::lock(&lock.what), ReadLevel::Stale).await;
        found.is_ok_and(|(entry, seen)| {
            seen >= lock.fence && entry.is_none_or(|entry| entry.create_revision != lock.fence)
        })
    }

    /// Runs `ops` if `lock` is still ours and all `conditions` hold.
    pub(crate) async fn write(
        &self,
        lock: &Lock,
        conditions: impl IntoIterator<Item = Compare>,
        ops: Vec<Op>,
    ) -> Result<Fenced, Error> {
        let key = keys::lock(&lock.what);
        let ours = Compare { key: key.clone(), test: Test::CreateRevision(lock.fence) };
        let compare = std::iter::once(ours).chain(conditions).collect();
        let txn = Txn { compare, success: ops, failure: vec![Op::Get { key }] };
        let outcome = self.store.large_txn(txn).await?;
        Ok(match (outcome.succeeded, outcome.results.first()) {
            (true, _) => Fenced::Written(outcome.revision),
            (false, Some(OpResult::Get(Some(entry)))) if entry.create_revision == lock.fence => Fenced::Otherwise,
            (false, _) => Fenced::Lost,
        })
    }
}

#[cfg(test)]
mod tests {
    use roo_kv::Secret;

    use super::*;
    use crate::store::testing;

    const TTL: Duration = Duration::from_secs(600);

    fn put(value: &'static str) -> Vec<Op> {
        vec![Op::Put { key: "k".parse().expect("a key"), value: Bytes::from_static(value.as_bytes()), lease: None }]
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn who_has_lost_a_lock_writes_nothing_under_it() {
        let dir = tempfile::tempdir().expect("a directory");
        let secret = Secret::from_text("a secret that tests share").expect("long enough");
        let store = testing::start(dir.path(), secret).await;
        let locks = Locks::new(store.clone());

        let first = locks.take("x", TTL).await.expect("the store answers").expect("nobody has it");
        assert_eq!(locks.take("x", TTL).await.expect("the store answers"), None);
        assert!(matches!(locks.write(&first, [], put("first")).await, Ok(Fenced::Written(_))));
        let absent = || [Compare { key: "k".parse().expect("a key"), test: Test::Expect(Expect::Absent) }];
        assert!(matches!(locks.write(&first, absent(), put("otherwise")).await, Ok(Fenced::Otherwise)));

        // It ran out while its holder was stopped, and the next one has it.
        store.lease_revoke(first.lease).await.expect("it was there");
        let second = locks.take("x", TTL).await.expect("the store answers").expect("nobody has it");
        assert!(matches!(locks.write(&first, [], put("too late")).await, Ok(Fenced::Lost)));
        assert_eq!((locks.keep(&first).await.ok(), locks.keep(&second).await.ok()), (Some(false), Some(true)));
        let entry = store.get(&"k".parse().expect("a key"), ReadLevel::Linearizable).await.expect("the store answers");
        assert_eq!(entry.expect("the first write").value, "first");

        // As after a restore: the lock is gone, and a lease with its id lives.
        store.delete(&keys::lock("x"), None).await.expect("the store answers");
        assert_eq!(locks.keep(&second).await, Ok(false));
        locks.release(second.clone()).await.expect("the store answers");
        store.lease_keep_alive(second.lease).await.expect("the lease was left alone");
        store.shutdown().await;
    }
}
