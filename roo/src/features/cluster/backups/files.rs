//! The files of one node in `--backup-dir`: `roo-<cluster>-<node>-<UTC time>.backup`. All calls block.

use std::fs::{self, DirBuilder, File};
use std::io::{self, BufRead, BufReader, Write};
use std::os::unix::fs::{DirBuilderExt, MetadataExt};
use std::path::{Path, PathBuf};

use bytes::Bytes;
use crc32fast::Hasher;
use jiff::Timestamp;
use roo_kv::{ClusterId, NodeId, Secret};
use roo_util::UnfinishedFile;
use rustix::fs::{Advice, fadvise};

use super::secret_file;
use crate::store::{disk_reserve, free_bytes};

const EXTENSION: &str = ".backup";
/// Subvolumes and overlays share a disk under different device numbers. Their free space differs by less than this.
const SAME_DISK_BYTES: u64 = 4 << 20;

#[derive(Clone)]
pub(super) struct Files {
    directory: PathBuf,
    prefix: String,
}

impl Files {
    pub(super) fn new(directory: &Path, cluster: ClusterId, node: NodeId) -> Self {
        Self { directory: directory.to_owned(), prefix: format!("roo-{cluster}-{node}-") }
    }

    /// The times of the backups, oldest first. Those after `now` count as the oldest: they were written before the clock was
    /// set back.
    pub(super) fn times(&self, now: Timestamp) -> io::Result<Vec<Timestamp>> {
        let time = |name: &String| name.strip_prefix(&self.prefix)?.strip_suffix(EXTENSION)?.parse().ok();
        let mut times: Vec<Timestamp> = self.names()?.iter().filter_map(time).collect();
        times.sort_unstable_by_key(|time| (*time <= now, *time));
        Ok(times)
    }

    /// Creates the directory and removes unfinished files. Fails if a backup would take space that the store needs.
    pub(super) fn prepare(&self, data_dir: &Path, state_bytes: usize) -> io::Result<()> {
        DirBuilder::new().recursive(true).mode(0o700).create(&self.directory)?;
        for name in self.names()?.iter().filter(|name| name.ends_with(UnfinishedFile::SUFFIX)) {
            fs::remove_file(self.directory.join(name))?;
        }
        let (free, needed) = (free_bytes(data_dir)?, disk_reserve(state_bytes) + state_bytes as u64);
        let is_same_disk = fs::metadata(data_dir)?.dev() == fs::metadata(&self.directory)?.dev()
            || free_bytes(&self.directory).is_ok_and(|own| own.abs_diff(free) < SAME_DISK_BYTES);
        if is_same_disk && free < needed {
            let (free, needed) = (free >> 20, needed >> 20);
            let message = format!("the disk that it shares with the store has {free} MiB free, and needs {needed} MiB");
            return Err(io::Error::other(message));
        }
        Ok(())
    }

    /// Writes a backup, which gets its name only after it was read back. A failure leaves no partial file.
    pub(super) fn write(
        &self,
        time: Timestamp,
        secret: Option<&Secret>,
        chunks: impl Iterator<Item = io::Result<Bytes>>,
    ) -> io::Result<PathBuf> {
        let path = self.path(time);
        let mut unfinished = UnfinishedFile::create(&path, 0o600)?;
        write_verified(&mut unfinished, chunks)?;
        if let Some(secret) = secret {
            secret_file::write(&path, secret)?;
        }
        unfinished.finish()?;
        Ok(path)
    }

    /// Removes all but the last `keep` backups, with their secrets.
    pub(super) fn rotate(&self, newest: Timestamp, keep: usize) -> io::Result<()> {
        for time in self.times(newest)?.into_iter().rev().skip(keep) {
            let path = self.path(time);
            fs::remove_file(&path)?;
            match fs::remove_file(secret_file::path(&path)) {
                Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
                _ => {}
            }
        }
        Ok(())
    }

    pub(super) fn path(&self, time: Timestamp) -> PathBuf {
        self.directory.join(format!("{}{}{EXTENSION}", self.prefix, time.strftime("%Y%m%dT%H%M%SZ")))
    }

    fn names(&self) -> io::Result<Vec<String>> {
        let mut names = Vec::new();
        for entry in fs::read_dir(&self.directory)? {
            // The name of an unfinished file starts with a dot.
            let is_own = |name: &String| name.trim_start_matches('.').starts_with(&self.prefix);
            names.extend(entry?.file_name().into_string().ok().filter(is_own));
        }
        Ok(names)
    }
}

fn write_verified(unfinished: &mut UnfinishedFile, chunks: impl Iterator<Item = io::Result<Bytes>>) -> io::Result<()> {
    let file = unfinished.file();
    let mut written = Hasher::new();
    for chunk in chunks {
        let chunk = chunk?;
        written.update(&chunk);
        file.write_all(&chunk)?;
    }
    file.sync_all()?;
    // The read should come from the disk, not from the page cache.
    let _ = fadvise(file, 0, None, Advice::DontNeed);
    let mut reader = BufReader::new(File::open(unfinished.current_path())?);
    let mut read = Hasher::new();
    while !reader.fill_buf()?.is_empty() {
        read.update(reader.buffer());
        reader.consume(reader.buffer().len());
    }
    if read.finalize() != written.finalize() {
        return Err(io::Error::other("the file that was read back differs from what was written"));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use super::*;

    fn at(second: i64) -> Timestamp {
        Timestamp::from_second(second).unwrap()
    }

    #[test]
    fn rotation_removes_only_the_oldest_files_of_this_node_and_cluster() {
        let directory = tempfile::tempdir().unwrap();
        let [own, other_node, other_cluster] = [(1, 1), (1, 2), (2, 1)]
            .map(|(cluster, node)| Files::new(directory.path(), ClusterId(cluster), NodeId(node)));
        for files in [&own, &other_node, &other_cluster] {
            for second in [1, 2, 3, 99] {
                files.write(at(second), None, [Ok("backup".into())].into_iter()).unwrap();
            }
        }
        let copy = own.path(at(1)).with_added_extension("keep");
        fs::write(&copy, "").unwrap();
        own.rotate(at(3), 2).unwrap();
        assert_eq!(own.times(at(99)).unwrap(), [2, 3].map(at), "a file from the future goes first");
        assert_eq!([other_node, other_cluster].map(|files| files.times(at(99)).unwrap().len()), [4, 4]);
        assert!(copy.exists());
        assert_eq!(fs::metadata(own.path(at(3))).unwrap().mode() & 0o777, 0o600);
    }

    #[test]
    fn a_file_that_is_incomplete_or_reads_back_differently_is_removed() {
        let directory = tempfile::tempdir().unwrap();
        let files = Files::new(directory.path(), ClusterId(1), NodeId(1));
        files.write(at(1), None, [Ok("start".into()), Err(io::Error::other("lost"))].into_iter()).unwrap_err();
        let damage = std::iter::from_fn(|| {
            fs::write(directory.path().join(&files.names().unwrap()[0]), "stArt").unwrap();
            None
        });
        let error = files.write(at(2), None, [Ok("start".into())].into_iter().chain(damage)).unwrap_err();
        assert!(error.to_string().contains("read back"), "{error}");
        assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 0);
    }
}
