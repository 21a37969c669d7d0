//! Opens a path where `openat2` is missing or forbidden, as before Linux 5.6 and under old seccomp profiles.
//!
//! Each name is opened in the directory that was opened before it, and never followed if it is a symbolic link. So no link can
//! lead out of a directory, also if it appears during the walk.

use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::path::Path;

use rustix::fs::{AtFlags, CWD, FileType, Mode, OFlags, ResolveFlags, Stat, fstat, openat, openat2, statat};
use rustix::io::Errno;

const FOR_SEARCHING: OFlags = OFlags::PATH.union(OFlags::DIRECTORY).union(OFlags::CLOEXEC);

/// Whether `openat2` may have failed because the kernel lacks it, or a system call filter forbids it.
pub(super) fn is_refusal(errno: Errno) -> bool {
    matches!(errno, Errno::NOSYS | Errno::PERM)
}

/// Whether this process can call `openat2`, and so follow links safely.
pub(crate) fn has_openat2() -> bool {
    !openat2(CWD, "/", FOR_SEARCHING, Mode::empty(), ResolveFlags::empty()).is_err_and(is_refusal)
}

/// As `openat2`, except that any flag in `resolve` refuses every link. The error is then `ELOOP` if `resolve` has
/// `NO_SYMLINKS`, and otherwise `EXDEV`, as for a link that leads outside.
pub(super) fn open(
    directory: BorrowedFd<'_>,
    path: &Path,
    flags: OFlags,
    resolve: ResolveFlags,
) -> Result<OwnedFd, Errno> {
    if resolve.contains(ResolveFlags::CACHED) {
        // Any step may wait for the disk.
        return Err(Errno::AGAIN);
    }
    if resolve.is_empty() {
        return openat(directory, path, flags, Mode::empty());
    }

    let may_leave = path.is_absolute() || path.iter().any(|name| name == "..");
    if may_leave && resolve.contains(ResolveFlags::BENEATH) {
        return Err(Errno::XDEV);
    }

    match open_without_links(directory, path, flags) {
        Err(Errno::LOOP) if !resolve.contains(ResolveFlags::NO_SYMLINKS) => Err(Errno::XDEV),
        opened => opened,
    }
}

fn open_without_links(directory: BorrowedFd<'_>, path: &Path, flags: OFlags) -> Result<OwnedFd, Errno> {
    let mut names = path.as_os_str().as_encoded_bytes().split(|byte| *byte == b'/');
    // A path with a final slash names a directory.
    let last = names.next_back().filter(|name| !name.is_empty()).unwrap_or(b".");

    let mut parent = openat(directory, if path.is_absolute() { "/" } else { "." }, FOR_SEARCHING, Mode::empty())?;
    for name in names.filter(|name| !name.is_empty()) {
        parent = open_name(parent.as_fd(), name, FOR_SEARCHING)?;
    }
    open_name(parent.as_fd(), last, flags)
}

/// Fails with `ELOOP` if `name` is a link.
fn open_name(parent: BorrowedFd<'_>, name: &[u8], flags: OFlags) -> Result<OwnedFd, Errno> {
    match openat(parent, name, flags | OFlags::NOFOLLOW, Mode::empty()) {
        // `O_PATH` opens the link itself.
        Ok(opened) if is_link(fstat(&opened)?) => Err(Errno::LOOP),
        // `O_DIRECTORY` fails for a link as it does for a file.
        Err(Errno::NOTDIR) if statat(parent, name, AtFlags::SYMLINK_NOFOLLOW).is_ok_and(is_link) => Err(Errno::LOOP),
        opened => opened,
    }
}

fn is_link(status: Stat) -> bool {
    FileType::from_raw_mode(status.st_mode) == FileType::Symlink
}
