//! The entries of a directory, for a listing. Each is judged by its name and one `stat`, and no file is read.
//!
//! So a file that only its content makes private, such as a backup named `monday`, is listed. A request for it gets 404.

use std::os::fd::BorrowedFd;
use std::path::Path;

use roo_route::files::is_served;
use rustix::fs::{Access, AtFlags, Dir, FileType, OFlags, Stat};
use rustix::io::Errno;

use super::super::ListedEntry;
use super::{Lookup, OpenEntry};
use crate::files::directory::{DiskError, LinkTarget};
use crate::pipeline::policies::files::listing::ENTRIES_MAX;

const READABLE_BY_ALL: u32 = 0o444;

/// For a link, the status is that of its target.
type EntryStatus = (Stat, Option<LinkTarget>);

impl Lookup {
    /// The entries that are not Roo's own, and at most one more than [`ENTRIES_MAX`].
    pub(in super::super) fn list(&self, path: &Path) -> Result<Vec<ListedEntry>, DiskError> {
        let mut entries = Vec::new();
        let Some(OpenEntry { file: opened, link: own_link, .. }) = self.open_public(path)? else { return Ok(entries) };
        let real_path = self.real_path_of(&opened, path)?;
        if self.hides_entries_of(&real_path) {
            return Ok(entries);
        }

        let mut directory = Dir::new(opened)?;
        while let Some(entry) = directory.read() {
            let entry = entry?;
            let Some(name) = entry.file_name().to_str().ok().filter(|name| is_served(name)) else { continue };
            if self.downloads.is_some() && self.is_download(&path.join(name), &real_path.join(name)) {
                continue;
            }
            let Some((status, link)) = self.entry_status(directory.fd()?, path, name)? else { continue };
            let link = link.or_else(|| own_link.as_ref().map(|own| own.join(name)));

            match FileType::from_raw_mode(status.st_mode) {
                FileType::Directory => entries.push(ListedEntry { name: format!("{name}/"), size: 0, link }),
                FileType::RegularFile if !self.hides_name(Path::new(name)) => {
                    entries.push(ListedEntry { name: name.to_owned(), size: status.st_size.unsigned_abs(), link });
                }
                _ => {}
            }
            if entries.len() > ENTRIES_MAX {
                break;
            }
        }
        Ok(entries)
    }

    /// The status of an entry of the directory at `path`, or that of a link's target. `None` if Roo may not read it.
    fn entry_status(
        &self,
        directory: BorrowedFd<'_>,
        path: &Path,
        name: &str,
    ) -> Result<Option<EntryStatus>, DiskError> {
        let status = match rustix::fs::statat(directory, name, AtFlags::SYMLINK_NOFOLLOW) {
            Ok(own) if FileType::from_raw_mode(own.st_mode) == FileType::Symlink => {
                self.target_status(&path.join(name))?
            }
            Ok(own) => Some((own, None)),
            Err(Errno::NOENT | Errno::ACCESS) => None,
            Err(errno) => return Err(errno.into()),
        };
        Ok(status.filter(|(status, _)| {
            status.st_mode & READABLE_BY_ALL == READABLE_BY_ALL
                || rustix::fs::accessat(directory, name, Access::READ_OK, AtFlags::empty()).is_ok()
        }))
    }

    /// Follows a link by the same rules as a request for it. `O_PATH` only resolves the path.
    fn target_status(&self, link: &Path) -> Result<Option<EntryStatus>, DiskError> {
        let OpenEntry { file: target, metadata, link: link_target } = match self.open(link, OFlags::PATH) {
            Ok(Some(opened)) => opened,
            Ok(None) | Err(DiskError::NotReadable | DiskError::InDownloads) => return Ok(None),
            Err(error) => return Err(error),
        };

        let real_path = self.real_path_of(&target, link)?;
        let is_in_hidden_directory = real_path.parent().is_some_and(|parent| self.hides_entries_of(parent));
        if is_in_hidden_directory || metadata.is_file() && self.hides_name(&real_path) {
            return Ok(None);
        }
        Ok(Some((rustix::fs::fstat(&target)?, link_target)))
    }

    fn hides_entries_of(&self, real_path: &Path) -> bool {
        self.listing_filter.is_some_and(|filter| (filter.hides_entries_of)(real_path))
    }

    fn hides_name(&self, file: &Path) -> bool {
        self.listing_filter.is_some_and(|filter| (filter.hides_name)(file))
    }
}
