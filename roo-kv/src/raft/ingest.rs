//! Passes the leader's entries and snapshots to openraft in an order that it can handle.
//!
//! openraft must not install a snapshot whose last entry is already in the log. If later entries are there too, it moves
//! its `submitted` cursor back to the snapshot, and applies no committed entry behind that until the next write or
//! election. Such a snapshot only says that its last entry is committed (Raft paper, section 7), so it is passed on as an
//! empty `AppendEntries`.

use std::io;
use std::sync::Arc;

use futures_util::stream::BoxStream;
use futures_util::{Stream, StreamExt, stream};
use openraft::raft::{AppendEntriesRequest, AppendError, AppendResult};
use tokio::sync::{OwnedRwLockReadGuard, RwLock};

use super::{Raft, Snapshot, Types, Vote};

/// The follower's side of replication. Clones share the lock.
#[derive(Clone)]
pub(crate) struct Ingest {
    raft: Raft,
    /// Shared while entries are queued for openraft; exclusive from a snapshot's check to its installation.
    lock: Arc<RwLock<()>>,
}

impl Ingest {
    pub(crate) fn new(raft: Raft) -> Self {
        Self { raft, lock: Arc::default() }
    }

    /// Handles one `AppendEntries` request.
    pub(crate) async fn append(&self, request: AppendEntriesRequest<Types>) -> io::Result<AppendResult<Types>> {
        let _guard = guard_for(&self.lock, &request).await;
        self.raft.append_entries(request).await.map_err(io::Error::other)
    }

    /// Handles a pipeline of `AppendEntries` requests.
    pub(crate) fn append_all<S>(&self, requests: S) -> BoxStream<'static, io::Result<AppendResult<Types>>>
    where
        S: Stream<Item = AppendEntriesRequest<Types>> + Send + 'static,
    {
        let start = (Box::pin(requests), Arc::clone(&self.lock), None);
        let guarded = stream::unfold(start, |(mut requests, lock, previous)| async move {
            // openraft polls for the next request after it has queued the previous one.
            drop(previous);
            let request = requests.next().await?;
            let guard = guard_for(&lock, &request).await;
            Some((request, (requests, lock, guard)))
        });
        self.raft.stream_append(guarded).map(|answer| answer.map_err(io::Error::other)).boxed()
    }

    /// Installs a snapshot unless the log already covers it, and returns this node's vote. Not cancel safe: dropping the
    /// future releases the lock before openraft has seen the snapshot.
    pub(crate) async fn install(self, vote: Vote, snapshot: Snapshot) -> io::Result<Vote> {
        let _guard = self.lock.write().await;
        let last = snapshot.meta.last_log_id;
        let covered =
            self.raft.with_raft_state(move |state| last.is_some_and(|id| state.log_ids.get(id.index) == Some(id)));
        if !covered.await.map_err(io::Error::other)? {
            return Ok(self.raft.install_full_snapshot(vote, snapshot).await.map_err(io::Error::other)?.vote);
        }
        let commit = AppendEntriesRequest { vote, prev_log_id: last, entries: Vec::new(), leader_commit: last };
        match self.raft.append_entries(commit).await.map_err(io::Error::other)? {
            Ok(_) => Ok(vote),
            Err(AppendError::HigherVote(higher)) => Ok(higher),
            Err(AppendError::Conflict { .. }) => {
                Err(io::Error::other("the log changed while the snapshot was checked"))
            }
        }
    }
}

/// Heartbeats add no entries, so they never wait for a snapshot here.
async fn guard_for(lock: &Arc<RwLock<()>>, request: &AppendEntriesRequest<Types>) -> Option<OwnedRwLockReadGuard<()>> {
    if request.entries.is_empty() { None } else { Some(Arc::clone(lock).read_owned().await) }
}
