//! The lookups that may block.

mod entries;

use std::fs::{File, Metadata};
use std::os::fd::OwnedFd;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use roo_route::fastcgi::SCRIPT_SUFFIX;
use roo_route::files::path::{FileTest, ListingFilter};
use rustix::fs::{OFlags, ResolveFlags};
use rustix::io::Errno;

use super::super::body::SMALL_BYTES_MAX;
use super::read::read_at;
use super::{Body, Directory, Kind, OpenFile, Representation, Status};
use crate::files::directory::{DiskError, FOR_READING, open_directory, real_path};
use crate::files::site::entity_tag;
use crate::net::descriptors::outside_reserve;
use crate::router::DownloadPaths;

/// A younger file is not cached and has no `Last-Modified`: it may change again within the second, and `Date` lags by up to one.
const AGE_MIN: Duration = Duration::from_secs(2);

/// The magic numbers of ext4, XFS, Btrfs, ZFS, F2FS, bcachefs, tmpfs, overlayfs, SquashFS and EROFS.
const LOCAL_FILE_SYSTEMS: [u32; 10] = [
    0xef53,
    0x5846_5342,
    0x9123_683e,
    0x2fc1_2fc1,
    0xf2f5_2010,
    0xca45_1a4e,
    0x0102_1994,
    0x794c_7630,
    0x7371_7368,
    0xe0f5_e1e2,
];

pub(super) struct Lookup {
    opened: OwnedFd,
    directory: Arc<Directory>,
    roots: Arc<[PathBuf]>,
    is_private: Option<FileTest>,
    listing_filter: Option<ListingFilter>,
    downloads: Option<Arc<DownloadPaths>>,
}

impl Lookup {
    pub(super) fn new(
        roots: Arc<[PathBuf]>,
        directory: Arc<Directory>,
        is_private: Option<FileTest>,
        listing_filter: Option<ListingFilter>,
        downloads: Option<Arc<DownloadPaths>>,
    ) -> Result<Lookup, DiskError> {
        let opened = open_directory(&roots, Path::new(&directory.path), ResolveFlags::empty())?;
        directory.check_for_link(ResolveFlags::NO_SYMLINKS);
        Ok(Lookup { opened, directory, roots, is_private, listing_filter, downloads })
    }

    pub(super) fn real_path(&self, path: &Path) -> Result<PathBuf, DiskError> {
        Ok(Path::new(&self.directory.path).join(path).canonicalize()?)
    }

    pub(super) fn kind(&self, path: &Path) -> Result<Kind, DiskError> {
        let is_script = path.to_str().is_some_and(|path| path.ends_with(SCRIPT_SUFFIX));
        let opened = self.open(path, is_script, OFlags::PATH)?;
        Ok(opened.map_or(Kind::Missing, |(_, metadata)| Status::of(&metadata).kind))
    }

    pub(super) fn exists(&self, path: &Path) -> Result<bool, DiskError> {
        let opened = self.directory.open(&self.roots, &self.opened, (path, false), OFlags::PATH, ResolveFlags::empty());
        Ok(!matches!(opened, Err(Errno::NOENT | Errno::NOTDIR)))
    }

    /// With the file's status if it may be cached.
    ///
    /// A small file is read at once, and tagged by its content, which is the same on every node. The tag of a large one includes the
    /// time of its last status change, because reproducible builds keep size and modification time.
    pub(super) fn file(&self, path: &Path) -> Result<Option<(Representation, Option<Status>)>, DiskError> {
        let now = SystemTime::now();
        let Some((file, metadata)) = self.open_public(path)?.filter(|(_, it)| it.is_file()) else { return Ok(None) };
        let is_local = is_on_local_file_system(&file);
        let mtime = metadata.mtime();
        let (length, tag, body) = if metadata.len() <= SMALL_BYTES_MAX {
            let content = read_at(&file, 0, metadata.len())?;
            (content.len() as u64, entity_tag(&content), Body::Memory(Arc::from([content])))
        } else {
            let status = (metadata.len(), metadata.ino(), mtime, metadata.ctime(), metadata.ctime_nsec());
            let body = Body::Disk(Arc::new(OpenFile::new(file, is_local)));
            (metadata.len(), entity_tag(format!("{status:?}").as_bytes()), body)
        };
        // Reproducible builds set the time to 0 or 1.
        let modified = if_old(mtime, now).filter(|_| mtime > 1);
        let modified = modified.and_then(|time| Some((time, httpdate::fmt_http_date(time).try_into().ok()?)));
        let is_stable = is_local && length == metadata.len() && if_old(metadata.ctime(), now).is_some();
        let file = Representation { body, length, tag, modified, mtime, encoding: None };
        Ok(Some((file, is_stable.then(|| Status::of(&metadata)))))
    }

    fn is_download(&self, path: &Path, real_path: &Path) -> bool {
        self.downloads.as_ref().is_some_and(|downloads| {
            self.directory.hides(downloads, &Path::new(&self.directory.path).join(path))
                || self.directory.hides(downloads, real_path)
        })
    }

    fn open_public(&self, path: &Path) -> Result<Option<(File, Metadata)>, DiskError> {
        let opened = self.open(path, false, FOR_READING)?;
        let (Some((file, _)), Some(is_private)) = (&opened, self.is_private) else { return Ok(opened) };
        Ok(if is_private(&self.real_path_of(file, path)?, file) { None } else { opened })
    }

    /// `file` was opened by `path`, which is only needed without `/proc`.
    fn real_path_of(&self, file: &File, path: &Path) -> Result<PathBuf, DiskError> {
        real_path(file).or_else(|_| self.real_path(path))
    }

    /// `None` unless it is a regular file or a directory.
    fn open(&self, path: &Path, is_script: bool, flags: OFlags) -> Result<Option<(File, Metadata)>, DiskError> {
        let file = match self.directory.open(&self.roots, &self.opened, (path, is_script), flags, ResolveFlags::empty())
        {
            Ok(file) => File::from(outside_reserve(file)?),
            Err(Errno::XDEV) => {
                self.directory.report_link(path);
                return Ok(None);
            }
            Err(Errno::NOENT | Errno::NOTDIR | Errno::LOOP | Errno::NAMETOOLONG | Errno::NXIO) => {
                return Ok(None);
            }
            Err(Errno::ACCESS) => return Err(DiskError::NotReadable),
            Err(errno) => return Err(errno.into()),
        };

        if self.downloads.is_some() && self.is_download(path, &self.real_path_of(&file, path)?) {
            return Err(DiskError::InDownloads);
        }

        let metadata = file.metadata()?;
        Ok((metadata.is_file() || metadata.is_dir()).then_some((file, metadata)))
    }
}

/// The time of a timestamp, if it is at least [`AGE_MIN`] old.
fn if_old(seconds: i64, now: SystemTime) -> Option<SystemTime> {
    let time = UNIX_EPOCH.checked_add(Duration::from_secs(seconds.try_into().ok()?))?;
    now.duration_since(time).is_ok_and(|age| age >= AGE_MIN).then_some(time)
}

fn is_on_local_file_system(file: &File) -> bool {
    rustix::fs::fstatfs(file).is_ok_and(|it| LOCAL_FILE_SYSTEMS.contains(&(it.f_type as u32)))
}
