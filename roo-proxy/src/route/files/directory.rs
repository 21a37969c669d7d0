//! Opens paths below a directory. The kernel enforces the boundary (`openat2`), so no link or rename can lead out of it.

use std::io;
use std::os::fd::{AsFd, OwnedFd};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use rustix::fs::{CWD, Mode, OFlags, ResolveFlags};
use rustix::io::Errno;
use tokio::sync::Semaphore;

/// Threads that one worker keeps busy with files at most.
const THREADS_MAX: usize = 32;

/// How often to open a path again when the kernel saw a rename meanwhile.
const RACES_MAX: usize = 8;

pub(crate) const BENEATH: ResolveFlags = ResolveFlags::BENEATH.union(ResolveFlags::NO_MAGICLINKS);

/// Without `NONBLOCK`, opening a FIFO waits for a writer.
pub(crate) const FOR_READING: OFlags = OFlags::RDONLY.union(OFlags::NONBLOCK).union(OFlags::NOCTTY);

thread_local! {
    static THREADS: Arc<Semaphore> = Arc::new(Semaphore::new(THREADS_MAX));
}

#[derive(Debug, thiserror::Error)]
pub(crate) enum DiskError {
    #[error("it is not below --file-roots")]
    OutsideRoots,
    #[error("its path has a link that is absolute or leads out of --file-roots")]
    LeavesRoot,
    #[error("there is no such directory")]
    NoDirectory,
    #[error("the kernel has no openat2")]
    Unsupported,
    #[error("the permissions do not let Roo read it")]
    NotReadable,
    #[error("the disk did not respond in time")]
    Timeout,
    #[error(transparent)]
    Io(#[from] io::Error),
}

impl DiskError {
    pub(crate) fn fix(&self) -> &'static str {
        match self {
            DiskError::OutsideRoots => "add the directory to --file-roots",
            DiskError::LeavesRoot => "make the link relative, or add the directory itself to --file-roots",
            DiskError::NoDirectory => "correct the path, or create or mount the directory",
            DiskError::Unsupported => "use Linux 5.6 or later",
            DiskError::NotReadable | DiskError::Timeout | DiskError::Io(_) => "check the permissions and the disk",
        }
    }
}

impl From<Errno> for DiskError {
    fn from(errno: Errno) -> DiskError {
        if errno == Errno::NOSYS { DiskError::Unsupported } else { DiskError::Io(errno.into()) }
    }
}

/// Opens a route's directory. It blocks unless `resolve` has `CACHED`.
pub(crate) fn open_directory(roots: &[PathBuf], directory: &Path, resolve: ResolveFlags) -> Result<OwnedFd, DiskError> {
    let splits = roots.iter().filter_map(|root| Some((root, directory.strip_prefix(root).ok()?)));
    let (root, rest) = splits.min_by_key(|(_, rest)| rest.as_os_str().len()).ok_or(DiskError::OutsideRoots)?;
    let flags = OFlags::PATH | OFlags::DIRECTORY;
    let below = |root| if rest.as_os_str().is_empty() { Ok(root) } else { open(root, rest, flags, resolve | BENEATH) };
    open(CWD, root, flags, resolve).and_then(below).map_err(|errno| match errno {
        Errno::XDEV => DiskError::LeavesRoot,
        Errno::NOENT | Errno::NOTDIR => DiskError::NoDirectory,
        errno => errno.into(),
    })
}

/// An empty `path` is `directory` itself.
pub(crate) fn open(directory: impl AsFd, path: &Path, flags: OFlags, resolve: ResolveFlags) -> Result<OwnedFd, Errno> {
    let path = if path.as_os_str().is_empty() { Path::new(".") } else { path };
    let attempts = if resolve.contains(ResolveFlags::CACHED) { 1 } else { RACES_MAX };
    (0..attempts)
        .map(|_| rustix::fs::openat2(&directory, path, flags | OFlags::CLOEXEC, Mode::empty(), resolve))
        .find(|opened| !matches!(opened, Err(Errno::AGAIN | Errno::INTR)))
        .unwrap_or(Err(Errno::AGAIN))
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
