//! A queue of body bytes: in memory up to 64 KiB, and in an unlinked file beyond that.

use std::cell::Cell;
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::PathBuf;
use std::pin::Pin;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll, ready};
use std::time::{Duration, Instant};

use arc_swap::ArcSwapOption;
use bytes::{Bytes, BytesMut};
use tokio::sync::Semaphore;
use tokio::task::JoinHandle;

use super::budget::Budget;
use super::descriptors::outside_reserve;

/// What one body keeps in memory.
pub(crate) const MEMORY_BYTES_MAX: usize = 64 * 1024;

/// What all bodies keep in memory, unless the budget is small.
const NODE_MEMORY_BYTES_MAX: u64 = 64 << 20;

/// Less than this is not worth a file, even if the node's memory for bodies is used up.
const FILE_BYTES_MIN: usize = 4 * 1024;

const TMPFS_MAGIC: rustix::fs::FsWord = 0x0102_1994;
const WARNING_INTERVAL: Duration = Duration::from_secs(60);

thread_local! {
    /// Limits the blocking threads of a worker.
    static THREADS: Arc<Semaphore> = Arc::new(Semaphore::new(4));
    static WARNED_AT: Cell<Option<Instant>> = const { Cell::new(None) };
}

/// Where files are created.
pub(crate) struct Disk {
    pub(crate) directory: PathBuf,
    pub(crate) bytes_max: u64,
    /// Free space that is left to others.
    pub(crate) reserve: u64,
}

/// The limits and the usage of all spools of a node.
pub(crate) struct Storage {
    pub(crate) disk: ArcSwapOption<Disk>,
    budget: Arc<Budget>,
    files_max: u64,
    files: AtomicU64,
    memory_bytes: AtomicU64,
    disk_bytes: AtomicU64,
}

impl Storage {
    pub(crate) fn new(budget: Arc<Budget>, files_max: u64) -> Storage {
        let [files, memory_bytes, disk_bytes] = <[AtomicU64; 3]>::default();
        Storage { disk: ArcSwapOption::empty(), budget, files_max, files, memory_bytes, disk_bytes }
    }

    pub(crate) fn memory_bytes(&self) -> u64 {
        self.memory_bytes.load(Relaxed)
    }

    pub(crate) fn disk_bytes(&self) -> u64 {
        self.disk_bytes.load(Relaxed)
    }

    fn budget_share(&self) -> u64 {
        self.budget.limit() as u64 / 4
    }
}

/// Why a spool takes no more. What it holds can still be read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Full {
    /// The node's limit of bytes or files is reached.
    Limit,
    /// There is no disk, or it is full or cannot be written.
    Disk,
}

fn add_within(count: &AtomicU64, more: u64, max: u64) -> Result<(), Full> {
    let add = |count: u64| count.checked_add(more).filter(|sum| *sum <= max);
    count.fetch_update(Relaxed, Relaxed, add).map(drop).map_err(|_| Full::Limit)
}

/// A file and its share of the node's limits. Its methods block, and so does dropping it.
struct SpoolFile {
    storage: Arc<Storage>,
    disk: Arc<Disk>,
    reserved: AtomicU64,
    file: OnceLock<File>,
}

impl SpoolFile {
    fn write(&self, bytes: &[u8], at: u64) -> io::Result<()> {
        let file = match self.file.get() {
            Some(file) => file,
            None => tempfile::tempfile_in(&self.disk.directory)
                .and_then(outside_reserve)
                .map(|file| self.file.get_or_init(|| file))?,
        };
        let space = rustix::fs::fstatvfs(file)?;
        if space.f_bavail.saturating_mul(space.f_frsize) < self.disk.reserve.saturating_add(bytes.len() as u64) {
            return Err(io::Error::other(format!("less than {} MiB are free", self.disk.reserve >> 20)));
        }
        if self.storage.disk_bytes() > self.storage.budget_share() && rustix::fs::fstatfs(file)?.f_type == TMPFS_MAGIC {
            return Err(io::Error::other("the directory is a tmpfs, and its share of the memory is used up"));
        }
        file.write_all_at(bytes, at)
    }

    fn read(&self, length: usize, at: u64) -> io::Result<BytesMut> {
        let mut bytes = BytesMut::zeroed(length);
        self.file.get().ok_or(io::ErrorKind::NotFound)?.read_exact_at(&mut bytes, at)?;
        Ok(bytes)
    }
}

impl Drop for SpoolFile {
    fn drop(&mut self) {
        self.file.take();
        self.storage.disk_bytes.fetch_sub(*self.reserved.get_mut(), Relaxed);
        self.storage.files.fetch_sub(1, Relaxed);
    }
}

type Job<T> = JoinHandle<io::Result<T>>;

/// Runs to its end without being polled, so a stalled transfer holds no thread.
fn spawn<T: Send + 'static>(job: impl FnOnce() -> io::Result<T> + Send + 'static) -> Job<T> {
    let threads = THREADS.with(Arc::clone);
    tokio::spawn(async move {
        let _permit = threads.acquire().await;
        tokio::task::spawn_blocking(job).await?
    })
}

/// In order, it holds the file from `read` to `written`, then `writing` or `memory`.
pub(crate) struct Spool {
    storage: Arc<Storage>,
    file: Option<Arc<SpoolFile>>,
    read: u64,
    written: u64,
    reading: Option<Job<BytesMut>>,
    writing: Option<(Bytes, Job<()>)>,
    memory: BytesMut,
    has_failed: bool,
}

impl Spool {
    pub(crate) fn new(storage: Arc<Storage>) -> Spool {
        let memory = BytesMut::new();
        Spool { storage, file: None, read: 0, written: 0, reading: None, writing: None, memory, has_failed: false }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.read == self.written && self.memory_bytes() == 0
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        self.memory.len() + self.writing.as_ref().map_or(0, |(bytes, _)| bytes.len())
    }

    /// Counts a file of this size towards the node's limits.
    pub(crate) fn reserve(&mut self, bytes: u64) -> Result<(), Full> {
        self.file_of_size(bytes).map(drop)
    }

    fn file_of_size(&mut self, bytes: u64) -> Result<Arc<SpoolFile>, Full> {
        let file = match &self.file {
            Some(file) => file,
            None => {
                let storage = self.storage.clone();
                let disk = storage.disk.load_full().filter(|disk| disk.bytes_max > 0).ok_or(Full::Disk)?;
                add_within(&storage.files, 1, storage.files_max)?;
                self.file.insert(Arc::new(SpoolFile { storage, disk, reserved: 0.into(), file: OnceLock::new() }))
            }
        };
        let more = bytes.saturating_sub(file.reserved.load(Relaxed));
        add_within(&self.storage.disk_bytes, more, file.disk.bytes_max)?;
        file.reserved.fetch_add(more, Relaxed);
        Ok(file.clone())
    }

    /// Ready once the memory has room for `incoming` bytes. Call [`push`](Self::push) only after this has succeeded.
    pub(crate) fn poll_ready(&mut self, context: &mut Context<'_>, incoming: usize) -> Poll<Result<(), Full>> {
        loop {
            ready!(self.poll_written(context));
            if self.has_failed {
                return Poll::Ready(Err(Full::Disk));
            }
            let has_room = self.memory.len() + incoming <= MEMORY_BYTES_MAX
                && self.storage.memory_bytes() <= NODE_MEMORY_BYTES_MAX.min(self.storage.budget_share());
            if has_room || self.memory.len() < FILE_BYTES_MIN {
                return Poll::Ready(Ok(()));
            }
            let (file, at) = (self.file_of_size(self.written + self.memory.len() as u64)?, self.written);
            let bytes = std::mem::take(&mut self.memory).freeze();
            self.writing = Some((bytes.clone(), spawn(move || file.write(&bytes, at))));
        }
    }

    pub(crate) fn push(&mut self, bytes: &[u8]) {
        self.storage.memory_bytes.fetch_add(bytes.len() as u64, Relaxed);
        self.memory.extend_from_slice(bytes);
    }

    /// Removes the next bytes. The result is empty only if the spool is.
    pub(crate) fn poll_pop(&mut self, context: &mut Context<'_>) -> Poll<io::Result<BytesMut>> {
        if self.read == self.written {
            ready!(self.poll_written(context));
        }
        let Some(file) = self.file.as_ref().filter(|_| self.read < self.written) else {
            self.storage.memory_bytes.fetch_sub(self.memory.len() as u64, Relaxed);
            return Poll::Ready(Ok(std::mem::take(&mut self.memory)));
        };
        let job = self.reading.get_or_insert_with(|| {
            let (file, at, length) = (file.clone(), self.read, (self.written - self.read).min(MEMORY_BYTES_MAX as u64));
            spawn(move || file.read(length as usize, at))
        });
        let result = ready!(Pin::new(job).poll(context));
        self.reading = None;
        let bytes = result?.inspect_err(|error| self.warn(error))?;
        self.read += bytes.len() as u64;
        Poll::Ready(Ok(bytes))
    }

    /// Bytes that could not be written return to the memory.
    fn poll_written(&mut self, context: &mut Context<'_>) -> Poll<()> {
        let Some((bytes, job)) = &mut self.writing else { return Poll::Ready(()) };
        match ready!(Pin::new(job).poll(context)).unwrap_or_else(|error| Err(error.into())) {
            Ok(()) => {
                self.written += bytes.len() as u64;
                self.storage.memory_bytes.fetch_sub(bytes.len() as u64, Relaxed);
            }
            Err(error) => {
                (self.memory, self.has_failed) = (std::mem::take(bytes).into(), true);
                if let Some(file) = &self.file {
                    self.storage
                        .disk_bytes
                        .fetch_sub(file.reserved.swap(self.written, Relaxed) - self.written, Relaxed);
                }
                self.warn(&error);
            }
        }
        self.writing = None;
        Poll::Ready(())
    }

    fn warn(&self, error: &io::Error) {
        if let Some(file) = &self.file
            && WARNED_AT.get().is_none_or(|at| at.elapsed() >= WARNING_INTERVAL)
        {
            WARNED_AT.set(Some(Instant::now()));
            let directory = file.disk.directory.display();
            tracing::warn!(%directory, %error, "cannot buffer bodies on disk; slow clients can hold upstream connections");
        }
    }
}

impl Drop for Spool {
    fn drop(&mut self) {
        self.storage.memory_bytes.fetch_sub(self.memory_bytes() as u64, Relaxed);
        if let Some(file) = self.file.take().filter(|file| file.file.get().is_some())
            && tokio::runtime::Handle::try_current().is_ok()
        {
            spawn(move || {
                drop(file);
                Ok(())
            });
        }
    }
}
