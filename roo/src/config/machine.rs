//! Reads the resources that this process may use.

use std::fs;
use std::num::NonZero;
use std::path::{Path, PathBuf};

use roo_proxy::Machine;
use rustix::process::{Resource, getrlimit};

/// What the machine has, or less if a control group or a resource limit says so.
pub(crate) fn detect() -> Machine {
    let groups = ControlGroups {
        mount: "/sys/fs/cgroup".into(),
        membership: fs::read_to_string("/proc/self/cgroup").unwrap_or_default(),
    };
    let installed = fs::read_to_string("/proc/meminfo").ok().and_then(|text| total(&text));

    Machine {
        cores: std::thread::available_parallelism().map_or(1, NonZero::get),
        memory: lowest(&[installed, groups.memory()]),
        // The process raises its soft limit to this one.
        descriptors: lowest(&[getrlimit(Resource::Nofile).maximum]),
        threads: lowest(&[getrlimit(Resource::Nproc).current, groups.threads()]),
    }
}

fn lowest(limits: &[Option<u64>]) -> usize {
    limits.iter().flatten().min().and_then(|limit| usize::try_from(*limit).ok()).unwrap_or(usize::MAX)
}

/// The control groups of this process, in cgroup v1 or v2.
struct ControlGroups {
    mount: PathBuf,
    /// The text of `/proc/self/cgroup`.
    membership: String,
}

impl ControlGroups {
    /// Above `memory.high`, the kernel throttles the process.
    fn memory(&self) -> Option<u64> {
        let unified = self.v2("memory.max").into_iter().chain(self.v2("memory.high")).min();
        unified.or_else(|| self.v1("memory", "memory.limit_in_bytes"))
    }

    fn threads(&self) -> Option<u64> {
        self.v2("pids.max").or_else(|| self.v1("pids", "pids.max"))
    }

    fn v1(&self, controller: &str, file: &str) -> Option<u64> {
        self.limit(&self.mount.join(controller), &format!(":{controller}:/"), file)
    }

    fn v2(&self, file: &str) -> Option<u64> {
        self.limit(&self.mount, "0::/", file)
    }

    /// The lowest limit of the group whose path follows `marker`, and of its parents.
    fn limit(&self, root: &Path, marker: &str, file: &str) -> Option<u64> {
        let path = self.membership.lines().find_map(|line| line.split_once(marker)).map_or("", |(_, path)| path);
        let group = root.join(path);
        let groups = group.ancestors().take_while(|path| path.starts_with(root));
        groups.filter_map(|path| fs::read_to_string(path.join(file)).ok()?.trim().parse::<u64>().ok()).min()
    }
}

/// From the text of proc_meminfo(5).
fn total(text: &str) -> Option<u64> {
    let line = text.lines().find_map(|line| line.strip_prefix("MemTotal:"))?;
    Some(line.trim().strip_suffix("kB")?.trim_end().parse::<u64>().ok()? << 10)
}

/// Set by the stack file, since the kernel's host name in a container is the container's ID.
pub(super) const NAME_VARIABLE: &str = "ROO_MACHINE_NAME";

/// The default of `--hostname`.
pub(crate) fn name() -> String {
    std::env::var(NAME_VARIABLE).unwrap_or_else(|_| rustix::system::uname().nodename().to_string_lossy().into_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_cgroup_versions_are_read() -> std::io::Result<()> {
        for (file, own) in [
            ("a/memory.high", "0::/a\n"),
            ("a/pids.max", "0::/a\n"),
            ("pids/a/pids.max", "3:pids:/a\n"),
            ("a/memory.max", "0::/a/b\n"),
            ("memory/memory.limit_in_bytes", "4:memory:/docker/1\n0::/\n"),
        ] {
            let mount = tempfile::tempdir()?;
            let file = mount.path().join(file);
            fs::create_dir_all(file.with_file_name(""))?;
            fs::write(&file, "268435456\n")?;

            let groups = ControlGroups { mount: mount.path().into(), membership: own.into() };
            let limit = if file.ends_with("pids.max") { groups.threads() } else { groups.memory() };
            assert_eq!(limit, Some(256 << 20), "{file:?}");
        }
        Ok(())
    }

    #[test]
    fn the_machines_memory_is_read() {
        assert_eq!(total("MemTotal:        8123456 kB\nMemFree: 1 kB\n"), Some(8_123_456 << 10));
        assert_eq!(total("MemFree: 1 kB\n"), None);
        assert!((1 << 20..usize::MAX).contains(&detect().memory));
    }
}
