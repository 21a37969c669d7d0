//! Detects a backup directory that is deleted with its container.

use std::path::Path;

pub(in crate::features::cluster) fn is_in_container() -> bool {
    ["/.dockerenv", "/run/.containerenv"].iter().any(|marker| Path::new(marker).exists())
}

/// Whether the store is on a volume and `directory` is not. A container without a volume for the store is used like a machine.
/// This call blocks.
pub(super) fn is_in_own_layer(directory: &Path, data_dir: &Path) -> bool {
    let mounts = std::fs::read_to_string("/proc/self/mountinfo").unwrap_or_default();
    let is_on_volume = |path: &Path| path.canonicalize().ok().map(|path| is_mounted(&mounts, &path));
    is_in_container() && is_on_volume(data_dir) == Some(true) && is_on_volume(directory) == Some(false)
}

/// Whether `path` is on another mount than the root. The fifth field of a line is the mount point (proc(5)).
fn is_mounted(mountinfo: &str, path: &Path) -> bool {
    let mut points = mountinfo.lines().filter_map(|line| line.split(' ').nth(4));
    points.any(|point| point != "/" && path.starts_with(point.replace("\\040", " ")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_path_below_a_mount_point_is_on_a_volume() {
        let mountinfo = "1 0 0:50 / / rw - overlay overlay rw\n\
            2 1 8:1 /volumes/a/_data /backups rw - ext4 /dev/sda1 rw\n\
            3 1 8:1 /srv /mnt/my\\040disk rw - ext4 /dev/sda1 rw\n";
        for path in ["/backups", "/backups/roo", "/mnt/my disk/roo"] {
            assert!(is_mounted(mountinfo, Path::new(path)), "{path}");
        }
        for path in ["/", "/backup", "/backups2", "/mnt", "/srv"] {
            assert!(!is_mounted(mountinfo, Path::new(path)), "{path}");
        }
    }
}
