//! Opens and reads files below a directory, on threads that may block.
//!
//! The kernel keeps every path below its directory (`openat2` with `RESOLVE_BENEATH`), so no link or rename can lead out of it.

use std::fs::{File, Metadata};
use std::io;
use std::os::fd::{AsRawFd, OwnedFd};
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use bytes::Bytes;
use rustix::fs::{Mode, OFlags, ResolveFlags};
use rustix::io::Errno;
use tokio::sync::Semaphore;

use super::Role;
use super::body::{Body, SMALL_BYTES_MAX};
use super::response::Representation;
use crate::net::descriptors::outside_reserve;
use crate::pipeline::policies::compress::encoding::Encoding;
use crate::route::files::media_type::MediaType;
use crate::route::files::path::FileTest;
use crate::route::files::site::entity_tag;

/// Threads that one worker keeps busy with files at most.
const THREADS_MAX: usize = 32;

const LOOKUP_TIMEOUT: Duration = Duration::from_secs(30);

/// How often to open a path again when the kernel saw a rename meanwhile.
const RACES_MAX: usize = 8;

/// A younger file has no `Last-Modified`: it may change again within the second, and `Date` lags by up to one.
const AGE_MIN: Duration = Duration::from_secs(2);

thread_local! {
    static THREADS: Arc<Semaphore> = Arc::new(Semaphore::new(THREADS_MAX));
}

#[derive(Debug, thiserror::Error)]
pub(super) enum DiskError {
    #[error("the directory is not below one of --file-roots")]
    OutsideRoots,
    #[error("a link leads out of --file-roots, or is absolute: make it relative, or list the directory itself")]
    LeavesRoot,
    #[error("the kernel has no openat2, which needs Linux 5.6")]
    Unsupported,
    #[error("the file's permissions do not let Roo read it")]
    NotReadable,
    #[error("the disk did not respond within {} s", LOOKUP_TIMEOUT.as_secs())]
    Timeout,
    #[error(transparent)]
    Io(#[from] io::Error),
}

/// The search for the file that answers a request.
pub(super) struct Lookup {
    pub(super) roots: Arc<Vec<PathBuf>>,
    pub(super) is_private: Option<FileTest>,
    pub(super) directory: PathBuf,
    /// Paths relative to `directory`. The first regular file wins.
    pub(super) candidates: Vec<(Role, String)>,
    /// The codings that the client accepts, best first.
    pub(super) encodings: Vec<Encoding>,
}

impl Lookup {
    pub(super) async fn run(self) -> Result<Option<(Role, Representation)>, DiskError> {
        tokio::time::timeout(LOOKUP_TIMEOUT, blocking(move || self.find())).await.map_err(|_| DiskError::Timeout)??
    }

    fn find(&self) -> Result<Option<(Role, Representation)>, DiskError> {
        let directory = self.open_directory()?;
        for (role, path) in &self.candidates {
            let Some((file, metadata)) = self.open_public(&directory, path)? else { continue };
            let media_type = MediaType::of(path);
            let mut encodings = self.encodings.iter().filter(|_| media_type.is_compressible);
            let variant = encodings.find_map(|encoding| {
                let (file, own) = self.open_public(&directory, &format!("{path}{}", suffix(*encoding))).ok()??;
                // An older variant was made from an older file.
                (own.mtime() >= metadata.mtime()).then_some((file, own, Some(*encoding)))
            });
            let (file, metadata, encoding) = variant.unwrap_or((file, metadata, None));
            return Ok(Some((*role, represent(file, &metadata, encoding, media_type)?)));
        }
        Ok(None)
    }

    fn open_public(&self, directory: &OwnedFd, path: &str) -> Result<Option<(File, Metadata)>, DiskError> {
        let opened = open_file(directory, path)?;
        let (Some((file, _)), Some(is_private)) = (&opened, self.is_private) else { return Ok(opened) };
        let location = std::fs::read_link(format!("/proc/self/fd/{}", file.as_raw_fd()))
            .or_else(|_| self.directory.join(path).canonicalize())?;
        Ok(if is_private(&location, file) { None } else { opened })
    }

    /// It is opened for each request, so that a deployment may replace it.
    fn open_directory(&self) -> Result<OwnedFd, DiskError> {
        let splits = self.roots.iter().filter_map(|root| Some((root, self.directory.strip_prefix(root).ok()?)));
        let (root, rest) = splits.min_by_key(|(_, rest)| rest.as_os_str().len()).ok_or(DiskError::OutsideRoots)?;
        let flags = OFlags::PATH | OFlags::DIRECTORY | OFlags::CLOEXEC;
        let root = rustix::fs::open(root, flags, Mode::empty()).map_err(io::Error::from)?;
        if rest.as_os_str().is_empty() {
            return Ok(root);
        }
        open_beneath(&root, rest, flags).map_err(|errno| match errno {
            Errno::XDEV => DiskError::LeavesRoot,
            errno => failure(errno),
        })
    }
}

/// At most `length` bytes. Fewer only if the file has shrunk.
pub(super) async fn read(file: Arc<File>, start: u64, length: u64) -> io::Result<Bytes> {
    blocking(move || read_at(&file, start, length)).await?
}

/// The task keeps its permit until it ends, also if the future is dropped.
async fn blocking<T: Send + 'static>(task: impl FnOnce() -> T + Send + 'static) -> io::Result<T> {
    let permit = THREADS.with(Arc::clone).acquire_owned().await.map_err(io::Error::other)?;
    let run = move || {
        let _permit = permit;
        task()
    };
    tokio::task::spawn_blocking(run).await.map_err(io::Error::other)
}

fn open_beneath(directory: &OwnedFd, path: &Path, flags: OFlags) -> Result<OwnedFd, Errno> {
    let resolve = ResolveFlags::BENEATH | ResolveFlags::NO_MAGICLINKS;
    let mut attempts = (0..RACES_MAX).map(|_| rustix::fs::openat2(directory, path, flags, Mode::empty(), resolve));
    attempts.find(|opened| !matches!(opened, Err(Errno::AGAIN | Errno::INTR))).unwrap_or(Err(Errno::AGAIN))
}

/// `None` unless it is a regular file below `directory`.
fn open_file(directory: &OwnedFd, path: &str) -> Result<Option<(File, Metadata)>, DiskError> {
    // Without `NONBLOCK`, opening a FIFO waits for a writer.
    let flags = OFlags::RDONLY | OFlags::NONBLOCK | OFlags::NOCTTY | OFlags::CLOEXEC;
    let file = match open_beneath(directory, Path::new(path), flags) {
        Ok(file) => File::from(outside_reserve(file)?),
        Err(Errno::NOENT | Errno::NOTDIR | Errno::XDEV | Errno::LOOP | Errno::NAMETOOLONG | Errno::NXIO) => {
            return Ok(None);
        }
        Err(Errno::ACCESS) => return Err(DiskError::NotReadable),
        Err(errno) => return Err(failure(errno)),
    };
    let metadata = file.metadata()?;
    Ok(metadata.is_file().then_some((file, metadata)))
}

fn failure(errno: Errno) -> DiskError {
    if errno == Errno::NOSYS { DiskError::Unsupported } else { DiskError::Io(errno.into()) }
}

/// The file of which `path` may be a compressed variant.
pub(super) fn original_of(path: &str) -> Option<&str> {
    let mut suffixes = [Encoding::Zstd, Encoding::Brotli, Encoding::Gzip].into_iter().map(suffix);
    suffixes.find_map(|suffix| path.strip_suffix(suffix)).filter(|original| MediaType::of(original).is_compressible)
}

fn suffix(encoding: Encoding) -> &'static str {
    match encoding {
        Encoding::Zstd => ".zst",
        Encoding::Brotli => ".br",
        Encoding::Gzip => ".gz",
    }
}

/// A small file is read at once, and tagged by its content, which is the same on every node. The tag of a large one includes the
/// time of its last status change, because reproducible builds keep size and modification time.
fn represent(
    file: File,
    metadata: &Metadata,
    encoding: Option<Encoding>,
    media_type: MediaType,
) -> io::Result<Representation> {
    let (length, tag, body) = if metadata.len() <= SMALL_BYTES_MAX {
        let content = read_at(&file, 0, metadata.len())?;
        (content.len() as u64, entity_tag(&content), Body::Memory(Arc::from([content])))
    } else {
        let status = (metadata.len(), metadata.ino(), metadata.mtime(), metadata.ctime(), metadata.ctime_nsec());
        (metadata.len(), entity_tag(format!("{status:?}").as_bytes()), Body::Disk(Arc::new(file)))
    };
    // Reproducible builds set the time to 0 or 1.
    let seconds = u64::try_from(metadata.mtime()).ok().filter(|seconds| *seconds > 1);
    let modified = seconds.and_then(|seconds| UNIX_EPOCH.checked_add(Duration::from_secs(seconds)));
    let modified = modified.filter(|time| SystemTime::now().duration_since(*time).is_ok_and(|age| age >= AGE_MIN));
    Ok(Representation { body, length, tag, modified, encoding, media_type })
}

fn read_at(file: &File, start: u64, length: u64) -> io::Result<Bytes> {
    let (mut buffer, mut filled) = (vec![0; length as usize], 0);
    while filled < buffer.len() {
        match file.read_at(&mut buffer[filled..], start + filled as u64) {
            Ok(0) => break,
            Ok(bytes) => filled += bytes,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
    buffer.truncate(filled);
    Ok(buffer.into())
}
