//! Writes a file under another name, and renames it once it is complete. A reader never sees a part of it. All calls block.

use std::ffi::OsString;
use std::fs::{self, File};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use tempfile::{NamedTempFile, TempPath};

/// The file `.NAME.unfinished` that is to become `NAME`. Dropping it removes it.
#[derive(Debug)]
pub struct UnfinishedFile {
    file: NamedTempFile,
    path: PathBuf,
}

impl UnfinishedFile {
    /// Ends the name of each such file.
    pub const SUFFIX: &str = ".unfinished";

    /// Starts the file that is to replace `path`. The umask applies to `mode`.
    ///
    /// # Errors
    /// If the directory is missing or not writable.
    pub fn create(path: &Path, mode: u32) -> io::Result<Self> {
        let mut name = OsString::from(".");
        name.extend([path.file_name().unwrap_or_default(), Self::SUFFIX.as_ref()]);
        let unfinished = path.with_file_name(name);

        // The name is always the same, so that crashes do not leave more and more files.
        let _ = fs::remove_file(&unfinished);
        let file = File::options().write(true).create_new(true).mode(mode).open(&unfinished)?;
        Ok(Self { file: NamedTempFile::from_parts(file, TempPath::try_from_path(unfinished)?), path: path.to_owned() })
    }

    /// Creates or replaces `path` with these bytes.
    ///
    /// # Errors
    /// As [`UnfinishedFile::create`] and [`UnfinishedFile::finish`].
    pub fn write_whole(path: &Path, mode: u32, bytes: &[u8]) -> io::Result<()> {
        let mut unfinished = Self::create(path, mode)?;
        unfinished.file().write_all(bytes)?;
        unfinished.finish()
    }

    /// The open file.
    pub fn file(&mut self) -> &mut File {
        self.file.as_file_mut()
    }

    /// Where it is until it is finished.
    pub fn current_path(&self) -> &Path {
        self.file.path()
    }

    /// Gives the file its name, so that both survive a power loss.
    ///
    /// # Errors
    /// If the disk is full or fails.
    pub fn finish(self) -> io::Result<()> {
        self.file.as_file().sync_all()?;
        self.file.persist(&self.path)?;

        // Some network file systems cannot sync a directory, and one that only takes files cannot be opened.
        match File::open(self.path.with_file_name(".")).and_then(|directory| directory.sync_all()) {
            Err(error) if matches!(error.kind(), io::ErrorKind::InvalidInput | io::ErrorKind::PermissionDenied) => {
                Ok(())
            }
            synced => synced,
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    #[test]
    fn only_a_finished_file_replaces_the_former_one() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("data");
        let count_files = || fs::read_dir(directory.path()).unwrap().count();
        UnfinishedFile::write_whole(&path, 0o666, b"first").unwrap();

        UnfinishedFile::create(&path, 0o666).unwrap().file().write_all(b"dropped").unwrap();
        assert_eq!((fs::read(&path).unwrap(), count_files()), (b"first".into(), 1));

        // As in a crash.
        std::mem::forget(UnfinishedFile::create(&path, 0o666).unwrap());
        UnfinishedFile::write_whole(&path, 0o600, b"second").unwrap();
        assert_eq!((fs::read(&path).unwrap(), count_files()), (b"second".into(), 1));
        assert_eq!(path.metadata().unwrap().permissions().mode() & 0o777, 0o600);
    }
}
