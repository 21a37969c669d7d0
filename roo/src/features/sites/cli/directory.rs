//! Finds the files of a site in a local directory.

use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};

use roo_proxy::files::is_served;

use super::size;
use crate::cli::{cause, output};
use crate::error::Failure;
use crate::features::sites::private;

pub(super) struct LocalFile {
    /// In the site, without a first slash.
    pub(super) path: String,
    pub(super) location: PathBuf,
}

struct Walk {
    /// Without links, as are `parents`.
    root: PathBuf,
    /// The directories that are being read.
    parents: Vec<PathBuf>,
    files: Vec<LocalFile>,
    bytes: u64,
    bytes_max: usize,
}

/// The files below `directory` that are not hidden. Links are followed if they stay in it.
pub(super) fn list(directory: &Path, bytes_max: usize) -> Result<Vec<LocalFile>, Failure> {
    let root = directory.canonicalize().map_err(|error| unreadable(directory, &error))?;
    if !root.is_dir() {
        return Err(Failure::Usage(format!("{} is not a directory; name the one that holds it", directory.display())));
    }
    let mut walk = Walk { root: root.clone(), parents: Vec::new(), files: Vec::new(), bytes: 0, bytes_max };
    walk.directory(root, "")?;
    if walk.files.is_empty() {
        return Err(Failure::Failed(format!("{} has no files to publish; build the site first", directory.display())));
    }
    Ok(walk.files)
}

pub(super) fn unreadable(path: &Path, error: &io::Error) -> Failure {
    Failure::Failed(format!("cannot read {}: {}; nothing was published", path.display(), cause::of_io(error)))
}

impl Walk {
    /// `prefix` is its path in the site: empty, or with a final slash.
    fn directory(&mut self, directory: PathBuf, prefix: &str) -> Result<(), Failure> {
        let entries = std::fs::read_dir(&directory).and_then(Iterator::collect::<io::Result<Vec<_>>>);
        let entries = entries.map_err(|error| unreadable(&directory, &error))?;
        self.parents.push(directory);
        for entry in entries {
            let name = entry.file_name();
            if name.as_encoded_bytes().starts_with(b".") && name != ".well-known" {
                continue;
            }
            match name.to_str().map(|name| format!("{prefix}{name}")).filter(|path| is_served(path)) {
                Some(path) => self.entry(&entry.path(), path)?,
                None => {
                    let why = "has a name that no URL can have (too long, not UTF-8, or with \\ or a control character): rename it";
                    return Err(refusal(&entry.path(), why));
                }
            }
        }
        self.parents.pop();
        Ok(())
    }

    fn entry(&mut self, written: &Path, path: String) -> Result<(), Failure> {
        let location = written.canonicalize().map_err(|error| unreadable(written, &error))?;
        let metadata = location.metadata().map_err(|error| unreadable(written, &error))?;
        if !location.starts_with(&self.root) {
            return Err(refusal(written, "is a link out of the directory: remove it, or copy what it points to"));
        } else if self.parents.contains(&location) {
            return Err(refusal(written, "is a link to a directory that holds it: remove it"));
        } else if metadata.is_dir() {
            return self.directory(location, &format!("{path}/"));
        } else if !metadata.is_file() {
            output::warn(format_args!("{} is not a regular file, and is left out", written.display()));
            return Ok(());
        } else if let Some(data) = private::data_directory_of(&location) {
            return Err(refusal(data, "is a Roo data directory, which holds secrets: publish a directory without it"));
        } else if File::open(&location).is_ok_and(|file| private::is_backup(&file)) {
            return Err(refusal(written, "is a Roo backup: move it out of the directory"));
        }
        self.bytes = self.bytes.saturating_add(metadata.len());
        if self.bytes > self.bytes_max as u64 {
            let why = format!(
                "has more than {}, the limit for all sites: raise --site-bytes on all nodes, or serve it from their disks with file:",
                size(self.bytes_max)
            );
            return Err(refusal(&self.root, &why));
        }
        self.files.push(LocalFile { path, location });
        Ok(())
    }
}

fn refusal(path: &Path, why: &str) -> Failure {
    Failure::Failed(format!("{} {why}", path.display()))
}
