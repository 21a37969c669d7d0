//! Opens paths below a directory. The kernel enforces the boundary (`openat2`), so no link or rename can lead out of it.
//! Where a link may leave it, the path of the open file is checked. Without `openat2`, [`walk`] follows no link at all.

use std::io;
use std::os::fd::{AsFd, AsRawFd, OwnedFd};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use rustix::fs::{CWD, Mode, OFlags, ResolveFlags};
use rustix::io::Errno;
use tokio::sync::Semaphore;

use super::walk;

/// Threads that one worker keeps busy with files at most.
const THREADS_MAX: usize = 32;

/// How often to open a path again when the kernel saw a rename meanwhile.
const RACES_MAX: usize = 8;

pub(crate) const BENEATH: ResolveFlags = ResolveFlags::BENEATH.union(ResolveFlags::NO_MAGICLINKS);

/// Without `NONBLOCK`, opening a FIFO waits for a writer.
pub(crate) const FOR_READING: OFlags = OFlags::RDONLY.union(OFlags::NONBLOCK).union(OFlags::NOCTTY);

/// For a link that is not followed only because `openat2` is missing or forbidden.
pub(crate) const OPENAT2_FIX: &str = "replace the link with its target, or use Linux 5.6 or later and allow openat2 in the seccomp profile or systemd unit";

thread_local! {
    static THREADS: Arc<Semaphore> = Arc::new(Semaphore::new(THREADS_MAX));
}

#[derive(Debug, thiserror::Error)]
pub(crate) enum DiskError {
    #[error("it is not below --file-roots")]
    OutsideRoots,
    #[error("its path has a link that leads out of --file-roots")]
    LeavesRoot,
    #[error("there is no such directory")]
    NoDirectory,
    #[error("its path has a link, and Roo follows no links without the system call openat2")]
    LinkWithoutOpenat2,
    #[error("the permissions do not let Roo read it")]
    NotReadable,
    #[error("it is in a directory of accel_redirect")]
    InDownloads,
    #[error("the disk did not respond in time")]
    Timeout,
    #[error(transparent)]
    Io(#[from] io::Error),
}

impl DiskError {
    pub(crate) fn fix(&self) -> &'static str {
        match self {
            DiskError::OutsideRoots => "add the directory to --file-roots",
            DiskError::LeavesRoot => "add the link's target to --file-roots",
            DiskError::NoDirectory => "correct the path, or create or mount the directory",
            DiskError::LinkWithoutOpenat2 => OPENAT2_FIX,
            DiskError::InDownloads => "as an administrator, add a route that serves that directory itself",
            DiskError::NotReadable | DiskError::Timeout | DiskError::Io(_) => "check the permissions and the disk",
        }
    }
}

impl From<Errno> for DiskError {
    fn from(errno: Errno) -> DiskError {
        DiskError::Io(errno.into())
    }
}

/// Opens a route's directory. It blocks unless `resolve` has `CACHED`.
pub(crate) fn open_directory(roots: &[PathBuf], directory: &Path, resolve: ResolveFlags) -> Result<OwnedFd, DiskError> {
    let splits = roots.iter().filter_map(|root| Some((root, directory.strip_prefix(root).ok()?)));
    let (root, rest) = splits.min_by_key(|(_, rest)| rest.as_os_str().len()).ok_or(DiskError::OutsideRoots)?;
    let flags = OFlags::PATH | OFlags::DIRECTORY;
    let below = |root| if rest.as_os_str().is_empty() { Ok(root) } else { open(root, rest, flags, resolve | BENEATH) };
    let opened = match open(CWD, root, flags, resolve).and_then(below) {
        // A route could also name the link's target, if that is in a root.
        Err(Errno::XDEV | Errno::AGAIN) => open(CWD, directory, flags, resolve | ResolveFlags::NO_MAGICLINKS)
            .and_then(|opened| root_depth(roots, &real_path(&opened)?, resolve).map(|_| opened)),
        opened => opened,
    };
    opened.map_err(|errno| match errno {
        Errno::XDEV if !walk::has_openat2() => DiskError::LinkWithoutOpenat2,
        Errno::XDEV => DiskError::LeavesRoot,
        Errno::NOENT | Errno::NOTDIR => DiskError::NoDirectory,
        errno => errno.into(),
    })
}

/// Where a path with a link leads.
#[derive(Clone)]
pub(crate) struct LinkTarget {
    /// The names that may be hidden: those below the route's directory, or below what the target has in common with it. The
    /// names of a directory in `--file-roots` are left out too.
    pub(crate) names: String,
    /// The path below the route's directory, if it is there.
    pub(crate) in_directory: Option<String>,
}

impl LinkTarget {
    /// The target of an entry of the directory at this target.
    pub(crate) fn join(&self, name: &str) -> LinkTarget {
        let join = |path: &str| if path.is_empty() { name.to_owned() } else { [path, "/", name].concat() };
        LinkTarget { names: join(&self.names), in_directory: self.in_directory.as_deref().map(join) }
    }
}

/// A route's open directory.
pub(crate) struct OpenDirectory<'a> {
    pub(crate) opened: &'a OwnedFd,
    pub(crate) path: &'a Path,
    pub(crate) roots: &'a [PathBuf],
    /// Whether a link may be absolute, and lead anywhere in `roots`.
    pub(crate) follows_links: bool,
}

impl OpenDirectory<'_> {
    /// Opens a path below it, and says where the path's links lead, if it has any. It fails with `EXDEV` for a link that is
    /// not followed.
    pub(crate) fn open(
        &self,
        path: &Path,
        flags: OFlags,
        resolve: ResolveFlags,
    ) -> Result<(OwnedFd, Option<LinkTarget>), Errno> {
        let without_links = resolve | ResolveFlags::NO_SYMLINKS;
        match open(self.opened, path, flags, without_links | BENEATH) {
            Err(Errno::LOOP) => {}
            opened => return Ok((opened?, None)),
        }

        let limits = if self.follows_links { ResolveFlags::NO_MAGICLINKS } else { BENEATH };
        let real = self.real_path(&open(self.opened, path, OFlags::PATH, resolve | limits)?, path, resolve)?;
        let own = self.real_path(self.opened, Path::new(""), resolve)?;
        let in_directory = real.strip_prefix(&own).ok();

        let in_common = own.iter().zip(&real).take_while(|(own, name)| own == name).count();
        let (file, root_depth) = match (in_directory, root_depth(self.roots, &real, resolve)) {
            // The link may have changed, so the path that is judged is the one that is opened.
            (Some(inner), depth) => (open(self.opened, inner, flags, without_links | BENEATH)?, depth.unwrap_or(0)),
            (None, Ok(depth)) if self.follows_links => (open(CWD, &real, flags, without_links)?, depth),
            (None, _) => return Err(Errno::XDEV),
        };

        let names = PathBuf::from_iter(real.iter().skip(root_depth.max(in_common))).display().to_string();
        Ok((file, Some(LinkTarget { names, in_directory: in_directory.map(|inner| inner.display().to_string()) })))
    }

    /// `file` was opened by `path`, which is only needed without `/proc`.
    fn real_path(&self, file: &OwnedFd, path: &Path, resolve: ResolveFlags) -> Result<PathBuf, Errno> {
        real_path(file).or_else(|errno| match resolve.contains(ResolveFlags::CACHED) {
            true => Err(Errno::AGAIN),
            false => self.path.join(path).canonicalize().map_err(|_| errno),
        })
    }
}

/// The path of an open file, without links. It does not block.
pub(crate) fn real_path(file: impl AsFd) -> Result<PathBuf, Errno> {
    std::fs::read_link(format!("/proc/self/fd/{}", file.as_fd().as_raw_fd())).map_err(|_| Errno::XDEV)
}

/// The number of components of the innermost root that `real` is in. A root may have links itself.
fn root_depth(roots: &[PathBuf], real: &Path, resolve: ResolveFlags) -> Result<usize, Errno> {
    let depth = |root: &PathBuf| real.starts_with(root).then(|| root.iter().count());
    let resolved =
        roots.iter().filter_map(|root| depth(&open(CWD, root, OFlags::PATH, resolve).and_then(real_path).ok()?));
    roots.iter().filter_map(depth).max().or_else(|| resolved.max()).ok_or(Errno::XDEV)
}

/// An empty `path` is `directory` itself.
pub(crate) fn open(directory: impl AsFd, path: &Path, flags: OFlags, resolve: ResolveFlags) -> Result<OwnedFd, Errno> {
    let path = if path.as_os_str().is_empty() { Path::new(".") } else { path };
    let attempts = if resolve.contains(ResolveFlags::CACHED) { 1 } else { RACES_MAX };
    let flags = flags | OFlags::CLOEXEC;
    let opened = (0..attempts)
        .map(|_| rustix::fs::openat2(&directory, path, flags, Mode::empty(), resolve))
        .find(|opened| !matches!(opened, Err(Errno::AGAIN | Errno::INTR)))
        .unwrap_or(Err(Errno::AGAIN));

    match opened {
        Err(errno) if walk::is_refusal(errno) => walk::open(directory.as_fd(), path, flags, resolve),
        opened => opened,
    }
}

/// Runs `task` on a thread that may block. It keeps its permit until it ends, also if the future is dropped.
pub(crate) async fn blocking<T: Send + 'static>(task: impl FnOnce() -> T + Send + 'static) -> io::Result<T> {
    let permit = THREADS.with(Arc::clone).acquire_owned().await.map_err(io::Error::other)?;
    let run = move || {
        let _permit = permit;
        task()
    };
    tokio::task::spawn_blocking(run).await.map_err(io::Error::other)
}
