//! Finds the files of a site in a local directory.

use std::fs::{DirEntry, File};
use std::io::{self, Read};
use std::path::{Path, PathBuf};

use roo_route::files::withheld::START_BYTES;
use roo_route::files::{htaccess, is_served};

use super::selection::{
    BACKUP, BACKUP_SECRET, BAD_NAME, Content, DATA_DIRECTORY, LINK_LOOP, LINK_OUT, Selection, SiteFile, refusal,
    warn_of_special_file,
};
use crate::cli::cause;
use crate::error::Failure;
use crate::features::sites::private;

struct Walk {
    /// Without links, as are `parents`.
    root: PathBuf,
    /// The directories that are being read.
    parents: Vec<PathBuf>,
    selection: Selection,
}

/// The files below `directory` that are not hidden. Links are followed if they stay in it.
pub(super) fn list(directory: &Path, bytes_max: usize) -> Result<Selection, Failure> {
    let root = directory.canonicalize().map_err(|error| unreadable(directory, &error))?;
    if !root.is_dir() {
        let fix = "name the one that holds it, or pass - and a tar archive on stdin";
        return Err(Failure::Usage(format!("{} is not a directory; {fix}", directory.display())));
    }
    let mut walk =
        Walk { root: root.clone(), parents: Vec::new(), selection: Selection::new(directory.display(), bytes_max) };
    walk.directory(root, "")?;
    Ok(walk.selection)
}

pub(super) fn unreadable(path: &Path, error: &io::Error) -> Failure {
    Failure::Failed(format!("cannot read {}: {}; nothing was published", path.display(), cause::of_io(error)))
}

impl Walk {
    /// `prefix` is its path in the site: empty, or with a final slash.
    fn directory(&mut self, directory: PathBuf, prefix: &str) -> Result<(), Failure> {
        let entries = std::fs::read_dir(&directory).and_then(Iterator::collect::<io::Result<Vec<_>>>);
        let mut entries = entries.map_err(|error| unreadable(&directory, &error))?;
        // So each run refuses the same file, and a backup before its secret.
        entries.sort_by_cached_key(DirEntry::file_name);
        match read_start(&directory.join(htaccess::NAME), htaccess::BYTES_MAX + 1) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            content => self.selection.add_htaccess(prefix, content.ok().as_deref()),
        }

        self.parents.push(directory);
        for entry in entries {
            let name = entry.file_name();
            if self.selection.hides(&format!("{prefix}{}", name.display())) {
                continue;
            }
            match name.to_str().map(|name| format!("{prefix}{name}")).filter(|path| is_served(path)) {
                Some(path) => self.entry(&entry.path(), path)?,
                None => return Err(refusal(entry.path().display(), BAD_NAME)),
            }
        }
        self.parents.pop();
        Ok(())
    }

    fn entry(&mut self, written: &Path, path: String) -> Result<(), Failure> {
        let location = written.canonicalize().map_err(|error| unreadable(written, &error))?;
        let metadata = location.metadata().map_err(|error| unreadable(written, &error))?;
        if !location.starts_with(&self.root) {
            Err(refusal(written.display(), LINK_OUT))
        } else if self.parents.contains(&location) {
            Err(refusal(written.display(), LINK_LOOP))
        } else if metadata.is_dir() {
            self.directory(location, &format!("{path}/"))
        } else if !metadata.is_file() {
            warn_of_special_file(written.display());
            Ok(())
        } else if let Some(data) = private::data_directory_of(&location) {
            Err(refusal(data.display(), DATA_DIRECTORY))
        } else if File::open(&location).is_ok_and(|file| private::is_backup(&file)) {
            Err(refusal(written.display(), BACKUP))
        } else if private::is_secret_of_backup(&location) {
            Err(refusal(written.display(), BACKUP_SECRET))
        } else {
            let start = &read_start(&location, START_BYTES as u64).map_err(|error| unreadable(written, &error))?;
            let real_path = &location.strip_prefix(&self.root).unwrap_or(&location).display().to_string();
            self.selection.add(SiteFile {
                path,
                real_path,
                start,
                bytes: metadata.len(),
                content: Content::OnDisk(location),
            })
        }
    }
}

/// At most `bytes` of a regular file. Opening a FIFO would wait for a writer.
fn read_start(path: &Path, bytes: u64) -> io::Result<Vec<u8>> {
    if !path.metadata()?.is_file() {
        return Err(io::ErrorKind::InvalidInput.into());
    }
    let mut start = Vec::new();
    File::open(path)?.take(bytes).read_to_end(&mut start)?;
    Ok(start)
}
