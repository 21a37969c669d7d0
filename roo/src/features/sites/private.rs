//! Recognizes Roo's own files, which are never published or served: those of any node's data directory, backups,
//! and the secret beside a backup.

use std::ffi::OsStr;
use std::fs::File;
use std::os::unix::fs::FileExt;
use std::path::Path;

use roo_route::files::path::ListingFilter;

/// The first bytes of a backup of any format version.
pub(super) const BACKUP_MAGIC: [u8; 8] = *b"ROOBACK\n";

/// A listing cannot read the first bytes of a file, so it knows backups and their secrets by name.
pub(super) const LISTING_FILTER: ListingFilter = ListingFilter {
    hides_entries_of: |directory| data_directory_of_entries(directory).is_some(),
    hides_name: |file| file.extension().is_some_and(|it| it == "backup" || it == "secret" || it == "unfinished"),
};

/// `path` has no links.
pub(super) fn is_private(path: &Path, file: &File) -> bool {
    data_directory_of(path).is_some() || is_backup(file) || is_secret_of_backup(path)
}

/// The data directory that the file at `path` belongs to. A subdirectory that Roo did not create is no part of it.
pub(super) fn data_directory_of(path: &Path) -> Option<&Path> {
    data_directory_of_entries(path.parent()?)
}

/// The data directory that all entries of `directory` belong to.
fn data_directory_of_entries(directory: &Path) -> Option<&Path> {
    let is_own = |name: &str| matches!(name, "wal" | "db" | "snapshots") || name.starts_with("superseded-");
    let own = directory.ancestors().filter(|entry| entry.file_name().and_then(OsStr::to_str).is_some_and(is_own));
    let mut candidates = std::iter::once(directory).chain(own.filter_map(Path::parent));
    candidates.find(|candidate| candidate.join("wal").is_dir() && candidate.join("node").is_file())
}

/// Such as `roo.backup.secret`, or `monday.secret` beside the backup `monday`.
pub(super) fn is_secret_of_backup(path: &Path) -> bool {
    if path.extension().is_none_or(|it| it != "secret") {
        return false;
    }
    let backup = path.with_extension("");
    // Opening a FIFO would wait for a writer.
    is_named_as_secret_of_backup(path) || backup.is_file() && File::open(&backup).is_ok_and(|file| is_backup(&file))
}

/// Such as `roo.backup.secret`. It does not touch the disk.
pub(super) fn is_named_as_secret_of_backup(path: &Path) -> bool {
    path.as_os_str().as_encoded_bytes().ends_with(b".backup.secret")
}

pub(super) fn is_backup(file: &File) -> bool {
    let mut start = [0; BACKUP_MAGIC.len()];
    file.read_exact_at(&mut start, 0).is_ok() && start == BACKUP_MAGIC
}
