//! Files below a directory. The worker tries system calls that fail instead of blocking, and otherwise waits for a thread.
//!
//! Every request resolves its path again, so a replaced file or directory is served at once.

mod cache;
mod lookup;
mod read;

use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use rustix::fs::{CWD, OFlags, ResolveFlags};
use rustix::io::Errno;

use self::cache::Status;
use self::lookup::Lookup;
pub(super) use self::read::OpenFile;
use super::body::Body;
use super::response::Representation;
use crate::net::descriptors::outside_reserve;
use crate::route::files::directory::{BENEATH, DiskError, FOR_READING, blocking, open, open_directory};
use crate::worker::shared::Shared;

const LOOKUP_TIMEOUT: Duration = Duration::from_secs(30);

/// What a path names.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::pipeline::policies) enum Kind {
    File,
    Directory,
    /// Also a special file, or a link that leaves the directory.
    Missing,
}

/// A route's directory. All paths are decoded and relative to it.
pub(super) struct Disk {
    /// With a final slash.
    directory: String,
    /// Whether `directory` was seen to have a link, so that one system call cannot open a file below it.
    has_link: AtomicBool,
}

/// The result needs a thread. That is also where errors get their cause.
struct WouldBlock;

impl Disk {
    pub(super) fn new(directory: &Path) -> Disk {
        Disk { directory: directory.join("").display().to_string(), has_link: AtomicBool::new(false) }
    }

    /// It needs no permission to read the file. For the empty path, it always fails if the directory is missing.
    pub(super) async fn kind(&self, shared: &Shared, path: &str) -> Result<Kind, DiskError> {
        let location = [&self.directory, path].concat();
        match self.open_cached(shared, &location, OFlags::PATH).map(|found| found.map(|(_, status)| status.kind)) {
            Ok(Some(kind)) => Ok(kind),
            Ok(None) if !path.is_empty() => Ok(Kind::Missing),
            _ => Box::pin(self.on_thread(shared, path, Lookup::kind)).await,
        }
    }

    /// `None` unless it is a regular file that may be served.
    pub(super) async fn file(&self, shared: &Shared, path: &str) -> Result<Option<Representation>, DiskError> {
        let location = [&self.directory, path].concat();
        if let Ok(found) = self.cached_file(shared, &location) {
            return Ok(found);
        }
        cache::remove(&location);
        let Some((file, status)) = Box::pin(self.on_thread(shared, path, Lookup::file)).await? else { return Ok(None) };
        if let Some(status) = status {
            cache::insert(location, status, &file);
        }
        Ok(Some(file))
    }

    /// The names and sizes of a directory's entries, as [`Lookup::list`] gives them.
    pub(super) async fn list(&self, shared: &Shared, path: &str) -> Result<Vec<(String, u64)>, DiskError> {
        self.on_thread(shared, path, Lookup::list).await
    }

    fn cached_file(&self, shared: &Shared, location: &str) -> Result<Option<Representation>, WouldBlock> {
        let known = cache::get(location);
        // Any open but `O_PATH` may wait for a network file system. A known file is on a local one.
        let needs_read = known.as_ref().is_some_and(|known| known.content.is_none());
        let opened = self.open_cached(shared, location, if needs_read { FOR_READING } else { OFlags::PATH })?;
        let Some((file, status)) = opened.filter(|(_, status)| status.kind == Kind::File) else { return Ok(None) };
        let known = known.filter(|known| known.status == status).ok_or(WouldBlock)?;
        let body = match &known.content {
            Some(content) => Body::Memory(content.clone()),
            None => Body::Disk(Arc::new(OpenFile::new(outside_reserve(file).map_err(|_| WouldBlock)?.into(), true))),
        };
        let (tag, modified) = (known.tag.clone(), known.modified.clone());
        Ok(Some(Representation { body, length: status.length, tag, modified, mtime: status.mtime, encoding: None }))
    }

    /// `location` starts with the directory.
    fn open_cached(
        &self,
        shared: &Shared,
        location: &str,
        flags: OFlags,
    ) -> Result<Option<(OwnedFd, Status)>, WouldBlock> {
        match self.resolve_cached(&shared.file_roots.load(), location, flags) {
            Ok(file) => Status::cached(&file).map(|status| Some((file, status))).map_err(|_| WouldBlock),
            Err(Errno::NOENT | Errno::NOTDIR) => Ok(None),
            Err(_) => Err(WouldBlock),
        }
    }

    fn resolve_cached(&self, roots: &[PathBuf], location: &str, flags: OFlags) -> Result<OwnedFd, Errno> {
        const WITHOUT_LINKS: ResolveFlags = ResolveFlags::CACHED.union(ResolveFlags::NO_SYMLINKS);
        let (directory, path) = (Path::new(&self.directory), &location[self.directory.len()..]);
        // A path without links and without `..` cannot leave the directory.
        if !self.has_link.load(Ordering::Relaxed)
            && !path.contains("..")
            && roots.iter().any(|root| directory.starts_with(root))
        {
            match open(CWD, Path::new(location), flags, WITHOUT_LINKS) {
                Err(Errno::LOOP) => {}
                opened => return opened,
            }
            if matches!(open(CWD, directory, OFlags::PATH, WITHOUT_LINKS), Err(Errno::LOOP)) {
                self.has_link.store(true, Ordering::Relaxed);
            }
        }
        let directory = open_directory(roots, directory, ResolveFlags::CACHED).map_err(|_| Errno::AGAIN)?;
        open(directory, Path::new(path), flags, BENEATH | ResolveFlags::CACHED)
    }

    async fn on_thread<T: Send + 'static>(
        &self,
        shared: &Shared,
        path: &str,
        task: fn(&Lookup, &str) -> Result<T, DiskError>,
    ) -> Result<T, DiskError> {
        let (roots, is_private) = (shared.file_roots.load_full(), shared.is_private_file.get().copied());
        let (directory, path) = (PathBuf::from(&self.directory), path.to_owned());
        let run = blocking(move || task(&Lookup::new(&roots, directory, is_private)?, &path));
        tokio::time::timeout(LOOKUP_TIMEOUT, run).await.map_err(|_| DiskError::Timeout)??
    }
}
