//! The engine on sled 0.34: the only module that names it.
//!
//! Its `flush` does not reach a disk's own cache, which is why it holds a copy that log and snapshots rebuild.

use std::cell::{Cell, OnceCell};
use std::fs;
use std::io;
use std::num::NonZeroU64;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use futures_util::FutureExt as _;
use rustix::thread::set_current_timer_slack;

use super::{Batch, Engine};
use crate::checkpoint::deadline::within;

/// A call that takes longer counts as hung.
const CALL_TIMEOUT: Duration = Duration::from_secs(30);

/// Nothing is read back while the store runs, so little need be kept; the library's default is 1 GiB.
const CACHE_BYTES: u64 = 8 << 20;

/// sled keeps at least one node of up to 16 values in each of 256 cache shards, whatever [`CACHE_BYTES`] says, and has no call
/// that empties the cache. So `release_cache` closes the database once this many bytes were read or written.
const RELEASE_AFTER_BYTES: usize = 2 << 20;

/// Under load nobody calls `release_cache`, and sled would keep every page that it writes. So a write closes the database
/// from this many bytes on.
const CACHED_BYTES_MAX: usize = 4 << 20;

/// How long an open waits for the lock: a database that was dropped gives it up when its last thread has ended.
const LOCK_WAIT: Duration = Duration::from_secs(10);
const LOCK_RETRY: Duration = Duration::from_millis(10);

/// How late the kernel may end the timed waits of sled's pool threads. Surplus threads end after three such waits.
const POOL_TIMER_SLACK: Duration = Duration::from_mins(1);

/// One tree of one database.
pub(crate) struct Sled {
    dir: PathBuf,
    /// Empty while the database is closed; the next use opens it.
    db: OnceCell<sled::Db>,
    /// Bytes of values that were read or written since the database was opened.
    cached_bytes: Cell<usize>,
}

impl Sled {
    /// Opens or creates the database in a directory. Damage is an error, also where the library panics.
    pub(crate) fn open(dir: &Path) -> io::Result<Self> {
        Ok(Self { dir: dir.to_owned(), db: open(dir)?.into(), cached_bytes: Cell::new(0) })
    }

    fn db(&self) -> io::Result<&sled::Db> {
        match self.db.get() {
            Some(db) => Ok(db),
            None => open(&self.dir).map(|db| self.db.get_or_init(|| db)),
        }
    }

    /// Runs a call with a time limit. After a failure the database is dropped in the background, because that may hang too.
    fn call(&mut self, call: impl FnOnce(&sled::Db) -> sled::Result<()> + Send + 'static) -> io::Result<()> {
        let db = self.db()?.clone();
        within(CALL_TIMEOUT, move || Ok(call(&db)?)).inspect_err(|_| drop(self.close(Duration::ZERO)))
    }

    fn close(&mut self, timeout: Duration) -> io::Result<()> {
        self.cached_bytes.set(0);
        let Some(db) = self.db.take() else { return Ok(()) };
        within(timeout, move || {
            drop(db);
            Ok(())
        })
    }
}

impl Drop for Sled {
    fn drop(&mut self) {
        drop(self.close(CALL_TIMEOUT));
    }
}

fn open(dir: &Path) -> io::Result<sled::Db> {
    let started = Instant::now();
    loop {
        match open_and_start_pool(dir) {
            Err(error) if is_locked(&error) && started.elapsed() < LOCK_WAIT => thread::sleep(LOCK_RETRY),
            done => return done.map_err(io::Error::from),
        }
    }
}

/// sled keeps seven threads for the life of the process. Each waits for work with a timeout of one second, which has no
/// effect and no setting. A thread inherits the timer slack of its creator, so they are started with a long one. Work
/// still wakes them at once, and opening has no timed wait of its own.
fn open_and_start_pool(dir: &Path) -> sled::Result<sled::Db> {
    static HAS_POOL: AtomicBool = AtomicBool::new(false);

    if HAS_POOL.load(Ordering::Relaxed) {
        return open_now(dir);
    }

    // If the system refuses, the threads wake more often.
    let _ = set_current_timer_slack(NonZeroU64::new(POOL_TIMER_SLACK.as_nanos() as u64));
    let opened = open_now(dir).inspect(|db| {
        // The first job starts the pool, and opening a new database has none.
        db.flush_async().now_or_never();
        HAS_POOL.store(true, Ordering::Relaxed);
    });
    let _ = set_current_timer_slack(None);
    opened
}

fn open_now(dir: &Path) -> sled::Result<sled::Db> {
    // sled's periodic flush syncs the disk even if nothing has changed. Writes collect garbage without it.
    let open = || sled::Config::new().path(dir).cache_capacity(CACHE_BYTES).flush_every_ms(None).open();
    catch_unwind(AssertUnwindSafe(open))
        .unwrap_or_else(|_| Err(sled::Error::Io(io::Error::new(io::ErrorKind::InvalidData, "the database is damaged"))))
}

/// The library wraps the lock's error in one of its own text, so that the text is all there is to go by.
fn is_locked(error: &sled::Error) -> bool {
    matches!(error, sled::Error::Io(error) if error.to_string().contains("could not acquire lock"))
}

impl Engine for Sled {
    fn visit(&self, visit: &mut dyn FnMut(&[u8], &[u8]) -> bool) -> io::Result<()> {
        for item in self.db()?.iter() {
            let (key, value) = item?;
            self.cached_bytes.update(|bytes| bytes + value.len());
            if !visit(&key, &value) {
                break;
            }
        }
        Ok(())
    }

    fn write(&mut self, batch: &Batch<'_>) -> io::Result<()> {
        if self.cached_bytes.get() >= CACHED_BYTES_MAX {
            self.release_cache()?;
        }

        let mut changes = sled::Batch::default();
        for (key, value) in batch {
            *self.cached_bytes.get_mut() += value.map_or(0, <[u8]>::len);
            match value {
                Some(value) => changes.insert(*key, *value),
                None => changes.remove(*key),
            }
        }
        self.call(move |db| db.apply_batch(changes))
    }

    fn flush(&mut self) -> io::Result<()> {
        if self.db.get().is_some() { self.call(|db| db.flush().map(drop)) } else { Ok(()) }
    }

    fn clear(&mut self) -> io::Result<()> {
        self.close(CALL_TIMEOUT)?;
        match fs::remove_dir_all(&self.dir) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            _ => {}
        }
        self.db().map(drop)
    }

    fn disk_bytes(&self) -> io::Result<u64> {
        Ok(self.db()?.size_on_disk()?)
    }

    fn release_cache(&mut self) -> io::Result<()> {
        if self.cached_bytes.get() >= RELEASE_AFTER_BYTES {
            self.flush()?;
            self.close(CALL_TIMEOUT)?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn continuous_writes_keep_the_cache_bounded() {
        let dir = tempfile::tempdir().unwrap();
        let mut engine = Sled::open(dir.path()).unwrap();
        let value = vec![7; CACHED_BYTES_MAX / 2];
        for key in [b"a", b"b", b"c"] {
            engine.write(&vec![(key, Some(&value))]).unwrap();
        }
        assert_eq!(engine.cached_bytes.get(), value.len());
    }

    #[test]
    fn a_database_that_was_closed_to_release_its_cache_opens_again_with_its_content() {
        let dir = tempfile::tempdir().unwrap();
        let mut engine = Sled::open(dir.path()).unwrap();
        let large = vec![7; RELEASE_AFTER_BYTES];
        for (key, value, is_closed) in [(b"a", &b"1"[..], false), (b"b", &large[..], true), (b"c", b"3", false)] {
            engine.write(&vec![(key, Some(value))]).unwrap();
            engine.release_cache().unwrap();
            assert_eq!(engine.db.get().is_none(), is_closed);
        }
        let mut lengths = Vec::new();
        let mut note = |_: &[u8], value: &[u8]| {
            lengths.push(value.len());
            true
        };
        engine.visit(&mut note).unwrap();
        assert_eq!(lengths, [1, RELEASE_AFTER_BYTES, 1]);
        engine.release_cache().unwrap();
        assert!(engine.db.get().is_none(), "reading fills the cache too");
    }
}
