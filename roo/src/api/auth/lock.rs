//! `roo api lock`: a key in the store that makes every node require a token.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt;
use roo_kv::{Key, PutOptions, ReadLevel, Revision, Status, Store};
use tokio::sync::watch;

use crate::process::essential;
use crate::store::keys;
use crate::task::spawn_blocking;

/// Earlier releases ignore the key.
pub(crate) const FEATURE_LEVEL: u8 = keys::level::API_LOCK;
/// An empty file in the data directory of a locked node. After a crash the state lacks the last writes until there is a quorum.
const MARKER: &str = "api-locked";
/// An empty file in the data directory of a locked node that has yielded, until its new cluster has stored the lock.
const PENDING_MARKER: &str = "api-lock-pending";
const RETRY_PAUSE: Duration = Duration::from_secs(1);
const NO_TERM: u64 = u64::MAX;

/// Makes a locked node that is about to replace its data lock the cluster that it joins. Call it before the store is opened.
pub(crate) fn keep_if_yielding(data_dir: &Path) -> std::io::Result<()> {
    if data_dir.join(MARKER).exists() && roo_kv::yields_at_next_start(data_dir) {
        tracing::warn!("this node's API is locked, so it locks the API of the cluster that it joins");
        set_marker(&data_dir.join(PENDING_MARKER), true)?;
    }
    Ok(())
}

/// The lock as this node knows it.
pub(crate) struct ApiLock {
    store: Store,
    key: Key,
    status: watch::Receiver<Status>,
    /// `--api-locked` is set or [`PENDING_MARKER`] exists, and the lock is not stored yet.
    is_pending: AtomicBool,
    marker: PathBuf,
    /// The node started with the marker, and has not caught up since.
    is_marked: AtomicBool,
    /// What the store said last, for when it has stopped.
    was_stored: AtomicBool,
    /// The term in which a linearizable read showed that this node has caught up.
    confirmed_term: AtomicU64,
}

impl ApiLock {
    /// With `starts_locked` this node is locked at once, and the cluster as soon as it can store the lock.
    pub(crate) fn start(store: &Store, data_dir: &Path, starts_locked: bool) -> Arc<Self> {
        let marker = data_dir.join(MARKER);
        let starts_locked = starts_locked || data_dir.join(PENDING_MARKER).exists();
        let lock = Arc::new(Self {
            store: store.clone(),
            key: keys::api_lock(),
            status: store.status_changes(),
            is_pending: starts_locked.into(),
            is_marked: marker.exists().into(),
            marker,
            was_stored: true.into(),
            confirmed_term: NO_TERM.into(),
        });
        essential::spawn_finite(Arc::clone(&lock).follow());
        if starts_locked {
            essential::spawn_finite(Arc::clone(&lock).store_pending());
        }
        lock
    }

    /// Reads the node's own state and not a mirror of it, so the answer is never older than the data that it guards.
    pub(crate) fn is_locked(&self) -> bool {
        let is_stored = || match self.store.get(&self.key, ReadLevel::Stale).now_or_never() {
            Some(Ok(entry)) => entry.is_some(),
            _ => self.was_stored.load(Ordering::Relaxed),
        };
        self.is_pending.load(Ordering::Acquire) || self.is_marked.load(Ordering::Acquire) || is_stored()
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
        self.store.get(&self.key, ReadLevel::Linearizable).await?;
        self.confirmed_term.store(term, Ordering::Relaxed);
        self.is_marked.store(false, Ordering::Release);
        Ok(())
    }

    /// The cluster must be at [`FEATURE_LEVEL`].
    pub(crate) async fn lock(&self) -> Result<Revision, roo_kv::Error> {
        self.store.put(self.key.clone(), Bytes::from_static(b"true"), PutOptions::default()).await
    }

    pub(crate) async fn unlock(&self) -> Result<Revision, roo_kv::Error> {
        let deleted = self.store.delete(&self.key, None).await?;
        self.end_pending().await;
        self.is_marked.store(false, Ordering::Release);
        Ok(deleted.unwrap_or_else(|| self.store.revision()))
    }

    async fn follow(self: Arc<Self>) {
        let mut status = self.status.clone();
        while self.is_marked.load(Ordering::Acquire) && status.wait_for(Status::is_ready).await.is_ok() {
            if self.confirm().await.is_err() {
                tokio::time::sleep(RETRY_PAUSE).await;
            }
        }
        let mut changes = self.store.watch(self.key.as_str());
        while changes.next_all().await.is_ok() {
            if let Ok(entry) = self.store.get(&self.key, ReadLevel::Stale).await {
                let (marker, is_locked) = (self.marker.clone(), entry.is_some());
                self.was_stored.store(is_locked, Ordering::Relaxed);
                if let Ok(Err(error)) = spawn_blocking(move || set_marker(&marker, is_locked)).await {
                    tracing::warn!(path = %self.marker.display(), %error, "cannot update the marker of the API lock");
                }
            }
        }
    }

    async fn store_pending(self: Arc<Self>) {
        let mut status = self.status.clone();
        let mut has_warned = false;
        while status.wait_for(Status::is_ready).await.is_ok() && self.is_pending.load(Ordering::Acquire) {
            match self.store.require_feature_level(FEATURE_LEVEL) {
                Ok(()) if self.store_if_absent().await.is_ok() => {
                    return self.end_pending().await;
                }
                Err(error) if !has_warned && !error.lagging.is_empty() => {
                    has_warned = true;
                    tracing::warn!(%error, "--api-locked locks only this node until all nodes support the lock");
                }
                _ => {}
            }
            tokio::time::sleep(RETRY_PAUSE).await;
        }
    }

    async fn end_pending(&self) {
        self.is_pending.store(false, Ordering::Release);

        let marker = self.marker.with_file_name(PENDING_MARKER);
        if let Ok(Err(error)) = spawn_blocking(move || set_marker(&marker, false)).await {
            tracing::warn!(%error, "cannot delete `{PENDING_MARKER}` in the data directory; the next start locks the API");
        }
    }

    /// Returns once this node has applied the lock.
    async fn store_if_absent(&self) -> Result<(), roo_kv::Error> {
        while self.store.get(&self.key, ReadLevel::Linearizable).await?.is_none() {
            self.lock().await?;
        }
        Ok(())
    }
}

fn set_marker(path: &Path, is_locked: bool) -> std::io::Result<()> {
    match (is_locked, path.exists()) {
        (true, false) => std::fs::File::create(path)?.sync_all(),
        (false, true) => std::fs::remove_file(path),
        _ => Ok(()),
    }
}
