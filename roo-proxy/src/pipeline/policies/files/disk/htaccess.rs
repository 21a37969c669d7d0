//! Finds and remembers the `.htaccess` files above a path.

use std::cell::RefCell;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use roo_route::files::htaccess::{FileAbove, Htaccess, NAME};
use rustix::fs::{CWD, OFlags, ResolveFlags};
use rustix::io::Errno;
use tokio::time::Instant;

use super::{Disk, LOOKUP_TIMEOUT, Status};
use crate::files::directory::{DiskError, blocking, open};
use crate::files::htaccess::OpenHtaccess;
use crate::map::Map;

/// How long a worker remembers what the file of a directory says, or that there is none.
const LIFETIME: Duration = Duration::from_secs(3);
const DIRECTORIES_MAX: usize = 1024;

thread_local! {
    /// By the directory's absolute path, each with the time at which it expires.
    static KNOWN: RefCell<Map<String, (Known, Instant)>> = RefCell::default();
}

#[derive(Clone, Default)]
struct Known {
    /// `None` if there is no file, or it has no directive that Roo reads.
    rules: Option<Arc<Htaccess>>,
    /// The file is parsed again only if this changes. `None` if it may change unnoticed.
    status: Option<Status>,
    /// Whether the directory itself does not exist.
    is_missing: bool,
}

impl Disk {
    /// With a final slash.
    pub(in crate::pipeline::policies::files) fn path(&self) -> &str {
        &self.directory.path
    }

    /// The files in the directories of `path`, which exists. As in Apache, those are the directories of the requested path,
    /// also if it has a link.
    pub(in crate::pipeline::policies::files) async fn htaccess_files(
        &self,
        path: &str,
    ) -> Result<Vec<FileAbove>, DiskError> {
        let location = self.location(path);
        let top = self.directory.path.len();

        let mut files = Vec::new();
        for directory_bytes in directory_lengths(path) {
            let rules = known(&location[..top + directory_bytes]).await?.rules;
            files.extend(rules.map(|rules| FileAbove { directory_bytes, rules }));
        }
        Ok(files)
    }

    /// The same for a path that may not exist. Also returns that path up to its first name that is no directory.
    /// `above_other` has the files of any other path, which starts in the same directory.
    pub(in crate::pipeline::policies::files) async fn htaccess_files_of_url<'p>(
        &self,
        path: &'p str,
        above_other: &[FileAbove],
    ) -> Result<(Vec<FileAbove>, &'p str), DiskError> {
        let location = self.location(path);
        let top = self.directory.path.len();

        let mut files = Vec::from_iter(above_other.first().filter(|file| file.directory_bytes == 0).cloned());
        for directory_bytes in directory_lengths(path).skip(1) {
            let known = match path[..directory_bytes].strip_suffix('/') {
                Some(directory) if !may_be_opened(directory) => Known { is_missing: true, ..Known::default() },
                _ => known(&location[..top + directory_bytes]).await?,
            };
            if known.is_missing {
                return Ok((files, &path[..directory_bytes.saturating_sub(1)]));
            }
            files.extend(known.rules.map(|rules| FileAbove { directory_bytes, rules }));
        }
        Ok((files, path))
    }
}

/// The lengths of the directories in `path`, with their final slashes. The first is that of the route's directory, 0.
pub(in crate::pipeline::policies::files) fn directory_lengths(path: &str) -> impl Iterator<Item = usize> {
    [0].into_iter().chain(memchr::memchr_iter(b'/', path.as_bytes()).map(|slash| slash + 1))
}

/// A decoded URL may still have `..`, from `%2F..%2F`, which would lead out of the route's directory.
fn may_be_opened(directory: &str) -> bool {
    let name = directory.as_bytes().rsplit(|&byte| byte == b'/').next().unwrap_or_default();
    !matches!(name, b"" | b"." | b"..") && !name.contains(&0)
}

async fn known(directory: &str) -> Result<Known, DiskError> {
    match KNOWN.with_borrow(|known| known.get(directory).cloned()) {
        Some((known, expires)) if Instant::now() < expires => Ok(known),
        expired => Box::pin(load(directory, expired.map(|(known, _)| known).unwrap_or_default())).await,
    }
}

async fn load(directory: &str, expired: Known) -> Result<Known, DiskError> {
    let loaded = match without_file(directory) {
        Some(known) => known,
        None => {
            let directory = directory.to_owned();
            let reading = blocking(move || read(&directory, expired));
            tokio::time::timeout(LOOKUP_TIMEOUT, reading).await.map_err(|_| DiskError::Timeout)???
        }
    };

    let now = Instant::now();
    KNOWN.with_borrow_mut(|known| {
        if known.len() >= DIRECTORIES_MAX {
            known.retain(|_, (_, expires)| now < *expires && fastrand::bool());
        }
        known.insert(directory.to_owned(), (loaded.clone(), now + LIFETIME));
    });
    Ok(loaded)
}

/// Most directories have no file, which the kernel can tell without a thread.
fn without_file(directory: &str) -> Option<Known> {
    let look_up = |path: &Path| open(CWD, path, OFlags::PATH, ResolveFlags::CACHED).map(drop);
    let directory = Path::new(directory);

    match look_up(directory) {
        Err(Errno::NOENT | Errno::NOTDIR) => Some(Known { is_missing: true, ..Known::default() }),
        Ok(()) if look_up(&directory.join(NAME)) == Err(Errno::NOENT) => Some(Known::default()),
        _ => None,
    }
}

/// It blocks.
fn read(directory: &str, expired: Known) -> Result<Known, DiskError> {
    let file = OpenHtaccess::open(directory)?;
    let status = match &file {
        OpenHtaccess::Missing => return Ok(Known { is_missing: !Path::new(directory).is_dir(), ..Known::default() }),
        OpenHtaccess::Unreadable => None,
        OpenHtaccess::File(_, metadata) => {
            // A second write within the clock's resolution may leave the status as it is.
            let is_settled = metadata.modified().is_ok_and(|time| time.elapsed().is_ok_and(|age| age >= LIFETIME));
            is_settled.then(|| Status::of(metadata))
        }
    };

    if status.is_some() && status == expired.status {
        return Ok(expired);
    }
    Ok(Known { rules: file.read(directory)?.map(Arc::new), status, is_missing: false })
}
