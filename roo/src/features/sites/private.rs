//! Recognizes Roo's own files, which are never published or served: those of any node's data directory, and backups.

use std::ffi::OsStr;
use std::fs::File;
use std::os::unix::fs::FileExt;
use std::path::Path;

/// The first bytes of a backup of any format version.
pub(super) const BACKUP_MAGIC: [u8; 8] = *b"ROOBACK\n";

/// `path` has no links.
pub(super) fn is_private(path: &Path, file: &File) -> bool {
    data_directory_of(path).is_some() || is_backup(file)
}

/// The data directory that the file at `path` belongs to. A subdirectory that Roo did not create is no part of it.
pub(super) fn data_directory_of(path: &Path) -> Option<&Path> {
    let is_own = |name: &str| matches!(name, "wal" | "db" | "snapshots") || name.starts_with("superseded-");
    let entries = path
        .ancestors()
        .filter(|entry| *entry == path || entry.file_name().and_then(OsStr::to_str).is_some_and(is_own));
    entries.filter_map(Path::parent).find(|parent| parent.join("wal").is_dir() && parent.join("node").is_file())
}

pub(super) fn is_backup(file: &File) -> bool {
    let mut start = [0; BACKUP_MAGIC.len()];
    file.read_exact_at(&mut start, 0).is_ok() && start == BACKUP_MAGIC
}
