//! Whether a caller needs a token. The first rule that applies decides:
//!
//! 1. `roo api lock` and `--api-locked` lock all nodes.
//! 2. A node that has no state yet that it may serve is locked, because it may have missed that command.
//! 3. `roo api unlock` unlocks all nodes, and `--api-locked=false` unlocks one node.
//! 4. Otherwise the API is locked.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt;
use parking_lot::Mutex;
use roo_kv::{Key, Op, ReadLevel, Revision, Status, Store, Txn};
use tokio::sync::watch;
use tokio::time::Instant;

use crate::process::essential;
use crate::store::keys;

/// What data of format 9 has in [`keys::API_LOCK`] if the administrator has neither locked nor unlocked the API.
pub(crate) const BY_DEFAULT: &[u8] = b"default";
/// How long after the start a request without a token may wait for rule 2 to end. Without a leader, that takes 3 s.
const START_HOLD: Duration = Duration::from_secs(5);
const RETRY_PAUSE: Duration = Duration::from_secs(1);
const NO_TERM: u64 = u64::MAX;

/// What the store says about the lock.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Choice {
    Locked,
    Unlocked,
    None,
}

/// The lock as this node knows it.
pub(crate) struct ApiLock {
    store: Store,
    lock_key: Key,
    unlock_key: Key,
    status: watch::Receiver<Status>,
    serving_revision: watch::Receiver<Option<Revision>>,
    started: Instant,
    /// `--api-locked=false` is set.
    is_unlocked_by_setting: bool,
    /// `--api-locked` is set, and the lock is not stored yet.
    is_pending: AtomicBool,
    /// What the store said last, for when it has stopped.
    last_choice: Mutex<Choice>,
    /// The term in which a linearizable read showed that this node has caught up.
    confirmed_term: AtomicU64,
}

impl ApiLock {
    /// `setting` is the value of `--api-locked`.
    pub(crate) fn start(store: &Store, setting: Option<bool>) -> Arc<Self> {
        let lock = Arc::new(Self {
            store: store.clone(),
            lock_key: keys::api_lock(),
            unlock_key: keys::api_unlock(),
            status: store.status_changes(),
            serving_revision: store.serving_revision(),
            started: Instant::now(),
            is_unlocked_by_setting: setting == Some(false),
            is_pending: (setting == Some(true)).into(),
            last_choice: Mutex::new(Choice::Locked),
            confirmed_term: NO_TERM.into(),
        });

        essential::spawn_finite(Arc::clone(&lock).follow());
        if setting == Some(true) {
            essential::spawn_finite(Arc::clone(&lock).store_at_start());
        }
        lock
    }

    pub(crate) fn is_locked(&self) -> bool {
        !self.is_known() || !self.may_be_unlocked()
    }

    /// Whether this node's state is recent enough to unlock the API.
    pub(crate) fn is_known(&self) -> bool {
        self.serving_revision.borrow().is_some()
    }

    /// Whether the API is unlocked by this node's state, which may be old.
    pub(crate) fn may_be_unlocked(&self) -> bool {
        if self.is_pending.load(Ordering::Acquire) {
            return false;
        }
        match self.choice() {
            Choice::Locked => false,
            Choice::Unlocked => true,
            Choice::None => self.is_unlocked_by_setting,
        }
    }

    /// How to unlock the API, for a hint. By rule 1, the setting is no way after `roo api lock`.
    pub(crate) fn how_to_unlock(&self) -> &'static str {
        if self.is_pending.load(Ordering::Acquire) || self.choice() == Choice::Locked {
            "run `roo api unlock`"
        } else {
            "run `roo api unlock`, or start the node with ROO_API_LOCKED=false"
        }
    }

    /// Waits for [`is_known`](Self::is_known), but only in the first seconds after the start.
    pub(crate) async fn wait_until_known(&self) {
        let mut revision = self.serving_revision.clone();
        let _ = tokio::time::timeout_at(self.started + START_HOLD, revision.wait_for(Option::is_some)).await;
    }

    fn choice(&self) -> Choice {
        self.stored_choice().unwrap_or_else(|| *self.last_choice.lock())
    }

    /// Reads the node's own state and not a mirror of it, so the answer is never older than the data that it guards.
    /// `None` if the store has stopped.
    fn stored_choice(&self) -> Option<Choice> {
        let read = |key| self.store.get(key, ReadLevel::Stale).now_or_never()?.ok();

        let is_unlocked = read(&self.unlock_key)?.is_some();
        let is_locked = read(&self.lock_key)?.is_some_and(|entry| entry.value != BY_DEFAULT);

        // The data may have both keys, since `roo api lock` of 0.11.0 left the other one in place.
        Some(match (is_locked, is_unlocked) {
            (true, _) => Choice::Locked,
            (false, true) => Choice::Unlocked,
            (false, false) => Choice::None,
        })
    }

    /// False if this node may have missed the lock: it has just started or joined, or had no leader.
    pub(crate) fn is_confirmed(&self) -> bool {
        let term = self.ready_term();
        term != NO_TERM && term == self.confirmed_term.load(Ordering::Relaxed)
    }

    fn ready_term(&self) -> u64 {
        Some(self.status.borrow()).filter(|status| status.is_ready()).map_or(NO_TERM, |status| status.term)
    }

    /// Catches up with the leader.
    pub(crate) async fn confirm(&self) -> Result<(), roo_kv::Error> {
        let term = self.ready_term();
        self.confirmed_term.store(NO_TERM, Ordering::Relaxed);
        self.store.get(&self.lock_key, ReadLevel::Linearizable).await?;
        self.confirmed_term.store(term, Ordering::Relaxed);
        Ok(())
    }

    pub(crate) async fn lock(&self) -> Result<Revision, roo_kv::Error> {
        let success = vec![put(&self.lock_key, b"true"), Op::Delete { key: self.unlock_key.clone() }];
        Ok(self.store.txn(Txn { success, ..Txn::default() }).await?.revision)
    }

    pub(crate) async fn unlock(&self) -> Result<Revision, roo_kv::Error> {
        let success = vec![put(&self.unlock_key, b"true"), Op::Delete { key: self.lock_key.clone() }];
        let outcome = self.store.txn(Txn { success, ..Txn::default() }).await?;
        self.is_pending.store(false, Ordering::Release);
        Ok(outcome.revision)
    }

    async fn follow(self: Arc<Self>) {
        let mut changes = self.store.watch(keys::API_LOCK_AND_UNLOCK_PREFIX);
        while changes.next_all().await.is_ok() {
            if let Some(choice) = self.stored_choice() {
                *self.last_choice.lock() = choice;
            }
        }
    }

    /// Stores the lock of `--api-locked` as soon as the cluster can.
    async fn store_at_start(self: Arc<Self>) {
        let mut status = self.status.clone();
        while status.wait_for(Status::is_ready).await.is_ok() {
            // `roo api unlock` may have come first.
            if !self.is_pending.load(Ordering::Acquire) || self.store_pending().await.is_ok() {
                return;
            }
            tokio::time::sleep(RETRY_PAUSE).await;
        }
    }

    /// Returns once this node has applied the lock.
    async fn store_pending(&self) -> Result<(), roo_kv::Error> {
        self.confirm().await?;
        while self.stored_choice() != Some(Choice::Locked) {
            self.lock().await?;
            self.confirm().await?;
        }
        self.is_pending.store(false, Ordering::Release);
        Ok(())
    }
}

fn put(key: &Key, value: &'static [u8]) -> Op {
    Op::Put { key: key.clone(), value: Bytes::from_static(value), lease: None }
}
