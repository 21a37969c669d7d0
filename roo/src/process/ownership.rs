//! Explains errors in a directory that belongs to another user.

use std::os::unix::fs::MetadataExt;
use std::path::Path;

use roo_route::ShellWord;
use rustix::fs::{Access, access};
use rustix::io::Errno;
use rustix::process::{getegid, geteuid};

/// Adds the command that changes the owner to an error message, if that is what keeps this user out. This call blocks.
pub(crate) fn with_fix(message: String, directory: &Path) -> String {
    if !has_foreign_files(directory) {
        return message;
    }

    let mounts = std::fs::read_to_string("/proc/self/mountinfo").unwrap_or_default();
    let command = chown_command(directory, &mounts);
    format!("{message}; {} has another owner. To give it to this user, run as root: {command}", directory.display())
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

fn chown_command(directory: &Path, mounts: &str) -> String {
    // Root runs the command in another working directory.
    let directory = std::path::absolute(directory).unwrap_or_else(|_| directory.to_owned());
    let quoted = ShellWord(directory.display());
    let owner = format!("{}:{}", geteuid().as_raw(), getegid().as_raw());
    let chown = format!("chown -R {owner} {quoted}");

    // Roo's image has no `chown`. A volume's name still works once the container is removed.
    let Some(id) = container_id(mounts) else { return chown };
    match volume_at(&directory, mounts) {
        Some(volume) => format!("docker run --rm --volume {}:{quoted} busybox {chown}", ShellWord(volume)),
        // The path of a bind mount on the host is unknown here.
        None => format!(
            "docker run --rm --volumes-from {id} busybox {chown} # if the container is gone: chown -R {owner} HOST_DIRECTORY"
        ),
    }
}

/// Docker and Podman mount a volume from `volumes/NAME/_data`.
fn volume_at<'a>(directory: &Path, mounts: &'a str) -> Option<&'a str> {
    mounts.lines().find_map(|line| {
        let mut fields = line.split(' ').skip(3);
        let (_, name) = fields.next()?.strip_suffix("/_data")?.rsplit_once("/volumes/")?;
        let is_valid = name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"_.-".contains(&byte));
        (is_valid && Path::new(fields.next()?) == directory).then_some(name)
    })
}

/// Docker and Podman mount `/etc/hostname` from a directory that has the container's ID as its name.
fn container_id(mounts: &str) -> Option<String> {
    let mount = mounts.lines().find(|line| line.contains(" /etc/hostname "))?;
    let id = mount.split('/').find(|part| part.len() == 64 && part.bytes().all(|byte| byte.is_ascii_hexdigit()))?;
    Some(id[..12].to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_command_has_an_absolute_path() {
        let command = chown_command(Path::new("roo-data"), "");
        let expected = std::env::current_dir().expect("a working directory").join("roo-data");
        assert!(command.ends_with(&format!(" {}", ShellWord(expected.display()))), "{command}");
    }

    #[test]
    fn the_command_names_the_volume_or_else_the_container() {
        let mounts = format!(
            "1 0 254:0 /var/lib/docker/containers/{}/hostname /etc/hostname rw\n\
             2 0 254:0 /var/lib/docker/volumes/roo-data/_data /data rw\n\
             3 0 254:0 /srv/roo /bound rw",
            "a".repeat(64)
        );

        for (directory, mounts, start) in [
            ("/data", &*mounts, "docker run --rm --volume roo-data:/data busybox chown -R "),
            ("/bound", &*mounts, "docker run --rm --volumes-from aaaaaaaaaaaa busybox chown -R "),
            ("/data", "", "chown -R "),
        ] {
            let command = chown_command(Path::new(directory), mounts);
            assert!(command.starts_with(start), "{command}");
            assert_eq!(command.ends_with("HOST_DIRECTORY"), directory == "/bound", "{command}");
        }
    }
}
