//! The fetches in flight, which concurrent misses share.

use std::collections::HashMap;
use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::Instant;

use super::{Buffer, Head, Key};

const SHARDS: usize = 32;

/// How far a fetch has come. A fetch that ends in [`Stage::Requested`] was cancelled.
pub(crate) struct Progress {
    pub(crate) stage: Stage,
    pub(crate) began: Instant,
    pub(crate) head: Option<Arc<Head>>,
    /// The length of the body, if the head states it.
    pub(crate) length: Option<u64>,
    /// What has arrived of the body. It moves to `body` at the end.
    pub(crate) buffer: Option<Buffer>,
    pub(crate) body: Option<Bytes>,
}

impl Progress {
    /// Whether a request can stop waiting. A body without a length may prove too large until it has ended. A request with a
    /// fallback awaits the end of any body, which may still freeze or break.
    pub(crate) fn is_decided(&self, has_fallback: bool) -> bool {
        let may_stream = !has_fallback && self.length.is_some();
        self.stage != Stage::Requested && (self.stage != Stage::Receiving || may_stream)
    }
}

impl Default for Progress {
    fn default() -> Progress {
        Progress { stage: Stage::Requested, began: Instant::now(), head: None, length: None, buffer: None, body: None }
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Stage {
    Requested,
    Receiving,
    Complete,
    /// The response is only for the request that began the fetch.
    Unshared,
    Failed,
}

type Shard = Mutex<HashMap<Key, watch::Sender<Progress>>>;

#[derive(Default)]
pub(crate) struct Fetches {
    shards: [Shard; SHARDS],
    hasher: RandomState,
}

impl Fetches {
    fn shard(&self, key: &[u8]) -> &Shard {
        &self.shards[self.hasher.hash_one(key) as usize % SHARDS]
    }

    /// Begins the fetch of `key`.
    ///
    /// # Errors
    ///
    /// The progress of the one that is in flight already.
    pub(crate) fn begin(self: &Arc<Self>, key: Key) -> Result<Fetch, watch::Receiver<Progress>> {
        let mut shard = self.shard(&key).lock();
        if let Some(progress) = shard.get(&key) {
            return Err(progress.subscribe());
        }
        let sender = watch::Sender::new(Progress::default());
        shard.insert(key.clone(), sender.clone());
        Ok(Fetch { progress: sender, listed: Some((self.clone(), key)) })
    }
}

/// Each request that waits for it has a receiver of `progress`. Dropping it wakes them.
pub(crate) struct Fetch {
    pub(crate) progress: watch::Sender<Progress>,
    listed: Option<(Arc<Fetches>, Key)>,
}

impl Fetch {
    /// A fetch that no other request finds.
    pub(crate) fn unlisted() -> Fetch {
        Fetch { progress: watch::Sender::new(Progress::default()), listed: None }
    }

    pub(crate) fn is_listed(&self) -> bool {
        self.listed.is_some()
    }

    pub(crate) fn fail(self) {
        self.progress.send_modify(|progress| progress.stage = Stage::Failed);
    }
}

impl Drop for Fetch {
    fn drop(&mut self) {
        if let Some((fetches, key)) = &self.listed {
            fetches.shard(key).lock().remove(key);
        }
    }
}
