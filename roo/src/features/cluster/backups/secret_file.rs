//! The copy of a generated secret beside a backup, in `FILE.secret`. Without it, a lost disk would make the backup's passwords
//! and keys unreadable. All calls block.

use std::fs;
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use roo_kv::Secret;
use roo_util::UnfinishedFile;

pub(crate) fn path(backup: &Path) -> PathBuf {
    backup.with_added_extension("secret")
}

/// Whether the directory of `backup` has a backup without a secret. The user may then copy that directory to storage that
/// must not see the secret.
pub(crate) fn is_unwanted(backup: &Path) -> io::Result<bool> {
    let directory = backup.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."));
    for entry in fs::read_dir(directory)? {
        let other = entry?.path();
        let is_backup = other.extension().is_some_and(|it| it == "backup") || other.file_name() == backup.file_name();
        // In this order, a backup that another node removes meanwhile does not count: that node removes the secret last.
        if is_backup && !path(&other).exists() && other.is_file() {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Call it before the backup gets its name, so that [`is_unwanted`] never finds the backup alone.
pub(crate) fn write(backup: &Path, secret: &Secret) -> io::Result<()> {
    let mut unfinished = UnfinishedFile::create(&path(backup), 0o600)?;
    writeln!(unfinished.file(), "{}", *secret.reveal())?;
    unfinished.finish()
}
