//! `wal.end`: how far the log has come, kept outside of it. It tells a log that lost acknowledged frames from a torn write.
//!
//! The file is one sector that is overwritten in place and synced in the background, so it adds no `fdatasync` to a write.
//! It is a lower bound: exact after the process ends in any way, and older after a power loss or after a run of a release
//! that does not know it. A file that is missing or invalid proves nothing.
//!
//! ```text
//! CRC-32 of the rest (4, little endian) | version (1) | `Watermark` in postcard | zeros
//! ```

use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use serde::{Deserialize, Serialize};

use crate::disk::{Disk, File, atomic_file};
use crate::types::log::{LogIdForm, VoteForm};

const VERSION: u8 = 1;
const FILE_BYTES: usize = 96;

/// What a node must still know when its log is lost.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Watermark {
    /// All frames with a lower sequence were durable.
    pub(super) sequence: u64,
    pub(super) vote: Option<VoteForm>,
    /// The last entry that the node may have applied. Raft applies entries that only other members have synced so far.
    pub(crate) committed: Option<LogIdForm>,
    /// Whether the cluster has other members, if that is known.
    pub(crate) has_peers: Option<bool>,
    /// The node began with an empty log and has never caught up.
    pub(crate) is_joining: bool,
}

pub(super) fn path(dir: &Path) -> PathBuf {
    dir.with_added_extension("end")
}

impl Watermark {
    /// Reads the watermark of the log in `dir`.
    pub(crate) fn read(disk: &dyn Disk, dir: &Path) -> Option<Self> {
        let bytes = disk.open(&path(dir)).ok()?.read_all().ok()?;
        let (crc, rest) = bytes.get(..FILE_BYTES)?.split_first_chunk::<4>()?;
        let body = rest.strip_prefix(&[VERSION]).filter(|_| u32::from_le_bytes(*crc) == crc32fast::hash(rest))?;
        postcard::from_bytes(body).ok()
    }

    fn write(&self, file: &dyn File) -> io::Result<()> {
        let mut bytes = [0; FILE_BYTES];
        bytes[4] = VERSION;
        postcard::to_slice(self, &mut bytes[5..]).map_err(io::Error::other)?;
        let crc = crc32fast::hash(&bytes[4..]);
        bytes[..4].copy_from_slice(&crc.to_le_bytes());
        file.write_all_at(&bytes, 0)
    }
}

/// The open file. A failed write only leaves an older watermark, so it does not stop the log.
pub(crate) struct WatermarkFile {
    file: Arc<dyn File>,
    value: Mutex<Watermark>,
    is_dirty: AtomicBool,
    has_warned: AtomicBool,
}

impl WatermarkFile {
    pub(super) fn open(disk: &dyn Disk, dir: &Path, value: Watermark) -> io::Result<Self> {
        let path = path(dir);
        let file = match disk.open(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => disk.create(&path)?,
            opened => opened?,
        };
        let this = Self { file, value: Mutex::new(value), is_dirty: true.into(), has_warned: false.into() };
        this.report(value.write(&*this.file));
        this.sync();
        atomic_file::sync_parent(disk, &path)?;
        Ok(this)
    }

    pub(crate) fn get(&self) -> Watermark {
        *self.value.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Writes a change to the page cache.
    pub(crate) fn update(&self, change: impl FnOnce(&mut Watermark)) {
        let mut value = self.value.lock().unwrap_or_else(PoisonError::into_inner);
        let before = *value;
        change(&mut value);
        if *value != before {
            self.report(value.write(&*self.file));
            self.is_dirty.store(true, Ordering::Release);
        }
    }

    /// Whether a change is not durable yet.
    pub(crate) fn is_dirty(&self) -> bool {
        self.is_dirty.load(Ordering::Acquire)
    }

    /// Makes the changes durable. Blocking.
    pub(crate) fn sync(&self) {
        if self.is_dirty.swap(false, Ordering::AcqRel) {
            self.report(self.file.sync());
        }
    }

    fn report(&self, result: io::Result<()>) {
        if let Err(error) = result
            && !self.has_warned.swap(true, Ordering::Relaxed)
        {
            tracing::warn!(%error, "cannot update wal.end; a loss of the newest log entries may go undetected");
        }
    }
}
