//! The handle to the log.

use std::io;
use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread::JoinHandle;
use std::time::Duration;

use tokio::sync::{Notify, mpsc, oneshot};

use super::index::{Found, Index};
use super::record::{Record, State};
use super::recovery;
use super::sync_times::SyncTimes;
use super::watermark::{self, Watermark, WatermarkFile};
use super::writer::{self, Done, Job, Writer};
use crate::disk::Disk;
use crate::runtime::blocking;
use crate::types::error::StartError;
use crate::types::log::{EntryForm, LogIdForm};

/// While more than this waits to be written, [`Wal::room`] waits.
const WAITING_BYTES_MAX: usize = 64 << 20;

/// Entries with more requests are written by the log's thread: so many have come at once that more will, and these are
/// then gathered.
const HERE_REQUESTS_MAX: usize = 4;

/// A vote or the like, roughly.
const RECORD_BYTES: usize = 64;

/// Who writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Driver {
    /// A thread of its own, since a sync takes its time.
    Thread,
    /// A task of the runtime in which the log is opened: for a disk that does not block.
    Task,
}

/// Sizes.
#[derive(Clone, Copy, Debug)]
pub(super) struct Options {
    /// A segment is closed once it is this long.
    pub(super) segment_bytes: u64,
    /// Space is filled with zeros ahead of the end up to multiples of this.
    pub(super) fill_bytes: u64,
    /// The newest entries stay in memory as long as they don't weigh more. No more than a purge leaves, so that none has
    /// to free many while everybody waits.
    pub(super) warm_bytes: usize,
}

impl Default for Options {
    fn default() -> Self {
        Self { segment_bytes: 16 << 20, fill_bytes: 1 << 20, warm_bytes: 8 << 20 }
    }
}

/// What the writer and the others share.
pub(super) struct Shared {
    index: Mutex<Index>,
    pub(super) watermark: WatermarkFile,
    /// There was no room for the last write.
    pub(super) is_full: AtomicBool,
    /// The last write took long.
    pub(super) is_slow: AtomicBool,
    pub(super) sync_times: SyncTimes,
    waiting_bytes: AtomicUsize,
    settled_batches: AtomicU64,
    settled: Notify,
}

impl Shared {
    /// Held briefly, never while waiting for the disk.
    pub(super) fn index(&self) -> MutexGuard<'_, Index> {
        self.index.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// So much was written, or has failed.
    pub(super) fn settle(&self, bytes: usize) {
        self.waiting_bytes.fetch_sub(bytes, Ordering::AcqRel);
        self.settled_batches.fetch_add(1, Ordering::Relaxed);
        self.settled.notify_waiters();
    }
}

/// The log of one node. Clones are the same log; when the last is dropped, what was handed over is still written.
#[derive(Clone)]
pub(crate) struct Wal(Arc<Inner>);

struct Inner {
    shared: Arc<Shared>,
    driver: Driver,
    writer: Arc<Mutex<Writer>>,
    /// Nothing else is kept waiting by whoever appends.
    may_block: AtomicBool,
    /// Taken when the log is closed.
    jobs: Mutex<Option<mpsc::UnboundedSender<Job>>>,
    thread: Mutex<Option<JoinHandle<()>>>,
}

impl Wal {
    /// Opens or creates the log in a directory, whose parent exists. Blocking.
    ///
    /// # Errors
    /// [`StartError::Damaged`] if anything is wrong with it except for an end that was not written whole.
    pub(crate) fn open(disk: Arc<dyn Disk>, dir: &Path, driver: Driver) -> Result<Self, StartError> {
        Self::open_with(disk, dir, driver, Options::default())
    }

    pub(super) fn open_with(
        disk: Arc<dyn Disk>,
        dir: &Path,
        driver: Driver,
        options: Options,
    ) -> Result<Self, StartError> {
        let (index, tail) = recovery::open(&*disk, dir, options)?;
        let first = Watermark { is_joining: index.last().is_none(), ..Watermark::default() };
        let found = Watermark::read(&*disk, dir).unwrap_or(first);
        let watermark =
            WatermarkFile::open(&*disk, dir, Watermark { sequence: tail.sequence, vote: tail.state.vote, ..found })
                .map_err(|source| StartError::Io { path: watermark::path(dir), source })?;
        let shared = Arc::new(Shared {
            watermark,
            index: Mutex::new(index),
            is_full: AtomicBool::new(false),
            is_slow: AtomicBool::new(true),
            sync_times: SyncTimes::default(),
            waiting_bytes: AtomicUsize::new(0),
            settled_batches: AtomicU64::new(0),
            settled: Notify::new(),
        });
        let (sender, jobs) = mpsc::unbounded_channel();
        let writer = Arc::new(Mutex::new(Writer::new(disk, dir, options, Arc::clone(&shared), tail)));
        let of_driver = Arc::clone(&writer);
        let mut thread = None;
        match driver {
            Driver::Thread => {
                let running = std::thread::Builder::new().name("roo-wal".to_owned());
                let running = running.spawn(move || writer::run_blocking(&of_driver, jobs));
                thread = Some(running.map_err(|source| StartError::Io { path: dir.to_owned(), source })?);
            }
            Driver::Task => drop(tokio::spawn(writer::run(of_driver, jobs))),
        }
        let (jobs, thread, may_block) = (Mutex::new(Some(sender)), Mutex::new(thread), AtomicBool::new(false));
        Ok(Self(Arc::new(Inner { shared, driver, writer, may_block, jobs, thread })))
    }

    /// Votes, and where the log begins and ends, as they will be when all is written.
    pub(crate) fn state(&self) -> State {
        self.0.shared.index().state()
    }

    /// The last entry, here or purged.
    pub(crate) fn last(&self) -> Option<LogIdForm> {
        self.0.shared.index().last()
    }

    /// The ID of the entry at `index`, if it is here or is the last purged one.
    pub(crate) fn id_at(&self, index: u64) -> Option<LogIdForm> {
        self.0.shared.index().id_at(index)
    }

    /// Whether [`append`](Self::append) may wait for the disk, if that is swift: for a single small write it saves two
    /// threads from waking each other. Not if others could go on meanwhile.
    pub(crate) fn let_block(&self, may_block: bool) {
        self.0.may_block.store(may_block, Ordering::Relaxed);
    }

    /// Adds entries, which can be read at once; `done` is told when they are durable. They are written even if nobody
    /// waits.
    ///
    /// # Errors
    /// If they do not follow the last entry: then `done` is told, too, and some of them may have been added.
    pub(crate) fn append(&self, entries: Vec<EntryForm>, done: Done) -> io::Result<()> {
        let requests: usize = entries.iter().map(|entry| entry.payload.requests()).sum();
        let mut index = self.0.shared.index();
        let mut ticket = None;
        let mut bytes = 0;
        for entry in &entries {
            bytes += entry.payload.weight();
            let given = index.append(entry.clone())?;
            ticket.get_or_insert(given);
        }
        let records = entries.into_iter().map(Record::Entry).collect();
        let job = Job { records, ticket: ticket.unwrap_or(0), bytes, done: Some(done), is_last: false };
        // Both under the lock of the index, so that the writer gets everything in its order.
        let Some(mut writer) = (requests <= HERE_REQUESTS_MAX).then(|| self.idle_writer()).flatten() else {
            self.send(job);
            return Ok(());
        };
        self.0.shared.waiting_bytes.fetch_add(job.bytes, Ordering::AcqRel);
        drop(index);
        if !writer.write_here(job) {
            // Its thread has to try again.
            self.send(Job { records: Vec::new(), ticket: 0, bytes: 0, done: None, is_last: false });
        }
        Ok(())
    }

    /// The writer, if it has nothing to do and whoever asks may wait for the disk.
    fn idle_writer(&self) -> Option<MutexGuard<'_, Writer>> {
        let Inner { shared, driver, writer, may_block, .. } = &*self.0;
        let may = match driver {
            Driver::Thread => may_block.load(Ordering::Relaxed) && !shared.is_slow.load(Ordering::Relaxed),
            // A simulation is to see both.
            Driver::Task => fastrand::bool(),
        };
        let is_idle = may && shared.waiting_bytes.load(Ordering::Acquire) == 0;
        is_idle.then(|| writer.try_lock().ok()).flatten().filter(|writer| !writer.has_ended)
    }

    /// Writes a vote, truncates or purges; returns when it is durable. It happens even if the future is dropped.
    ///
    /// # Errors
    /// If the log has failed or was closed.
    pub(crate) async fn change(&self, record: Record) -> io::Result<()> {
        let (done, outcome) = waiter();
        {
            let mut index = self.0.shared.index();
            index.change(&record);
            self.send(Job { records: vec![record], ticket: 0, bytes: RECORD_BYTES, done: Some(done), is_last: false });
        }
        outcome.await.map_err(|_| stopped())?
    }

    /// Goes into the watermark at once, and into the log with the next frame.
    pub(crate) fn set_committed(&self, committed: LogIdForm) {
        self.0.shared.index().change(&Record::Committed(committed));
        self.watermark().update(|watermark| watermark.committed = Some(committed));
    }

    pub(crate) fn watermark(&self) -> &WatermarkFile {
        &self.0.shared.watermark
    }

    /// Returns when everything that was appended so far is durable.
    pub(crate) async fn flush(&self) -> io::Result<()> {
        let (done, outcome) = waiter();
        self.send(Job { records: Vec::new(), ticket: 0, bytes: 0, done: Some(done), is_last: false });
        outcome.await.map_err(|_| stopped())?
    }

    /// The entries from `from` to before `to`, as long as they are not more than about `bytes_max`, but at least one.
    /// Those that are not in memory any more are read from the disk.
    ///
    /// # Errors
    /// If they cannot be read, with the name of the file and the place.
    pub(crate) async fn read(&self, from: u64, to: u64, bytes_max: usize) -> io::Result<Vec<EntryForm>> {
        let found = self.0.shared.index().find(from, to, bytes_max);
        let is_warm = found.iter().all(|entry| matches!(entry, Found::Here(_)));
        let read = || found.into_iter().map(Found::entry).collect();
        if is_warm || self.0.driver == Driver::Task { read() } else { blocking(read).await }
    }

    /// Waits while too much is on its way to the disk.
    pub(crate) async fn room(&self) {
        loop {
            let settled = self.0.shared.settled.notified();
            if self.0.shared.waiting_bytes.load(Ordering::Acquire) <= WAITING_BYTES_MAX {
                return;
            }
            settled.await;
        }
    }

    /// Whether nothing waits to be written.
    pub(crate) fn is_idle(&self) -> bool {
        self.0.shared.waiting_bytes.load(Ordering::Acquire) == 0
    }

    /// How many batches were written, or have failed.
    pub(crate) fn settled_batches(&self) -> u64 {
        self.0.shared.settled_batches.load(Ordering::Relaxed)
    }

    /// Whether there was no room on the disk for the last write. It is tried again until there is.
    pub(crate) fn is_full(&self) -> bool {
        self.0.shared.is_full.load(Ordering::Acquire)
    }

    /// See [`SyncTimes::slow_median`].
    pub(crate) fn slow_sync_time(&self) -> Option<Duration> {
        self.0.shared.sync_times.slow_median()
    }

    /// Returns when everything is written and the files are not used any more, except to be read. What comes later fails.
    pub(crate) async fn close(&self) {
        let (done, outcome) = waiter();
        self.send(Job { records: Vec::new(), ticket: 0, bytes: 0, done: Some(done), is_last: true });
        self.0.jobs.lock().unwrap_or_else(PoisonError::into_inner).take();
        // An error: it was closed before, or had failed.
        drop(outcome.await);
    }

    fn send(&self, job: Job) {
        self.0.shared.waiting_bytes.fetch_add(job.bytes, Ordering::AcqRel);
        let jobs = self.0.jobs.lock().unwrap_or_else(PoisonError::into_inner);
        let refused = match jobs.as_ref() {
            Some(jobs) => jobs.send(job).err().map(|refused| refused.0),
            None => Some(job),
        };
        if let Some(job) = refused {
            self.0.shared.settle(job.bytes);
            if let Some(done) = job.done {
                done(Err(stopped()));
            }
        }
    }
}

impl Drop for Inner {
    fn drop(&mut self) {
        self.jobs.get_mut().unwrap_or_else(PoisonError::into_inner).take();
        let thread = self.thread.get_mut().unwrap_or_else(PoisonError::into_inner).take();
        if let Some(thread) = thread {
            // It does not panic; and if it did, that was said.
            drop(thread.join());
        }
    }
}

impl Found {
    pub(super) fn entry(self) -> io::Result<EntryForm> {
        match self {
            Self::Here(entry) => Ok(entry),
            Self::On(log_id, place) => place.read(log_id),
        }
    }
}

fn waiter() -> (Done, oneshot::Receiver<io::Result<()>>) {
    let (sender, receiver) = oneshot::channel();
    // Whoever asked may have gone.
    (Box::new(|outcome| drop(sender.send(outcome))), receiver)
}

fn stopped() -> io::Error {
    io::Error::new(io::ErrorKind::NotConnected, "the log was closed")
}
