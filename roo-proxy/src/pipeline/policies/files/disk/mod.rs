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
pub(super) use self::htaccess::directory_lengths;
use self::lookup::Lookup;
pub(super) use self::read::OpenFile;
use roo_route::fastcgi::SCRIPT_SUFFIX;
use roo_route::files::path::{is_hidden_target, is_script_source};
use roo_route::files::withheld::Withheld;

use super::body::Body;
use super::response::Representation;
use crate::files::directory::{
    DiskError, FOR_READING, LinkTarget, OPENAT2_FIX, OpenDirectory, blocking, open, open_directory, real_path,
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
    Found(FoundFile),
    /// The path does not exist, so no path below it does.
    NoSuchPath,
    /// There is no file to send. The path may be a directory.
    NoFile,
    Withheld(Withheld),
}

/// A file, with what decides whether it is sent.
pub(super) struct FoundFile {
    pub(super) content: Representation,
    pub(super) starts_as_php: bool,
    pub(super) link: Option<Box<LinkTarget>>,
}

/// An entry of a directory. The name of a subdirectory ends with a slash.
pub(super) struct ListedEntry {
    pub(super) name: String,
    pub(super) size: u64,
    pub(super) link: Option<LinkTarget>,
}

impl From<Option<FoundFile>> for FileLookup {
    fn from(file: Option<FoundFile>) -> FileLookup {
        file.map_or(FileLookup::NoFile, FileLookup::Found)
    }
}

/// A path that the worker has resolved without a thread.
struct Resolved {
    file: OwnedFd,
    link: Option<LinkTarget>,
    /// Also counts a link in the path to the route's directory.
    may_have_link: bool,
}

/// A file or a directory that the worker has opened without a thread.
struct Opened {
    file: OwnedFd,
    status: Status,
    link: Option<LinkTarget>,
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

    fn opened_as<'a>(&'a self, opened: &'a OwnedFd, roots: &'a [PathBuf]) -> OpenDirectory<'a> {
        OpenDirectory { opened, path: Path::new(&self.path), roots, follows_links: self.follows_links }
    }

    /// Whether a link makes `path` count as missing where it is no file to send, but a script or a directory.
    fn refuses_link(&self, path: &str, link: Option<&LinkTarget>) -> bool {
        let is_false_script = |link: &LinkTarget| path.ends_with(SCRIPT_SUFFIX) && !is_script_source(&link.names);
        link.is_some_and(|link| is_hidden_target(&link.names) || self.follows_links && is_false_script(link))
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

    /// How to serve a link that leads too far.
    fn fix_for_outside_link(&self) -> &'static str {
        match self.follows_links {
            _ if !has_openat2() => OPENAT2_FIX,
            _ if self.is_internal => "use a relative link within the directory, or add a prefix for the link's target",
            true => "add the link's target to --file-roots",
            false => "set files.follow_links, and add the link's target to --file-roots",
        }
    }

    fn report_link(&self, path: &Path, fix: &str) {
        if self.link_warnings.allows() {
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

    /// The absolute path. `concat` would take twice the instructions.
    fn location(&self, path: &str) -> String {
        let mut location = String::with_capacity(self.directory.path.len() + path.len());
        location.push_str(&self.directory.path);
        location.push_str(path);
        location
    }

    /// It needs no permission to read the file. For the empty path, it always fails if the directory is missing.
    pub(super) async fn kind(&self, shared: &Shared, path: &str) -> Result<Kind, DiskError> {
        let location = self.location(path);
        let downloads = self.downloads(shared).await;
        match self.open_cached(shared, &location, downloads.as_deref(), OFlags::PATH) {
            Ok(Some(opened)) if !self.directory.refuses_link(path, opened.link.as_ref()) => Ok(opened.status.kind),
            Ok(None) if !path.is_empty() => Ok(Kind::Missing),
            _ => match Box::pin(self.on_thread(shared, path, Lookup::kind)).await {
                Err(DiskError::InDownloads) => Ok(Kind::Missing),
                kind => kind,
            },
        }
    }

    /// Where the links of a path lead, if it has any.
    pub(super) async fn link_target(&self, shared: &Shared, path: &str) -> Result<Option<LinkTarget>, DiskError> {
        let location = self.location(path);
        match self.open_cached(shared, &location, None, OFlags::PATH) {
            Ok(found) => Ok(found.and_then(|opened| opened.link)),
            Err(WouldBlock) => Box::pin(self.on_thread(shared, path, Lookup::link_target)).await,
        }
    }

    /// Also true for a link that is not followed, and for a path that cannot be looked up.
    pub(super) async fn may_exist(&self, shared: &Shared, path: &str) -> bool {
        let location = self.location(path);
        match self.open_cached(shared, &location, None, OFlags::PATH) {
            Ok(found) => found.is_some(),
            Err(WouldBlock) => Box::pin(self.on_thread(shared, path, Lookup::exists)).await.unwrap_or(true),
        }
    }

    /// Finds only a regular file that is not one of Roo's own.
    pub(super) async fn file(&self, shared: &Shared, path: &str) -> Result<FileLookup, DiskError> {
        let location = self.location(path);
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

    /// A directory's entries, as [`Lookup::list`] gives them.
    pub(super) async fn list(&self, shared: &Shared, path: &str) -> Result<Vec<ListedEntry>, DiskError> {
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
        let opened = self.open_cached(shared, location, downloads, flags)?;
        let Some(Opened { file, status, link }) = opened else { return Ok(FileLookup::NoSuchPath) };
        if status.kind != Kind::File {
            return Ok(FileLookup::NoFile);
        }

        let known = known.filter(|known| known.status == status).ok_or(WouldBlock)?;
        let body = match &known.content {
            Some(content) => Body::Memory(content.clone()),
            None => {
                let file = outside_reserve(file).map_err(|_| WouldBlock)?.into();
                let version =
                    read::Version { length: status.length, modified: (status.mtime, status.mtime_nanoseconds) };
                Body::Disk(Arc::new(OpenFile::new(file, true, version)))
            }
        };
        let (tag, modified) = (known.tag.clone(), known.modified.clone());
        let content =
            Representation { body, length: status.length, tag, modified, mtime: status.mtime, encoding: None };
        Ok(FileLookup::Found(FoundFile { content, starts_as_php: known.starts_as_php, link: link.map(Box::new) }))
    }

    /// `location` starts with the directory. A path in `downloads` is left to the thread, which refuses it.
    fn open_cached(
        &self,
        shared: &Shared,
        location: &str,
        downloads: Option<&DownloadPaths>,
        flags: OFlags,
    ) -> Result<Option<Opened>, WouldBlock> {
        let Resolved { file, link, may_have_link } =
            match self.resolve_cached(&shared.config.file_roots, location, flags) {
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
        Status::cached(&file).map(|status| Some(Opened { file, status, link })).map_err(|_| WouldBlock)
    }

    fn resolve_cached(&self, roots: &[PathBuf], location: &str, flags: OFlags) -> Result<Resolved, Errno> {
        let (directory, path) = (Path::new(&self.directory.path), &location[self.directory.path.len()..]);
        if !self.directory.has_link.load(Ordering::Relaxed) {
            // A path without links and without `..` cannot leave the directory.
            let has_two_dots = path.as_bytes().array_windows().any(|pair| pair == b"..");
            if !has_two_dots && is_below_a_root(directory, roots) {
                match open(CWD, Path::new(location), flags, WITHOUT_LINKS) {
                    Err(Errno::LOOP) => {}
                    opened => return Ok(Resolved { file: opened?, link: None, may_have_link: false }),
                }
            }
            self.directory.check_for_link(WITHOUT_LINKS);
        }
        let directory = open_directory(roots, directory, ResolveFlags::CACHED).map_err(|_| Errno::AGAIN)?;
        let (file, link) =
            self.directory.opened_as(&directory, roots).open(Path::new(path), flags, ResolveFlags::CACHED)?;
        Ok(Resolved { file, link, may_have_link: true })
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
