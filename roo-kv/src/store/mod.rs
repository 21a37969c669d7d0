//! The handle that the rest of Roo holds.

mod calls;
pub(crate) mod config;
pub(crate) mod damage;
pub(crate) mod data_dir;
mod findings;
mod keys;
mod leases;
mod level;
#[cfg(test)]
mod level_test;
mod opaque;
pub(crate) mod rpc_handler;
mod serving;
pub(crate) mod start;
mod stopped;

use std::fmt;
use std::future::Future;
use std::path::Path;
use std::sync::{Arc, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::stream::BoxStream;
use futures_util::{StreamExt, stream};
use tokio::sync::watch;

use crate::cluster::Cluster;
use crate::cluster::membership::{Scheduler, handover};
use crate::node::backup::{BackupHeader, RestoreOptions, RestoreOutcome, RestorePolicy};
use crate::node::disk_usage::Footprint;
use crate::node::{Node, watchdog};
use crate::peer::{Answer, Ask};
use crate::runtime::blocking;
use crate::secret::keyring::Keyring;
use crate::state;
use crate::store::config::Config;
use crate::store::opaque::Opaque;
use crate::types::error::{Error, RestoreError, StartError};
use crate::types::event::WatchError;
use crate::types::id::{ClusterId, Revision};
use crate::types::membership::MemberChange;
use crate::types::status::{Phase, Remedy, Status};
use crate::types::wait::Wait;
use crate::view::follow::{Follow, Since};
use crate::view::watch::Watch;

/// Members asked at once whether they have applied something.
const CONFIRMATIONS_AT_ONCE: usize = 64;

/// How long an orderly stop waits for tasks to end; the state is saved after that.
const STOP_PATIENCE: Duration = Duration::from_secs(2);

/// A node of the replicated store. Cheap to clone; all clones are the same node, which runs until
/// [`shutdown`](Store::shutdown) even if they are all dropped.
///
/// Every call is tried for up to five seconds across elections and lost links before it fails, and may be made
/// on any node: what only the leader can do is forwarded to it.
#[derive(Clone)]
pub struct Store {
    pub(crate) node: Opaque<Node>,
    cluster: Opaque<Cluster>,
    keyring: Arc<Keyring>,
}

impl fmt::Debug for Store {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Store").field("node", &self.node.id()).finish_non_exhaustive()
    }
}

impl Store {
    pub(crate) fn of(node: Arc<Node>, cluster: Arc<Cluster>, keyring: Arc<Keyring>) -> Self {
        Self { node: node.into(), cluster: cluster.into(), keyring }
    }

    /// Opens the data directory, starts the peer port and looks for others in the background.
    ///
    /// Returns as soon as the node runs, not only when a cluster is formed: see [`status`](Self::status).
    ///
    /// Its tasks run on the runtime that calls this, whichever calls it later. One with a single thread that does nothing
    /// else serves it best.
    ///
    /// # Errors
    /// [`StartError`] says what to do.
    pub async fn start(config: Config) -> Result<Self, StartError> {
        start::start(config).await
    }

    /// Whether a store can be started on `data_dir`, as far as its log and snapshots tell: they are read as a start would
    /// read them, and the log's end is written anew. A store that was on it must be [shut down](Self::shutdown). If the future is dropped, it
    /// is looked at to the end.
    ///
    /// # Errors
    /// As [`start`](Self::start).
    pub async fn check(data_dir: &Path) -> Result<(), StartError> {
        data_dir::check(data_dir).await
    }

    /// The secrets that this node goes by.
    #[must_use]
    pub fn keyring(&self) -> &Arc<Keyring> {
        &self.keyring
    }

    /// Everything in the store as it is now, as a file that comes in pieces; writing goes on meanwhile. An error among them
    /// says that the file is not whole. Dropping the stream ends it.
    ///
    /// # Errors
    /// As [`get`](Self::get).
    pub async fn backup(
        &self,
    ) -> Result<(BackupHeader, impl futures_util::Stream<Item = std::io::Result<Bytes>> + Send + use<>), Error> {
        self.backup_boxed().await
    }

    fn backup_boxed(
        &self,
    ) -> BoxFuture<
        '_,
        Result<(BackupHeader, impl futures_util::Stream<Item = std::io::Result<Bytes>> + Send + use<>), Error>,
    > {
        Box::pin(self.node.backups.backup())
    }

    /// Puts a backup into a cluster that holds nothing yet, on all nodes, in one step.
    ///
    /// `policy` decides about the entries under [`RestoreOptions::counted`], and can leave entries of the backup out. Those
    /// entries are checked last just before the final step, not as part of it.
    ///
    /// If the future is dropped, it is in place or it is not.
    ///
    /// # Errors
    /// [`RestoreError`]; then nothing was changed, except if it is [`Error::OutcomeUnknown`].
    pub async fn restore(
        &self,
        pieces: impl futures_util::Stream<Item = std::io::Result<Bytes>> + Send,
        options: RestoreOptions,
        policy: Arc<dyn RestorePolicy>,
    ) -> Result<RestoreOutcome, RestoreError> {
        self.restore_boxed(pieces.boxed(), options, policy).await
    }

    fn restore_boxed<'a>(
        &'a self,
        pieces: BoxStream<'a, std::io::Result<Bytes>>,
        options: RestoreOptions,
        policy: Arc<dyn RestorePolicy>,
    ) -> BoxFuture<'a, Result<RestoreOutcome, RestoreError>> {
        Box::pin(self.node.backups.restore(pieces, options, policy, || self.feature_levels()))
    }

    /// Whether the state on this node descends from a restored backup or a rescue.
    #[must_use]
    pub fn was_recovered(&self) -> bool {
        self.node.view.state().meta.has_gap()
    }

    /// Follows the keys under a prefix, as applied on this node. Never waits for a quorum.
    #[must_use]
    pub fn watch(&self, prefix: &str) -> Watch {
        Watch::begin(Arc::clone(&self.node.view), prefix)
    }

    /// Follows what happens to the keys under a prefix, as applied on this node, from any revision of the history. Never
    /// waits for a quorum.
    ///
    /// # Errors
    /// [`WatchError::Compacted`] if what happened that early is no longer kept.
    pub fn follow(&self, prefix: &str, since: Since) -> Result<Follow, WatchError> {
        Follow::begin(Arc::clone(&self.node.view), prefix, since)
    }

    /// What of the history is kept on this node: everything that happened at this revision and later.
    ///
    /// # Errors
    /// Only if the node has failed.
    pub fn history_begins(&self) -> Result<Revision, Error> {
        self.node.reader.look(|view| {
            let state = view.state();
            crate::state::oldest(&state.records, state.meta.revision)
        })
    }

    /// Waits until every reachable member has applied `revision`; returns how many could not confirm it in time.
    pub async fn wait_applied_everywhere(&self, revision: Revision, timeout: Duration) -> usize {
        self.wait_applied_everywhere_boxed(revision, timeout).await
    }

    fn wait_applied_everywhere_boxed(&self, revision: Revision, timeout: Duration) -> BoxFuture<'_, usize> {
        Box::pin(async move {
            let node = &self.node;
            let others =
                node.raft.members().into_iter().filter(|(id, _)| *id != node.id() && node.book.is_reachable(*id));
            let asked = stream::iter(others.collect::<Vec<_>>()).map(|(id, peer)| async move {
                let timeout_ms = u64::try_from(timeout.as_millis()).unwrap_or(u64::MAX);
                let ask = Ask::Applied { revision, timeout_ms };
                matches!(node.links.ask(id, Some(&peer.address), ask, timeout).await, Ok(Answer::Applied(true)))
            });
            let missing = asked.buffer_unordered(CONFIRMATIONS_AT_ONCE).filter(|applied| std::future::ready(!applied));
            let here = async {
                let mut progress = node.view.progress();
                let applied = progress.wait_for(|progress| progress.revision >= revision);
                usize::from(!tokio::time::timeout(timeout, applied).await.is_ok_and(|applied| applied.is_ok()))
            };
            let (missing, here) = tokio::join!(missing.count(), here);
            missing + here
        })
    }

    /// Changes who belongs to the cluster, who votes, or who leads. Tried for up to fifteen seconds.
    ///
    /// # Errors
    /// [`Error::Membership`] says what speaks against it; nothing was changed then. If the future is dropped the
    /// change may or may not happen.
    pub async fn change_membership(&self, change: MemberChange) -> Result<(), Error> {
        self.change_membership_boxed(change).await
    }

    fn change_membership_boxed(&self, change: MemberChange) -> BoxFuture<'_, Result<(), Error>> {
        Box::pin(self.cluster.membership.change_membership(change))
    }

    /// Sets the scheduler that [`leave_if_unscheduled`](Self::leave_if_unscheduled) consults, on this node and on behalf
    /// of its peers. Only the first call has an effect.
    pub fn set_scheduler(&self, scheduler: Arc<dyn Scheduler>) {
        self.cluster.departure.set_scheduler(scheduler);
    }

    /// For a node that is about to stop: leaves the cluster if the scheduler will not start it again, so that the others
    /// keep their quorum. Returns whether it has left.
    ///
    /// # Errors
    /// As [`change_membership`](Self::change_membership).
    pub async fn leave_if_unscheduled(&self) -> Result<bool, Error> {
        self.leave_if_unscheduled_boxed().await
    }

    fn leave_if_unscheduled_boxed(&self) -> BoxFuture<'_, Result<bool, Error>> {
        Box::pin(self.cluster.departure.leave_if_unscheduled())
    }

    /// For a node that is about to stop: gives its vote to a current learner, if there is one, so that the other nodes keep
    /// their quorum. The node stays a member. Takes at most four seconds.
    pub async fn hand_over_vote(&self) {
        self.hand_over_vote_boxed().await;
    }

    fn hand_over_vote_boxed(&self) -> BoxFuture<'_, ()> {
        Box::pin(handover::before_stop(&self.node, &self.cluster.membership))
    }

    /// What this node waits for; `None` if it is ready or has failed. No I/O.
    #[must_use]
    pub fn wait(&self) -> Option<Wait> {
        if self.node.is_overdue() {
            return Some(watchdog::wait());
        }
        self.cluster.diagnostics.wait(&self.node)
    }

    /// When the majority of the voters is lost for good: goes on alone, with the data of this node, as a new cluster,
    /// whose identity is returned. What only the lost nodes had stored is lost, and they set their data aside should
    /// they come back, unless their cluster has worked on. The node then ends: see [`failed`](Self::failed) and [`remedy`](Self::remedy).
    ///
    /// # Errors
    /// [`Error::Rescue`] while a majority answers, or another survivor has more. If the future is dropped it may or
    /// may not happen.
    pub async fn rescue(&self) -> Result<ClusterId, Error> {
        self.rescue_boxed(false).await
    }

    /// As [`rescue`](Self::rescue), but a voter at whose address a node with another secret is up counts as lost.
    ///
    /// # Errors
    /// As [`rescue`](Self::rescue).
    pub async fn force_rescue(&self) -> Result<ClusterId, Error> {
        self.rescue_boxed(true).await
    }

    fn rescue_boxed(&self, force: bool) -> BoxFuture<'_, Result<ClusterId, Error>> {
        Box::pin(self.cluster.rescuer.rescue(force))
    }

    /// What helps the node, which has [`failed`](Self::failed).
    #[must_use]
    pub fn remedy(&self) -> Remedy {
        match self.node.lifecycle.ending.get() {
            Some(ending) if ending.restart => Remedy::Restart,
            Some(_) => Remedy::Decision,
            None => Remedy::Repair,
        }
    }

    /// What this node knows about itself; all but the revision may be some milliseconds old. No I/O.
    #[must_use]
    pub fn status(&self) -> Status {
        let progress = *self.node.view.progress().borrow();
        let published = self.node.lifecycle.status.borrow().clone();
        let mut status = Status { revision: progress.revision, applied: progress.applied, ..published };
        if self.node.is_overdue() {
            status.phase = Phase::Forming { waiting_for: watchdog::wait().to_string() };
        }
        status
    }

    /// The revision of the state on this node.
    #[must_use]
    pub fn revision(&self) -> Revision {
        self.node.view.progress().borrow().revision
    }

    /// Roughly the bytes of all keys and values, which are in memory; the history of changes is not counted.
    #[must_use]
    pub fn state_bytes(&self) -> usize {
        let state = self.node.view.state();
        let history = state::history_bytes(&state.records).unwrap_or_default();
        state.records.bytes().saturating_sub(usize::try_from(history).unwrap_or(usize::MAX))
    }

    /// What this node takes on its disk. Looks through the data directory.
    pub async fn footprint(&self) -> Footprint {
        let node = self.node.clone();
        blocking(move || Ok(Footprint::measure(&node.data_dir, &node.shelf))).await.unwrap_or_default()
    }

    /// To wait for a change, for example with `wait_for(|s| s.is_ready())`. If only the revision and the log indexes change,
    /// they can be read at once, but receivers are woken up to a second later.
    #[must_use]
    pub fn status_changes(&self) -> watch::Receiver<Status> {
        self.node.lifecycle.status.subscribe()
    }

    /// Completes, with the reason, when the node cannot go on and the process should be started anew. Never
    /// completes after an orderly [`shutdown`](Self::shutdown).
    pub fn failed(&self) -> impl Future<Output = String> + Send + 'static {
        let mut status = self.status_changes();
        async move {
            let failed = status.wait_for(|status| matches!(status.phase, Phase::Failed { .. })).await;
            match failed.map(|status| status.phase.clone()) {
                Ok(Phase::Failed { reason }) => reason,
                _ => std::future::pending().await,
            }
        }
    }

    /// Stops the node: hands leadership over if it can, flushes, closes the port and releases the data directory.
    pub async fn shutdown(&self) {
        self.stop_node().await;
        self.node.topics.clear();
        if let Some(stopped) = self.node.stopped.get() {
            stopped.stop.cancel();
        }
    }

    fn stop_node(&self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            let node = &self.node;
            if node.lifecycle.stop.is_cancelled() {
                return node.lifecycle.tracker.wait().await;
            }
            self.cluster.membership.transfer_leadership().await;
            node.lifecycle.stop.cancel();
            if let Err(error) = node.raft.shutdown().await {
                tracing::warn!(%error, "Raft did not shut down cleanly");
            }
            node.lifecycle.tracker.close();
            if tokio::time::timeout(STOP_PATIENCE, node.lifecycle.tracker.wait()).await.is_err() {
                tracing::warn!(tasks = node.lifecycle.tracker.len(), "some tasks did not stop in time");
            }
            node.view.feeds().close();
            node.log.close().await;
            let closing = node.clone();
            let close = move || {
                // openraft does not wait for a snapshot that is being written.
                closing.shelf.close();
                closing.persisting.finish()
            };
            if let Err(error) = blocking(close).await {
                tracing::warn!(%error, "cannot save the checkpoint; the next start replays the log");
            }
            drop(node.lock.lock().unwrap_or_else(PoisonError::into_inner).take());
        })
    }
}

#[cfg(test)]
#[path = "store_test.rs"]
mod tests;
