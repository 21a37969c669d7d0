//! The directory entries that a listing has opened and found public, so that later listings only read their status.
//!
//! A listing hides backups, which only their first bytes identify. So it opens each file once, and again after a change of
//! the file or its directory. Only the threads for blocking lookups use this set.

use std::collections::HashSet;
use std::hash::{BuildHasher, RandomState};
use std::path::Path;
use std::sync::LazyLock;

use parking_lot::Mutex;
use rustix::fs::Stat;

/// They take about 1 MiB. One more empties the set.
const ENTRIES_MAX: usize = 100_000;

static PUBLIC: LazyLock<Mutex<HashSet<Fingerprint>>> = LazyLock::new(Mutex::default);
static HASHER: LazyLock<RandomState> = LazyLock::new(RandomState::new);

/// Any write, rename or change of permissions sets an inode's change time, and so gives another fingerprint.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(super) struct Fingerprint(u64);

impl Fingerprint {
    /// `path` is that of the entry, without links.
    pub(super) fn of(path: &Path, directory: &Stat, entry: &Stat) -> Fingerprint {
        let inodes = [directory, entry].map(|it| (it.st_dev, it.st_ino, it.st_ctime, it.st_ctime_nsec));
        Fingerprint(HASHER.hash_one((path.as_os_str(), inodes)))
    }

    pub(super) fn is_public(self) -> bool {
        PUBLIC.lock().contains(&self)
    }

    pub(super) fn set_public(self) {
        let mut public = PUBLIC.lock();
        if public.len() >= ENTRIES_MAX {
            public.clear();
        }
        public.insert(self);
    }
}
