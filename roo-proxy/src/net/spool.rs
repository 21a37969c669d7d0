//! A queue of body bytes: in memory while the node has some to spare, and in an unlinked file beyond that.
//!
//! A spool is a sliding window. Whichever limit has made it full, each byte that leaves admits another, so its sender moves
//! whenever its receiver does.

mod extents;
mod storage;

use std::collections::VecDeque;
use std::io::{self, IoSliceMut};
use std::os::unix::fs::FileExt;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::task::{Context, Poll, ready};

use bytes::{Bytes, BytesMut};
use roo_util::LogThrottle;
use rustix::io::{ReadWriteFlags, preadv2};
use tokio::sync::Semaphore;
use tokio::task::JoinHandle;

use super::buffer::BUFFER_BYTES;
use super::fairness::Pacer;
use extents::Extents;
use storage::SpoolFile;
pub(crate) use storage::{Disk, Purpose, SMALL_BODY_BYTES, Storage};

/// The size of one allocation, so that a growing upload is never copied.
pub(crate) const PIECE_BYTES: usize = 128 * 1024;

/// Less than this is not worth a file, even if the node's memory for bodies is used up.
const FILE_BYTES_MIN: usize = 4 * 1024;

/// How much of what has left may be replaced without free space. The rest of that memory may belong to others by now.
const CREDIT_BYTES_MAX: u64 = 2 << 20;

thread_local! {
    /// Limits the blocking threads of a worker.
    static THREADS: Arc<Semaphore> = Arc::new(Semaphore::new(4));
    static WARNINGS: LogThrottle = LogThrottle::default();
}

/// Why a spool takes no more until some of its bytes have left.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Full {
    /// It holds as much as its body may.
    Body,
    /// The node has no space: a limit is reached, or the disk is missing, full or broken.
    Node,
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

/// A write in progress.
struct Writing {
    /// With their offsets in the file.
    pieces: Arc<[(u64, Bytes)]>,
    bytes: usize,
    growth: u64,
    /// How far the queue may grow meanwhile.
    queued_max: usize,
    job: Job<()>,
}

/// In order, it holds `stored`, `writing` and `queue`.
pub(crate) struct Spool {
    storage: Arc<Storage>,
    purpose: Purpose,
    bytes_max: u64,
    /// How much it may hold even without free space. Set once bytes have left.
    window: Option<u64>,
    file: Option<Arc<SpoolFile>>,
    file_bytes: u64,
    /// Whether a write has failed, so that the file must not grow.
    has_failed: bool,
    stored: Extents,
    free: Extents,
    reading: Option<Job<BytesMut>>,
    writing: Option<Writing>,
    queue: VecDeque<BytesMut>,
    queued: usize,
    /// Paces reading ahead. Dropped with the spool, so a response whose client has caught up does not block the next turn.
    pub(crate) turns: Pacer,
}

impl Spool {
    pub(crate) fn new(storage: Arc<Storage>, purpose: Purpose, bytes_max: u64) -> Spool {
        Spool {
            storage,
            purpose,
            bytes_max,
            window: None,
            file: None,
            file_bytes: 0,
            has_failed: false,
            stored: Extents::default(),
            free: Extents::default(),
            reading: None,
            writing: None,
            queue: VecDeque::new(),
            queued: 0,
            turns: Pacer::new(),
        }
    }

    pub(crate) fn storage(&self) -> &Arc<Storage> {
        &self.storage
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.len() == 0
    }

    fn len(&self) -> u64 {
        self.stored.bytes() + self.memory_bytes() as u64
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        self.queued + self.writing.as_ref().map_or(0, |writing| writing.bytes)
    }

    /// From now on it only replaces the bytes that leave.
    pub(crate) fn stop_growing(&mut self) {
        self.bytes_max = self.len();
    }

    /// Counts a file of this size towards the node's limits. Returns whether they allow it.
    pub(crate) fn reserve(&mut self, bytes: u64) -> bool {
        if self.file.is_none() {
            self.file = SpoolFile::new(&self.storage, self.purpose).map(Arc::new);
        }
        self.file.as_ref().is_some_and(|file| file.reserve(bytes))
    }

    /// How many of `wanted` bytes the file can take.
    fn disk_space(&mut self, wanted: usize) -> usize {
        if !self.has_failed {
            self.reserve(self.file_bytes + (wanted as u64).saturating_sub(self.free.bytes()));
        }
        let unused = self.file.as_ref().map_or(0, |file| file.reserved() - self.file_bytes);
        (self.free.bytes() + unused).min(wanted as u64) as usize
    }

    /// How many bytes it takes now, at least one. Call it before each [`push`](Self::push) or [`append`](Self::append). They
    /// may exceed it by one read.
    pub(crate) fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<usize, Full>> {
        loop {
            let is_writing = self.poll_written(context).is_pending();
            let (length, window) = (self.len(), self.window.unwrap_or(0));
            let wanted = self.bytes_max.saturating_sub(length).min(SMALL_BODY_BYTES as u64) as usize;
            if wanted == 0 {
                return Poll::Ready(Err(Full::Body));
            }
            if !is_writing && self.has_memory(wanted) {
                self.window.take_if(|_| window <= length);
                return Poll::Ready(Ok(wanted));
            }
            if !is_writing && self.start_writing() {
                continue;
            }
            let is_disk_slow = self.writing.as_ref().is_some_and(|writing| self.queued > writing.queued_max);
            return match window.saturating_sub(length) {
                credit @ 1.. if !is_disk_slow => Poll::Ready(Ok(credit.min(wanted as u64) as usize)),
                _ if is_writing => Poll::Pending,
                _ => Poll::Ready(Err(Full::Node)),
            };
        }
    }

    /// Without spare memory, bytes may still pass through it on their way to the file.
    fn has_memory(&mut self, wanted: usize) -> bool {
        self.queued < self.storage.memory_allowed(self.purpose)
            || self.queued < FILE_BYTES_MIN && (self.purpose == Purpose::Upload || self.disk_space(wanted) > 0)
    }

    pub(crate) fn push(&mut self, bytes: &[u8]) {
        self.append(|piece| piece.extend_from_slice(bytes));
    }

    /// Lets `write` append about [`BUFFER_BYTES`] in place.
    pub(crate) fn append<T>(&mut self, write: impl FnOnce(&mut BytesMut) -> T) -> T {
        // Thousands of responses may wait with one read each, so they allocate only what they hold.
        let is_large = self.purpose == Purpose::Upload && (self.file.is_some() || self.queued > 0);
        let last = self.queue.pop_back_if(|last| last.len() + BUFFER_BYTES <= PIECE_BYTES);
        let mut piece = last.unwrap_or_else(|| BytesMut::with_capacity(if is_large { PIECE_BYTES } else { 0 }));
        let before = piece.len();
        let result = write(&mut piece);
        self.queued += piece.len() - before;
        self.storage.memory_bytes.fetch_add((piece.len() - before) as u64, Relaxed);
        if !piece.is_empty() {
            self.queue.push_back(piece);
        }
        result
    }

    /// Removes the next bytes, at most `max`. The result is empty only if the spool is.
    pub(crate) fn poll_pop(&mut self, context: &mut Context<'_>, max: usize) -> Poll<io::Result<BytesMut>> {
        if self.stored.bytes() == 0 {
            ready!(self.poll_written(context));
        }
        let before = self.len();
        let bytes = if let Some((at, length)) = self.stored.first() {
            let bytes = ready!(self.poll_read(context, at, length.min(max as u64) as usize));
            let bytes = bytes.inspect_err(|error| self.warn(error))?;
            self.stored.advance(bytes.len() as u64);
            self.free.push(at, bytes.len() as u64);
            bytes
        } else {
            let bytes = self.dequeue(max);
            self.storage.memory_bytes.fetch_sub(bytes.len() as u64, Relaxed);
            bytes
        };
        self.window = Some(self.window.unwrap_or(before).min(self.len() + CREDIT_BYTES_MAX));
        Poll::Ready(Ok(bytes))
    }

    fn dequeue(&mut self, max: usize) -> BytesMut {
        let bytes = match self.queue.front_mut() {
            Some(first) if first.len() > max => first.split_to(max),
            _ => self.queue.pop_front().unwrap_or_default(),
        };
        self.queued -= bytes.len();
        bytes
    }

    /// Needs a thread only for bytes that have left the page cache.
    fn poll_read(&mut self, context: &mut Context<'_>, at: u64, length: usize) -> Poll<io::Result<BytesMut>> {
        let job = match &mut self.reading {
            Some(job) => job,
            none => {
                let (file, mut bytes) = (self.file.clone().ok_or(io::ErrorKind::NotFound)?, BytesMut::zeroed(length));
                let read = |file| preadv2(file, &mut [IoSliceMut::new(&mut bytes)], at, ReadWriteFlags::NOWAIT);
                if let Some(Ok(length @ 1..)) = file.get().map(read) {
                    bytes.truncate(length);
                    return Poll::Ready(Ok(bytes));
                }
                none.insert(spawn(move || {
                    file.get().ok_or(io::ErrorKind::NotFound)?.read_exact_at(&mut bytes, at)?;
                    Ok(bytes)
                }))
            }
        };
        let result = ready!(Pin::new(job).poll(context));
        self.reading = None;
        Poll::Ready(result?)
    }

    /// Moves as much of the queue to the file as that has space for. Returns whether it has any.
    fn start_writing(&mut self) -> bool {
        let bytes = self.disk_space(self.queued);
        let Some(file) = self.file.clone().filter(|_| bytes > 0) else { return false };
        let (mut pieces, mut left, mut growth) = (Vec::new(), bytes, 0);
        while left > 0 {
            let reused = self.free.first();
            let (at, space) = reused.unwrap_or((self.file_bytes + growth, u64::MAX));
            let piece = self.dequeue(space.min(left as u64) as usize).freeze();
            match reused {
                Some(_) => self.free.advance(piece.len() as u64),
                None => growth += piece.len() as u64,
            }
            left -= piece.len();
            pieces.push((at, piece));
        }
        let pieces: Arc<[_]> = pieces.into();
        let queued_max = self.queued + CREDIT_BYTES_MAX as usize;
        self.writing = Some(Writing {
            pieces: pieces.clone(),
            bytes,
            growth,
            queued_max,
            job: spawn(move || file.write(&pieces, growth)),
        });
        true
    }

    /// Bytes that could not be written return to the queue, and their part of the file is not used again.
    fn poll_written(&mut self, context: &mut Context<'_>) -> Poll<()> {
        let Some(Writing { pieces, bytes, growth, job, .. }) = &mut self.writing else { return Poll::Ready(()) };
        match ready!(Pin::new(job).poll(context)).unwrap_or_else(|error| Err(error.into())) {
            Ok(()) => {
                pieces.iter().for_each(|(at, piece)| self.stored.push(*at, piece.len() as u64));
                self.file_bytes += *growth;
                self.storage.memory_bytes.fetch_sub(*bytes as u64, Relaxed);
            }
            Err(error) => {
                pieces.iter().rev().for_each(|(_, piece)| self.queue.push_front(piece[..].into()));
                self.queued += *bytes;
                if std::mem::replace(&mut self.has_failed, true) {
                    // Not even the parts that were read can be written, so replacing them would move the file into memory.
                    self.bytes_max = 0;
                }
                self.file.iter().for_each(|file| file.shrink(self.file_bytes));
                self.warn(&error);
            }
        }
        self.writing = None;
        Poll::Ready(())
    }

    fn warn(&self, error: &io::Error) {
        if let Some(file) = &self.file
            && WARNINGS.with(LogThrottle::allows)
        {
            let directory = file.disk.directory.display();
            tracing::warn!(%directory, %error, "cannot buffer bodies on disk; slow clients can hold upstream connections");
        }
    }
}

impl Drop for Spool {
    fn drop(&mut self) {
        self.storage.memory_bytes.fetch_sub(self.memory_bytes() as u64, Relaxed);
        if let Some(file) = self.file.take().filter(|file| file.get().is_some())
            && tokio::runtime::Handle::try_current().is_ok()
        {
            spawn(move || {
                drop(file);
                Ok(())
            });
        }
    }
}
