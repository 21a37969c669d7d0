//! Opens the data directory: its lock, the identity, the log, the snapshots and the checkpoint.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use super::damage::LogCheck;
use crate::checkpoint::deadline::within;
use crate::checkpoint::engine::{Engine, Sled};
use crate::checkpoint::{self, Persister, Persisting, Tally};
use crate::cluster::{reset, superseded};
use crate::disk::{Disk, RealDisk};
use crate::peer::address_book::AddressBook;
use crate::peer::identity::{Errand, Identity};
use crate::raft::LogStore;
use crate::snapshot::{LogMeter, Shelf};
use crate::state::{Meta, Tree};
use crate::types::error::StartError;
use crate::view::View;
use crate::wal::Driver;

const LOCK_FILE: &str = "lock";
pub(super) const WAL: &str = "wal";
pub(super) const SNAPSHOTS: &str = "snapshots";

/// A checkpoint that takes longer to load is rebuilt.
const LOAD_TIMEOUT: Duration = Duration::from_secs(30);

type Checkpoint = (Sled, (Tree, Meta, Tally));

/// What a node has on its disk.
pub(crate) struct Opened {
    pub(crate) lock: Option<File>,
    pub(crate) identity: Arc<Identity>,
    pub(crate) book: Arc<AddressBook>,
    pub(crate) log: LogStore,
    pub(crate) shelf: Arc<Shelf>,
    pub(crate) view: Arc<View>,
    pub(crate) persisting: Persisting,
    pub(crate) meter: LogMeter,
}

impl Opened {
    /// Opens the directory, and carries out a reset that an earlier run began.
    pub(super) async fn open(dir: &Path, is_negligible: fn(&str) -> bool) -> Result<Self, StartError> {
        let owned = dir.to_owned();
        let opened = blocking(move || Self::new(Arc::new(RealDisk), &owned)).await?;
        if opened.identity.errand() == Some(Errand::Reset) {
            opened.reset(dir, is_negligible).await
        } else {
            Ok(opened)
        }
    }

    fn new(disk: Arc<dyn Disk>, dir: &Path) -> Result<Self, StartError> {
        create_private(dir).map_err(|e| io_fault(dir, e))?;
        let lock = lock(dir)?;
        let identity = Identity::load_or_create(Arc::clone(&disk), dir)?;
        superseded::set_aside(dir, &identity).map_err(|e| io_fault(dir, e))?;
        let (shelf, book) = (open_shelf(&disk, dir)?, AddressBook::load(Arc::clone(&disk), dir));
        let loaded = load_checkpoint(&dir.join("db"));
        let checkpoint = loaded.as_ref().ok().map(|(_, (records, meta, _))| (records, meta));
        let check = LogCheck {
            disk: &disk,
            dir,
            driver: Driver::Thread,
            identity: &identity,
            book: &book,
            shelf: &shelf,
            checkpoint,
        };
        let log = check.open()?;
        let (engine, (records, meta, tally)) = keep_or_discard(loaded, &dir.join("db"), &log)?;
        let wal = dir.join(WAL);
        let log_bytes = bytes_in(&*disk, &wal).map_err(|e| io_fault(&wal, e))?;
        let meter = LogMeter::new(meta.applied.map_or(0, |id| id.index), log_bytes);
        let view = View::new(records, meta);
        let last = log.bounds().1.map(|id| id.index);
        let persister = Persister::new(Arc::clone(&view), Box::new(engine), tally).after(last);
        let persisting = persister.start().map_err(|e| io_fault(dir, e))?;
        Ok(Self { lock: Some(lock), identity, book, log, shelf, view, persisting, meter })
    }

    /// Gives the cluster of this node alone up, if nobody would miss it.
    async fn reset(mut self, dir: &Path, is_negligible: fn(&str) -> bool) -> Result<Self, StartError> {
        let due = reset::is_due(&self.identity, &mut self.log, &self.view, is_negligible).await;
        let due = due.map_err(|e| io_fault(dir, e))?;
        let dir = dir.to_owned();
        blocking(move || {
            if !due {
                tracing::warn!("this node's cluster now holds data, so the node does not join the other cluster");
                self.identity.cancel_errand().map_err(|e| io_fault(&dir, e))?;
                return Ok(self);
            }
            self.persisting.finish().map_err(|e| io_fault(&dir, e))?;
            let Self { lock, identity, log, shelf, view, persisting, .. } = self;
            drop((log, shelf, view, persisting));
            reset::forget(&dir, &identity).map_err(|e| io_fault(&dir, e))?;
            drop(lock);
            Self::new(Arc::new(RealDisk), &dir)
        })
        .await
    }
}

fn open_shelf(disk: &Arc<dyn Disk>, dir: &Path) -> Result<Arc<Shelf>, StartError> {
    let snapshots = dir.join(SNAPSHOTS);
    Shelf::open(Arc::clone(disk), &snapshots).map(Arc::new).map_err(|e| fault(&snapshots, e))
}

/// The bytes of all files in a directory.
fn bytes_in(disk: &dyn Disk, dir: &Path) -> io::Result<u64> {
    disk.list(dir)?.iter().map(|path| disk.open(path)?.len()).sum()
}

/// Creates the data directory, for this user alone: all that is below it is then out of reach of others. One that
/// exists stays as it is.
fn create_private(dir: &Path) -> io::Result<()> {
    let parent = dir.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."));
    fs::create_dir_all(parent)?;
    match fs::DirBuilder::new().mode(0o700).create(dir) {
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists && dir.is_dir() => Ok(()),
        Err(error) => Err(error),
        // Or a power cut could take the whole directory away.
        Ok(()) => RealDisk.sync_dir(parent),
    }
}

fn load_checkpoint(dir: &Path) -> io::Result<Checkpoint> {
    let dir = dir.to_owned();
    within(LOAD_TIMEOUT, move || {
        let mut engine = Sled::open(&dir)?;
        match load_copy(&mut engine) {
            Ok(found) => Ok((engine, found)),
            Err(error) => {
                // It waits for a thread of its own when it is dropped, which may have met the same damage.
                std::mem::forget(engine);
                Err(error)
            }
        }
    })
}

/// Discards a checkpoint that is broken or outside of the log. openraft then fills the state from snapshot and log.
fn keep_or_discard(loaded: io::Result<Checkpoint>, dir: &Path, log: &LogStore) -> Result<Checkpoint, StartError> {
    let (purged, last) = log.bounds();
    let usable = loaded.and_then(|(engine, found)| {
        let fits = found.1.applied.is_none() || (purged..=last).contains(&found.1.applied);
        if fits { Ok((engine, found)) } else { Err(io::Error::other("the checkpoint does not match the log")) }
    });
    match usable {
        Ok(usable) => Ok(usable),
        Err(error) => {
            tracing::warn!(path = %dir.display(), %error, "cannot use the checkpoint; rebuilding it from snapshot and log");
            fs::remove_dir_all(dir).map_err(|e| io_fault(dir, e))?;
            let engine = Sled::open(dir).map_err(|e| fault(dir, e))?;
            Ok((engine, Default::default()))
        }
    }
}

/// What an engine holds; one that was not finished is emptied.
fn load_copy(engine: &mut dyn Engine) -> io::Result<(Tree, Meta, Tally)> {
    // The library panics at some kinds of damage, and not only when it is opened.
    let loaded = catch_unwind(AssertUnwindSafe(|| match checkpoint::load(engine)? {
        Some(found) => Ok(found),
        None => engine.clear().map(|()| Default::default()),
    }));
    loaded.unwrap_or_else(|_| Err(io::Error::other("the database is damaged")))
}

fn lock(dir: &Path) -> Result<File, StartError> {
    let path = dir.join(LOCK_FILE);
    let file = File::options().create(true).truncate(false).write(true).open(&path).map_err(|e| io_fault(&path, e))?;
    match file.try_lock() {
        Ok(()) => Ok(file),
        Err(fs::TryLockError::WouldBlock) => Err(StartError::Locked { path }),
        Err(fs::TryLockError::Error(source)) => Err(StartError::Io { path, source }),
    }
}

/// Opens log and snapshots as a start would, and closes them again.
pub(crate) async fn check(dir: &Path) -> Result<(), StartError> {
    let dir = dir.to_owned();
    blocking(move || {
        let _lock = lock(&dir)?;
        let disk: Arc<dyn Disk> = Arc::new(RealDisk);
        LogStore::open(Arc::clone(&disk), &dir.join(WAL), Driver::Thread)?;
        open_shelf(&disk, &dir).map(drop)
    })
    .await
}

async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, StartError> + Send + 'static,
) -> Result<T, StartError> {
    match tokio::task::spawn_blocking(work).await {
        Ok(done) => done,
        Err(e) => Err(StartError::Raft { reason: e.to_string() }),
    }
}

fn fault(path: &Path, error: io::Error) -> StartError {
    match error.kind() {
        io::ErrorKind::InvalidData | io::ErrorKind::UnexpectedEof => {
            StartError::Damaged { path: path.to_owned(), fault: error.to_string() }
        }
        _ => io_fault(path, error),
    }
}

pub(super) fn io_fault(path: &Path, source: io::Error) -> StartError {
    StartError::Io { path: PathBuf::from(path), source }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::os::unix::fs::PermissionsExt;

    use super::*;
    use crate::checkpoint::engine::Memory;
    use crate::types::id::Revision;

    #[test]
    fn a_new_data_directory_is_for_this_user_alone() {
        let parent = tempfile::tempdir().unwrap();
        let mode = |dir: &Path| fs::metadata(dir).unwrap().permissions().mode() & 0o777;
        let new = parent.path().join("a/b");
        create_private(&new).unwrap();
        assert_eq!(mode(&new), 0o700);
        fs::set_permissions(&new, fs::Permissions::from_mode(0o750)).unwrap();
        create_private(&new).unwrap();
        assert_eq!(mode(&new), 0o750);
    }

    #[test]
    fn a_panic_while_the_copy_is_read_is_damage_and_not_the_end() {
        let mut engine = Memory::default();
        engine.damage();
        assert_eq!(load_copy(&mut engine).unwrap_err().to_string(), "the database is damaged");
    }

    fn keys(engine: &Sled) -> Vec<Vec<u8>> {
        let mut keys = Vec::new();
        engine
            .visit(&mut |key, _| {
                keys.push(key.to_vec());
                true
            })
            .unwrap();
        keys
    }

    #[test]
    fn nothing_is_left_of_a_copy_that_lacks_something() {
        let dir = tempfile::tempdir().unwrap();
        let db = dir.path().join("db");
        let log = LogStore::open(Arc::new(RealDisk), &dir.path().join(WAL), Driver::Thread).unwrap();
        // The facts about the state, which are written last, and a page.
        for part in *b"md" {
            let view = View::new(Tree::default(), Meta::default());
            let engine = Sled::open(&db).unwrap();
            let mut persister = Persister::new(Arc::clone(&view), Box::new(engine), Tally::default());
            let meta = Meta { revision: Revision(1), ..Meta::default() };
            view.change(vec![(b"k".to_vec(), Some(b"v".to_vec()))], meta);
            persister.save().unwrap();
            drop(persister);

            let (mut engine, (records, ..)) = keep_or_discard(load_checkpoint(&db), &db, &log).unwrap();
            assert_eq!(records.get(b"k"), Some(&b"v"[..]));
            let lost = keys(&engine).into_iter().find(|key| key[0] == part).unwrap();
            engine.write(&vec![(&lost[..], None)]).unwrap();
            drop(engine);

            let (engine, (records, ..)) = keep_or_discard(load_checkpoint(&db), &db, &log).unwrap();
            assert_eq!(records.get(b"k"), None);
            assert!(keys(&engine).is_empty(), "what is left would be taken for a part of the next copy");
        }
    }
}
