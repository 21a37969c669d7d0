//! How much memory this process may use.

use std::fs;
use std::path::Path;

/// Bytes: what the machine has, or less if a control group says so (cgroup v1 or v2). `None` if neither tells.
pub(crate) fn usable() -> Option<u64> {
    let machine = fs::read_to_string("/proc/meminfo").ok().and_then(|text| total(&text));
    let own = fs::read_to_string("/proc/self/cgroup").unwrap_or_default();
    machine.into_iter().chain(group_limit(Path::new("/sys/fs/cgroup"), &own)).min()
}

/// The lowest limit of the groups in `own`, which is the text of `/proc/self/cgroup`, and of their parents.
fn group_limit(mount: &Path, own: &str) -> Option<u64> {
    let lowest = |root: &Path, marker: &str, file: &str| {
        let group = root.join(own.lines().find_map(|line| line.split_once(marker)).map_or("", |(_, path)| path));
        let groups = group.ancestors().take_while(|path| path.starts_with(root));
        groups.filter_map(|path| fs::read_to_string(path.join(file)).ok()?.trim().parse::<u64>().ok()).min()
    };
    lowest(mount, "0::/", "memory.max").or_else(|| lowest(&mount.join("memory"), ":memory:/", "memory.limit_in_bytes"))
}

/// From the text of proc_meminfo(5).
fn total(text: &str) -> Option<u64> {
    let line = text.lines().find_map(|line| line.strip_prefix("MemTotal:"))?;
    Some(line.trim().strip_suffix("kB")?.trim_end().parse::<u64>().ok()? << 10)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_cgroup_versions_are_read() -> std::io::Result<()> {
        for (file, own) in
            [("a/memory.max", "0::/a/b\n"), ("memory/memory.limit_in_bytes", "4:memory:/docker/1\n0::/\n")]
        {
            let mount = tempfile::tempdir()?;
            let file = mount.path().join(file);
            fs::create_dir_all(file.with_file_name(""))?;
            fs::write(file, "268435456\n")?;
            assert_eq!(group_limit(mount.path(), own), Some(256 << 20));
        }
        Ok(())
    }

    #[test]
    fn the_machines_memory_is_read() {
        assert_eq!(total("MemTotal:        8123456 kB\nMemFree: 1 kB\n"), Some(8_123_456 << 10));
        assert_eq!(total("MemFree: 1 kB\n"), None);
        assert!(usable().is_some_and(|bytes| bytes > 1 << 20));
    }
}
