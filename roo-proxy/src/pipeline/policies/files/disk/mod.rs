//! Files below a directory. The worker tries system calls that fail instead of blocking, and otherwise waits for a thread.
//!
//! Every request resolves its path again, so a replaced file or directory is served at once.
//!
//! The worker resolves a path with `RESOLVE_CACHED`, and reads with `RWF_NOWAIT`. The thread also checks each file that the
//! worker has not seen with the same inode and change time. Without `openat2`, the thread opens one name at a time, and
//! follows no link (`route::files::walk`).

mod cache;
mod htaccess;
mod lookup;
mod read;

use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use roo_util::LogThrottle;
use rustix::fs::{CWD, OFlags, ResolveFlags};
use rustix::io::Errno;

use self::cache::Status;
use self::lookup::Lookup;
pub(super) use self::read::OpenFile;
use roo_route::fastcgi::SCRIPT_SUFFIX;

use super::body::Body;
use super::response::Representation;
use super::withheld::Withheld;
use crate::files::directory::{
    BENEATH, DiskError, FOR_READING, OPENAT2_FIX, blocking, open, open_directory, open_following, real_path,
};
use crate::files::walk::has_openat2;
use crate::net::descriptors::outside_reserve;
use crate::router::{DownloadPaths, Entry};
use crate::worker::shared::Shared;

const LOOKUP_TIMEOUT: Duration = Duration::from_secs(30);
const WITHOUT_LINKS: ResolveFlags = ResolveFlags::CACHED.union(ResolveFlags::NO_SYMLINKS);

/// What a path names.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    File,
    Directory,
    /// Also a special file, or a link that is not followed.
    Missing,
}

/// The result of looking for a file to send.
pub(super) enum FileLookup {
    Found(Representation),
    /// The path does not exist, so no path below it does.
    NoSuchPath,
    /// There is no file to send. The path may be a directory.
    NoFile,
    Withheld(Withheld),
}

impl From<Option<Representation>> for FileLookup {
    fn from(file: Option<Representation>) -> FileLookup {
        file.map_or(FileLookup::NoFile, FileLookup::Found)
    }
}

/// A route's directory. All paths are decoded and relative to it.
pub(super) struct Disk {
    directory: Arc<Directory>,
}

/// What the worker and the threads share.
struct Directory {
    /// With a final slash.
    path: String,
    /// Whether `path` was seen to have a link, so that one system call cannot open a file below it. Every lookup notices one.
    has_link: AtomicBool,
    follows_links: bool,
    /// Whether it is a directory of `accel_redirect`.
    is_internal: bool,
    /// Whether a token without admin rights wrote the route.
    is_scoped: bool,
    route: Arc<str>,
    link_warnings: LogThrottle,
}

impl Directory {
    fn new(path: &Path, entry: &Entry) -> Directory {
        Directory {
            path: path.join("").display().to_string(),
            has_link: AtomicBool::new(false),
            follows_links: false,
            is_internal: false,
            is_scoped: *entry.route.scoped,
            route: entry.origin.clone(),
            link_warnings: LogThrottle::default(),
        }
    }

    /// It fails with `EXDEV` for a link that is not followed.
    fn open(
        &self,
        roots: &[PathBuf],
        opened: &OwnedFd,
        (path, is_script): (&Path, bool),
        flags: OFlags,
        resolve: ResolveFlags,
    ) -> Result<OwnedFd, Errno> {
        match self.follows_links {
            true => open_following(roots, opened, (path, is_script), flags, resolve),
            false => open(opened, path, flags, resolve | BENEATH),
        }
    }

    fn check_for_link(&self, resolve: ResolveFlags) {
        if matches!(open(CWD, Path::new(&self.path), OFlags::PATH, resolve), Err(Errno::LOOP)) {
            self.has_link.store(true, Ordering::Relaxed);
        }
    }

    /// The directories of `accel_redirect` have no URL. So a route that serves `/srv/app` does not see `/srv/app/private`,
    /// also through a link. Only an administrator's route for `/srv/app/private` itself does.
    fn hides(&self, downloads: &DownloadPaths, path: &Path) -> bool {
        downloads.contain(path, (!self.is_scoped).then(|| Path::new(&self.path)))
    }

    fn report_link(&self, path: &Path) {
        if self.link_warnings.allows() {
            let fix = match self.follows_links {
                _ if !has_openat2() => OPENAT2_FIX,
                _ if self.is_internal => {
                    "use a relative link within the directory, or add a prefix for the link's target"
                }
                true => {
                    "files.follow_links needs a target in --file-roots that has no hidden name, and is PHP only for a script"
                }
                false => "set files.follow_links, and add the link's target to --file-roots",
            };
            tracing::warn!(route = %self.route, path = ?Path::new(&self.path).join(path), fix, "a symbolic link was not followed");
        }
    }
}

/// The result needs a thread. That is also where errors get their cause.
struct WouldBlock;

impl Disk {
    pub(super) fn new(directory: &Path, entry: &Entry) -> Disk {
        let follows_links = *entry.route.settings().files.follow_links;
        Disk { directory: Arc::new(Directory { follows_links, ..Directory::new(directory, entry) }) }
    }

    /// No link leads out of it, whatever `files.follow_links` says.
    pub(super) fn for_accel_redirect(directory: &Path, entry: &Entry) -> Disk {
        Disk { directory: Arc::new(Directory { is_internal: true, ..Directory::new(directory, entry) }) }
    }

    /// The directories of `accel_redirect`, if this one is public and there are any.
    async fn downloads(&self, shared: &Shared) -> Option<Arc<DownloadPaths>> {
        if self.directory.is_internal {
            return None;
        }
        shared.routes.load().accel_directories().paths().await
    }

    /// The directory's path without links, if that may be another one. The request must have looked a path up before.
    pub(super) async fn real_path(&self, shared: &Shared) -> Option<PathBuf> {
        let path = self.directory.has_link.load(Ordering::Relaxed).then(|| Path::new(&self.directory.path))?;
        let opened = open_directory(&shared.config.file_roots, path, ResolveFlags::CACHED);
        match opened.ok().and_then(|opened| real_path(opened).ok()) {
            None => Box::pin(self.on_thread(shared, "", Lookup::real_path)).await.ok(),
            real => real,
        }
    }

    /// It needs no permission to read the file. For the empty path, it always fails if the directory is missing.
    pub(super) async fn kind(&self, shared: &Shared, path: &str) -> Result<Kind, DiskError> {
        let location = [&self.directory.path, path].concat();
        let downloads = self.downloads(shared).await;
        let opened =
            self.open_cached(shared, &location, downloads.as_deref(), path.ends_with(SCRIPT_SUFFIX), OFlags::PATH);
        match opened.map(|found| found.map(|(_, status)| status.kind)) {
            Ok(Some(kind)) => Ok(kind),
            Ok(None) if !path.is_empty() => Ok(Kind::Missing),
            _ => match Box::pin(self.on_thread(shared, path, Lookup::kind)).await {
                Err(DiskError::InDownloads) => Ok(Kind::Missing),
                kind => kind,
            },
        }
    }

    /// Also true for a link that is not followed, and for a path that cannot be looked up.
    pub(super) async fn may_exist(&self, shared: &Shared, path: &str) -> bool {
        let location = [&self.directory.path, path].concat();
        match self.open_cached(shared, &location, None, false, OFlags::PATH) {
            Ok(found) => found.is_some(),
            Err(WouldBlock) => Box::pin(self.on_thread(shared, path, Lookup::exists)).await.unwrap_or(true),
        }
    }

    /// Finds only a regular file that may be served.
    pub(super) async fn file(&self, shared: &Shared, path: &str) -> Result<FileLookup, DiskError> {
        let location = [&self.directory.path, path].concat();
        let downloads = self.downloads(shared).await;
        if let Ok(found) = self.cached_file(shared, &location, downloads.as_deref()) {
            return Ok(found);
        }

        cache::remove(&location);
        let (file, status) = match Box::pin(self.on_thread(shared, path, Lookup::file)).await {
            Ok(Some(found)) => found,
            Ok(None) => return Ok(FileLookup::NoFile),
            Err(DiskError::InDownloads) => return Ok(FileLookup::Withheld(Withheld::Download)),
            Err(error) => return Err(error),
        };
        if let Some(status) = status {
            cache::insert(location, status, &file);
        }
        Ok(FileLookup::Found(file))
    }

    /// As [`Disk::file`], for a name in any encoding. Only names in UTF-8 are cached.
    pub(super) async fn file_in_any_encoding(&self, shared: &Shared, path: &Path) -> Result<FileLookup, DiskError> {
        match path.to_str() {
            Some(path) => self.file(shared, path).await,
            None => Ok(self.on_thread(shared, path, Lookup::file).await?.map(|(file, _)| file).into()),
        }
    }

    /// The names and sizes of a directory's entries, as [`Lookup::list`] gives them.
    pub(super) async fn list(&self, shared: &Shared, path: &str) -> Result<Vec<(String, u64)>, DiskError> {
        self.on_thread(shared, path, Lookup::list).await
    }

    fn cached_file(
        &self,
        shared: &Shared,
        location: &str,
        downloads: Option<&DownloadPaths>,
    ) -> Result<FileLookup, WouldBlock> {
        let known = cache::get(location);
        // Any open but `O_PATH` may wait for a network file system. A known file is on a local one.
        let needs_read = known.as_ref().is_some_and(|known| known.content.is_none());
        let flags = if needs_read { FOR_READING } else { OFlags::PATH };
        let opened = self.open_cached(shared, location, downloads, false, flags)?;
        let Some((file, status)) = opened else { return Ok(FileLookup::NoSuchPath) };
        if status.kind != Kind::File {
            return Ok(FileLookup::NoFile);
        }

        let known = known.filter(|known| known.status == status).ok_or(WouldBlock)?;
        let body = match &known.content {
            Some(content) => Body::Memory(content.clone()),
            None => Body::Disk(Arc::new(OpenFile::new(outside_reserve(file).map_err(|_| WouldBlock)?.into(), true))),
        };
        let (tag, modified) = (known.tag.clone(), known.modified.clone());
        let file = Representation { body, length: status.length, tag, modified, mtime: status.mtime, encoding: None };
        Ok(FileLookup::Found(file))
    }

    /// `location` starts with the directory. A path in `downloads` is left to the thread, which refuses it.
    fn open_cached(
        &self,
        shared: &Shared,
        location: &str,
        downloads: Option<&DownloadPaths>,
        is_script: bool,
        flags: OFlags,
    ) -> Result<Option<(OwnedFd, Status)>, WouldBlock> {
        let (file, may_have_link) = match self.resolve_cached(&shared.config.file_roots, location, is_script, flags) {
            Ok(opened) => opened,
            Err(Errno::NOENT | Errno::NOTDIR) => return Ok(None),
            Err(_) => return Err(WouldBlock),
        };

        if let Some(downloads) = downloads {
            let hides = |path: &Path| self.directory.hides(downloads, path);
            if hides(Path::new(location)) || may_have_link && real_path(&file).map_or(true, |real| hides(&real)) {
                return Err(WouldBlock);
            }
        }
        Status::cached(&file).map(|status| Some((file, status))).map_err(|_| WouldBlock)
    }

    /// Also returns whether the path may have a link.
    fn resolve_cached(
        &self,
        roots: &[PathBuf],
        location: &str,
        is_script: bool,
        flags: OFlags,
    ) -> Result<(OwnedFd, bool), Errno> {
        let (directory, path) = (Path::new(&self.directory.path), &location[self.directory.path.len()..]);
        if !self.directory.has_link.load(Ordering::Relaxed) {
            // A path without links and without `..` cannot leave the directory.
            if !path.contains("..") && is_below_a_root(directory, roots) {
                match open(CWD, Path::new(location), flags, WITHOUT_LINKS) {
                    Err(Errno::LOOP) => {}
                    opened => return Ok((opened?, false)),
                }
            }
            self.directory.check_for_link(WITHOUT_LINKS);
        }
        let directory = open_directory(roots, directory, ResolveFlags::CACHED).map_err(|_| Errno::AGAIN)?;
        let file = self.directory.open(roots, &directory, (Path::new(path), is_script), flags, ResolveFlags::CACHED)?;
        Ok((file, true))
    }

    async fn on_thread<T: Send + 'static>(
        &self,
        shared: &Shared,
        path: impl Into<PathBuf>,
        task: fn(&Lookup, &Path) -> Result<T, DiskError>,
    ) -> Result<T, DiskError> {
        let roots = shared.config.file_roots.clone();
        let is_private = shared.is_private_file.get().copied();
        let listing_filter = shared.listing_filter.get().copied();
        let (directory, path) = (self.directory.clone(), path.into());
        let downloads = self.downloads(shared).await;
        let run = blocking(move || task(&Lookup::new(roots, directory, is_private, listing_filter, downloads)?, &path));
        tokio::time::timeout(LOOKUP_TIMEOUT, run).await.map_err(|_| DiskError::Timeout)??
    }
}

/// As [`Path::starts_with`] for each root, which takes thousands of instructions. So the usual spelling is tried first.
fn is_below_a_root(directory: &Path, roots: &[PathBuf]) -> bool {
    let bytes = directory.as_os_str().as_encoded_bytes();
    let rest = |root: &PathBuf| bytes.strip_prefix(root.as_os_str().as_encoded_bytes());
    roots.iter().any(|root| matches!(rest(root), Some([] | [b'/', ..])))
        || roots.iter().any(|root| directory.starts_with(root))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_root_is_compared_by_whole_names() {
        for root in ["/", "/srv/www", "/srv/www/", "/srv//www", "/srv/./www", "/srv/ww"] {
            for directory in ["/", "/srv", "/srv/www", "/srv/www/", "/srv/www/shop", "/srv/www2", "/srv//www/shop"] {
                let directory = Path::new(directory);
                assert_eq!(
                    is_below_a_root(directory, &[root.into()]),
                    directory.starts_with(root),
                    "{directory:?} {root}"
                );
            }
        }
    }
}
