//! The state machine as openraft drives it.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use futures_util::{FutureExt, Stream, StreamExt};
use openraft::storage::{ApplyResponder, EntryResponder, RaftSnapshotBuilder, RaftStateMachine};
use openraft::{EntryPayload, OptionalSend};

use super::{Activity, LogEntry, LogId, Snapshot, SnapshotMeta, StoredMembership, Types};
use crate::disk::is_full;
use crate::runtime::{blocking, computing};
use crate::snapshot::{LogMeter, Shelf, SnapshotFile, SnapshotHeader};
use crate::state::{Applier, Tree, effort};
use crate::types::command::Replies;
use crate::types::log::{LogIdForm, StoredMembershipForm};
use crate::view::feed::Sleepers;
use crate::view::{State, View};

/// Entries that are applied together, unless their requests are more than [`BATCH_REQUESTS_MAX`]. Both keep the time small in
/// which a batch occupies the store's thread.
const BATCH_ENTRIES_MAX: usize = 256;
const BATCH_REQUESTS_MAX: usize = 1024;

/// A batch of more [`effort`] is applied by another thread: heartbeats do not wait for it.
const HERE_EFFORT_MAX: usize = 256 << 10;

/// More followers are woken only when the replies are on their way: a writer would wait in line behind all of them.
const WOKEN_AT_ONCE_MAX: usize = 100;

/// Between attempts at a snapshot on a disk that is full: at least so long, and so many times as long as the last one
/// took, since each fills what room the log had left.
const ROOM_PAUSE: Duration = Duration::from_secs(1);
const ROOM_PAUSE_FACTOR: u32 = 20;

type Work = (LogEntry, Option<ApplyResponder<Types>>);

/// Applies the log to the view and takes snapshots of it.
pub(crate) struct Machine {
    view: Arc<View>,
    shelf: Arc<Shelf>,
    meter: Arc<LogMeter>,
    activity: Arc<Activity>,
}

impl Machine {
    pub(crate) fn new(view: Arc<View>, shelf: Arc<Shelf>, meter: Arc<LogMeter>, activity: Arc<Activity>) -> Self {
        Self { view, shelf, meter, activity }
    }

    async fn apply_batch(&self, batch: Vec<Work>) -> io::Result<()> {
        let (entries, responders): (Vec<_>, Vec<_>) = batch.into_iter().unzip();
        for entry in &entries {
            self.meter.applied(entry.log_id.index, weight(entry));
        }
        let is_proposer = responders.iter().any(Option::is_some);
        let (replies, sleepers) = if takes_long(&self.view, &entries) {
            let view = Arc::clone(&self.view);
            let activity = Arc::clone(&self.activity);
            computing(move || apply_entries(&view, &activity, entries, is_proposer)).await?
        } else {
            apply_entries(&self.view, &self.activity, entries, is_proposer)?
        };
        for (responder, replies) in responders.into_iter().zip(replies) {
            if let Some(responder) = responder {
                responder.send(replies);
            }
        }
        if sleepers.count() > WOKEN_AT_ONCE_MAX {
            tokio::task::yield_now().await;
        }
        Ok(())
    }
}

fn apply_entries(
    view: &View,
    activity: &Activity,
    entries: Vec<LogEntry>,
    is_proposer: bool,
) -> io::Result<(Vec<Replies>, Sleepers)> {
    let mut all_replies = Vec::with_capacity(entries.len());
    // Only this machine writes, one batch after the other, so what is read here cannot change before the commit.
    let state = view.state();
    let mut applier = Applier::new(&state.records, state.meta.clone());
    let mut events = Some(Vec::new());
    for entry in entries {
        let log_id = LogIdForm::from(&entry.log_id);
        debug_assert!(applier.meta.applied.is_none_or(|applied| applied.index < log_id.index), "entries come in order");
        let mut replies = Replies::new();
        match entry.payload {
            EntryPayload::Blank => {}
            EntryPayload::Normal(requests) => {
                let applied = applier.apply(&log_id, &requests)?;
                replies = applied.replies;
                match &mut events {
                    _ if applied.replaced => events = None,
                    Some(events) => events.extend(applied.events),
                    None => {}
                }
            }
            EntryPayload::Membership(membership) => {
                let stored = StoredMembership::new(Some(entry.log_id), membership);
                applier.meta.membership = Arc::new(StoredMembershipForm::from(&stored));
            }
        }
        applier.meta.applied = Some(log_id);
        all_replies.push(replies);
    }
    let (records, meta) = applier.finish()?;
    activity.record_applied(events.as_deref(), meta.applied, is_proposer);
    Ok((all_replies, view.commit(records, meta, events)))
}

impl RaftStateMachine<Types> for Machine {
    type SnapshotData = SnapshotFile;
    type SnapshotBuilder = Builder;

    async fn applied_state(&mut self) -> io::Result<(Option<LogId>, StoredMembership)> {
        let state = self.view.state();
        let membership = (*state.meta.membership).clone().try_into().map_err(io::Error::other)?;
        Ok((state.meta.applied.map(LogId::from), membership))
    }

    async fn apply<Strm>(&mut self, entries: Strm) -> io::Result<()>
    where
        Strm: Stream<Item = io::Result<EntryResponder<Types>>> + Unpin + OptionalSend,
    {
        // It is asked again after its end, when the last batch was applied.
        let mut entries = entries.fuse();
        let mut batch: Vec<Work> = Vec::new();
        let mut requests = 0;
        loop {
            // What is ready goes into one batch; nobody waits for a batch to fill.
            let ready = if batch.is_empty() { entries.next().await } else { entries.next().now_or_never().flatten() };
            match ready {
                Some(work) => {
                    let work = work?;
                    if let EntryPayload::Normal(carried) = &work.0.payload {
                        requests += carried.0.len();
                    }
                    batch.push(work);
                }
                None if batch.is_empty() => return Ok(()),
                None => self.apply_batch(std::mem::take(&mut batch)).await?,
            }
            if batch.len() >= BATCH_ENTRIES_MAX || requests >= BATCH_REQUESTS_MAX {
                requests = 0;
                self.apply_batch(std::mem::take(&mut batch)).await?;
                tokio::task::yield_now().await;
            }
        }
    }

    async fn get_snapshot_builder(&mut self) -> Builder {
        Builder { shelf: Arc::clone(&self.shelf), view: Arc::clone(&self.view), state: Some(self.view.state()) }
    }

    async fn install_snapshot(&mut self, meta: &SnapshotMeta, snapshot: SnapshotFile) -> io::Result<()> {
        let view = Arc::clone(&self.view);
        let shelf = Arc::clone(&self.shelf);
        let expected = meta.last_log_id.as_ref().map(LogIdForm::from);
        blocking(move || {
            // Reads go on in the state from before until the new one takes its place as a whole.
            let mut records = Tree::default();
            let header = snapshot.read(&mut |key, value| records.insert(key, value))?;
            if header.meta.applied != expected {
                return Err(io::Error::new(io::ErrorKind::InvalidData, "the snapshot does not match its metadata"));
            }
            // Durable before the state is touched: it is what the state is rebuilt from if this is cut short.
            shelf.put(&snapshot, &header)?;
            view.replace(records, header.meta);
            Ok(())
        })
        .await
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<Snapshot>> {
        self.shelf.newest().map(|(header, file)| announced(&header, file)).transpose()
    }
}

fn takes_long(view: &View, entries: &[LogEntry]) -> bool {
    let state = view.state();
    let mut requests = entries.iter().flat_map(|entry| match &entry.payload {
        EntryPayload::Normal(requests) => &requests.0[..],
        EntryPayload::Blank | EntryPayload::Membership(_) => &[],
    });
    let left =
        requests.try_fold(HERE_EFFORT_MAX, |left, request| left.checked_sub(effort(&state.records, &request.command)));
    left.is_none()
}

/// Roughly the bytes of an entry in the log.
fn weight(entry: &LogEntry) -> u64 {
    const OVERHEAD: usize = 64;
    let carried = match &entry.payload {
        EntryPayload::Normal(requests) => requests.0.iter().map(|request| request.command.weight()).sum(),
        EntryPayload::Blank | EntryPayload::Membership(_) => 0,
    };
    (OVERHEAD + carried) as u64
}

/// Writes a snapshot while applying goes on.
pub(crate) struct Builder {
    shelf: Arc<Shelf>,
    view: Arc<View>,
    /// For the first attempt. Later ones take the newest: somebody may have deleted what there was no room for.
    state: Option<Arc<State>>,
}

impl RaftSnapshotBuilder<Types> for Builder {
    type SnapshotData = SnapshotFile;

    async fn build_snapshot(&mut self) -> io::Result<Snapshot> {
        let mut told = false;
        loop {
            let began = tokio::time::Instant::now();
            match self.write().await {
                // For openraft a failure would be the end of the node. Meanwhile the log is not trimmed.
                Err(error) if is_full(&error) => {
                    if !told {
                        tracing::warn!(%error, "not enough disk space for a snapshot; retrying until space is freed");
                    }
                    told = true;
                    tokio::time::sleep(ROOM_PAUSE.max(began.elapsed() * ROOM_PAUSE_FACTOR)).await;
                }
                written => return written,
            }
        }
    }
}

impl Builder {
    async fn write(&mut self) -> io::Result<Snapshot> {
        // It goes with the work: whoever lets go of it last frees all that was overwritten meanwhile.
        let state = self.state.take().unwrap_or_else(|| self.view.state());
        let shelf = Arc::clone(&self.shelf);
        blocking(move || {
            let header = SnapshotHeader { meta: state.meta.clone() };
            let file = shelf.write(&header, state.records.range(&[]))?;
            announced(&header, file)
        })
        .await
    }
}

/// A snapshot as openraft wants to hear of it.
pub(crate) fn announced(header: &SnapshotHeader, file: SnapshotFile) -> io::Result<Snapshot> {
    let last_membership = (*header.meta.membership).clone().try_into().map_err(io::Error::other)?;
    let meta = SnapshotMeta { last_log_id: header.meta.applied.map(LogId::from), last_membership };
    Ok(Snapshot { meta, snapshot: file })
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::path::{Path, PathBuf};
    use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
    use std::sync::{Condvar, Mutex};

    use bytes::Bytes;
    use futures_util::stream;

    use super::*;
    use crate::disk::{Disk, File, RealDisk, SimulatedDisk};
    use crate::state::Meta;
    use crate::types::command::{Command, Request, Requests};
    use crate::types::txn::{Op, Txn};

    /// A disk whose syncs wait until it is opened.
    #[derive(Debug)]
    struct Gated(Arc<Gate>);

    #[derive(Debug, Default)]
    struct Gate {
        open: Mutex<bool>,
        changed: Condvar,
        /// Nothing can be written.
        full: AtomicBool,
        refused: AtomicUsize,
    }

    #[derive(Debug)]
    struct GatedFile(Arc<dyn File>, Arc<Gate>);

    impl Disk for Gated {
        fn create_dir(&self, dir: &Path) -> io::Result<()> {
            RealDisk.create_dir(dir)
        }
        fn list(&self, dir: &Path) -> io::Result<Vec<PathBuf>> {
            RealDisk.list(dir)
        }
        fn create(&self, path: &Path) -> io::Result<Arc<dyn File>> {
            Ok(Arc::new(GatedFile(RealDisk.create(path)?, Arc::clone(&self.0))))
        }
        fn open(&self, path: &Path) -> io::Result<Arc<dyn File>> {
            RealDisk.open(path)
        }
        fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
            RealDisk.rename(from, to)
        }
        fn remove(&self, path: &Path) -> io::Result<()> {
            RealDisk.remove(path)
        }
        fn sync_dir(&self, dir: &Path) -> io::Result<()> {
            RealDisk.sync_dir(dir)
        }
        fn free_bytes(&self, dir: &Path) -> io::Result<u64> {
            RealDisk.free_bytes(dir)
        }
    }

    impl File for GatedFile {
        fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
            self.0.read_at(buffer, offset)
        }
        fn write_at(&self, bytes: &[u8], offset: u64) -> io::Result<usize> {
            if self.1.full.load(Ordering::Relaxed) {
                self.1.refused.fetch_add(1, Ordering::Relaxed);
                return Err(io::ErrorKind::StorageFull.into());
            }
            self.0.write_at(bytes, offset)
        }
        fn sync(&self) -> io::Result<()> {
            drop(self.1.changed.wait_while(self.1.open.lock().unwrap(), |open| !*open).unwrap());
            self.0.sync()
        }
        fn len(&self) -> io::Result<u64> {
            self.0.len()
        }
    }

    fn machine(disk: impl Disk, dir: &Path) -> (Machine, Arc<View>) {
        let shelf = Arc::new(Shelf::open(Arc::new(disk), dir).unwrap());
        let view = View::new(Tree::default(), Meta::default());
        let activity = Arc::new(Activity::open(&SimulatedDisk::new(), Path::new("/"), |_| false));
        (Machine::new(Arc::clone(&view), shelf, Arc::new(LogMeter::new(0, 0)), activity), view)
    }

    fn put(index: u64, key: &str) -> io::Result<EntryResponder<Types>> {
        let value = Bytes::from(vec![b'v'; 100_000]);
        let op = Op::Put { key: key.parse().unwrap(), value, lease: None };
        entry(index, Command::Txn(Txn { success: vec![op], ..Txn::default() }))
    }

    fn entry(index: u64, command: Command) -> io::Result<EntryResponder<Types>> {
        let request = Request { origin: 1, sequence: index, settled_below: index, command };
        let log_id = LogId::from(LogIdForm { term: 1, node: 1, index });
        Ok((LogEntry { log_id, payload: EntryPayload::Normal(Requests([request].into())) }, None))
    }

    #[tokio::test]
    async fn what_may_take_long_leaves_the_thread_to_others() {
        let dir = tempfile::tempdir().unwrap();
        let (mut machine, view) = machine(RealDisk, dir.path());
        assert!(machine.apply(stream::iter([put(1, "small")])).now_or_never().is_some());
        let sweeping = vec![entry(2, Command::LeaseRevoke { id: crate::LeaseId(1) })];
        let get = Op::Get { key: "large".parse().unwrap() };
        let reading = vec![entry(9, Command::Txn(Txn { success: vec![get; 3], ..Txn::default() }))];
        for entries in [sweeping, (3..9).map(|n| put(n, "large")).collect(), reading] {
            let mut applying = std::pin::pin!(machine.apply(stream::iter(entries)));
            {
                // It can't come to its end meanwhile.
                let _at_rest = view.unsaved();
                assert!(applying.as_mut().now_or_never().is_none());
            }
            applying.await.unwrap();
        }
        assert_eq!(view.progress().borrow().applied, Some(9));
    }

    #[tokio::test]
    async fn a_crowd_of_followers_is_woken_after_others_had_their_turn() {
        let dir = tempfile::tempdir().unwrap();
        let (mut machine, view) = machine(RealDisk, dir.path());
        let crowd: Vec<_> = (0..=WOKEN_AT_ONCE_MAX).map(|_| view.feeds().join("")).collect();
        let mut applying = std::pin::pin!(machine.apply(stream::iter([put(1, "a")])));
        assert!(applying.as_mut().now_or_never().is_none());
        assert_eq!((view.progress().borrow().applied, *crowd[0].end().borrow()), (Some(1), 0));
        applying.await.unwrap();
        assert_eq!(*crowd[0].end().borrow(), 1);
    }

    #[tokio::test]
    async fn entries_are_applied_and_read_while_a_snapshot_is_written() {
        let dir = tempfile::tempdir().unwrap();
        let gate = Arc::new(Gate::default());
        let (mut machine, view) = machine(Gated(Arc::clone(&gate)), dir.path());
        machine.apply(stream::iter((1..100).map(|n| put(n, &format!("before/{n}"))))).await.unwrap();

        let mut builder = machine.get_snapshot_builder().await;
        let building = tokio::spawn(async move { builder.build_snapshot().await });
        // The snapshot cannot come to its end, and yet this does.
        machine.apply(stream::iter((100..200).map(|n| put(n, &format!("after/{n}"))))).await.unwrap();
        assert!(view.entry("after/199").unwrap().0.is_some());
        assert!(!building.is_finished() && view.progress().borrow().applied == Some(199));

        *gate.open.lock().unwrap() = true;
        gate.changed.notify_all();
        let snapshot = building.await.unwrap().unwrap();
        assert_eq!(snapshot.meta.last_log_id.unwrap().index, 99);
        let mut entries = 0;
        snapshot
            .snapshot
            .read(&mut |key, _| {
                assert!(!key.starts_with(b"kafter"));
                entries += usize::from(key.starts_with(b"k"));
            })
            .unwrap();
        assert_eq!(entries, 99);
    }

    #[tokio::test(start_paused = true)]
    async fn a_snapshot_that_finds_no_room_is_of_the_present_state_once_there_is_some() {
        let dir = tempfile::tempdir().unwrap();
        let gate = Arc::new(Gate::default());
        *gate.open.lock().unwrap() = true;
        gate.full.store(true, Ordering::Relaxed);
        let (mut machine, _) = machine(Gated(Arc::clone(&gate)), dir.path());
        machine.apply(stream::iter((1..10).map(|n| put(n, &format!("{n}"))))).await.unwrap();

        let mut builder = machine.get_snapshot_builder().await;
        let building = tokio::spawn(async move { builder.build_snapshot().await });
        let refused_again = async || {
            let before = gate.refused.load(Ordering::Relaxed);
            while gate.refused.load(Ordering::Relaxed) == before {
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
        };
        refused_again().await;
        // It might be a deletion, without which there never is any.
        machine.apply(stream::iter([put(10, "meanwhile")])).await.unwrap();
        refused_again().await;
        assert!(!building.is_finished() && machine.shelf.newest().is_none());
        gate.full.store(false, Ordering::Relaxed);
        let snapshot = building.await.unwrap().unwrap();
        assert_eq!(snapshot.meta.last_log_id.unwrap().index, 10);
        assert_eq!(RealDisk.list(dir.path()).unwrap().len(), 1, "what was begun in vain is gone");
    }
}
