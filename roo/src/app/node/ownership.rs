//! Explains a start that has failed because the data directory belongs to another user.

use std::os::unix::fs::MetadataExt;
use std::path::Path;

use rustix::fs::{Access, access};
use rustix::io::Errno;
use rustix::process::{getegid, geteuid};

use crate::error::Failure;

/// Adds the command that changes the owner, if that is what keeps this user out.
pub(super) fn with_fix(failure: Failure, data_dir: &Path) -> Failure {
    match failure {
        Failure::Failed(message) if has_foreign_files(data_dir) => Failure::Failed(format!(
            "{message}; the data directory has another owner. To give it to this user, run as root: {}",
            chown_command(data_dir)
        )),
        failure => failure,
    }
}

fn has_foreign_files(directory: &Path) -> bool {
    let entries = directory.read_dir().into_iter().flatten().flatten();
    let mut own_entries = entries.filter(|entry| entry.file_name() != "lost+found");
    is_foreign(directory) || own_entries.any(|entry| is_foreign(&entry.path()))
}

fn is_foreign(path: &Path) -> bool {
    access(path, Access::READ_OK | Access::WRITE_OK) == Err(Errno::ACCESS)
        && path.metadata().is_ok_and(|metadata| metadata.uid() != geteuid().as_raw())
}

fn chown_command(directory: &Path) -> String {
    let quoted = directory.display().to_string().replace('\'', r"'\''");
    let chown = format!("chown -R {}:{} '{quoted}'", geteuid().as_raw(), getegid().as_raw());

    // Roo's image has no `chown`.
    match container_id() {
        Some(id) => format!("docker run --rm --volumes-from {id} busybox {chown}"),
        None => chown,
    }
}

/// Docker and Podman mount `/etc/hostname` from a directory that has the container's ID as its name.
fn container_id() -> Option<String> {
    let mounts = std::fs::read_to_string("/proc/self/mountinfo").ok()?;
    let mount = mounts.lines().find(|line| line.contains(" /etc/hostname "))?;
    let id = mount.split('/').find(|part| part.len() == 64 && part.bytes().all(|byte| byte.is_ascii_hexdigit()))?;
    Some(id[..12].to_owned())
}
