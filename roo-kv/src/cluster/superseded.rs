//! Sets the data of a node aside: after its cluster was rescued without it, or after its history has forked from the leader's.
//!
//! The old log may hold writes that exist nowhere else, so nothing is deleted: it moves to a subdirectory that is a data
//! directory of its own.

use std::io;
use std::path::{Path, PathBuf};

use crate::disk::{Disk, atomic_file};
use crate::peer::identity::{Errand, Identity};
use crate::raft::ACTIVITY_FILE;
use crate::types::id::ClusterId;
use crate::wal::{salvage, side_files};

const PREFIX: &str = "superseded-";

/// Exists from the detection of a fork until the next start has moved the data. It holds the name of the subdirectory.
const FORKED_FILE: &str = "forked";
const FORKED_VERSION: u8 = 1;

/// The subdirectories with data that was set aside. Blocking.
pub(crate) fn list(disk: &dyn Disk, dir: &Path) -> io::Result<Vec<PathBuf>> {
    let mut paths = disk.list(dir)?;
    paths.retain(|path| path.file_name().is_some_and(|name| name.to_string_lossy().starts_with(PREFIX)));
    Ok(paths)
}

/// Makes the next start set the data aside. The node stays a member of its cluster. Blocking.
pub(crate) fn mark_forked(dir: &Path, identity: &Identity) -> io::Result<()> {
    let Some(cluster) = identity.cluster() else { return Ok(()) };
    let taken = list(identity.disk(), dir)?;
    let mut names = (1..=taken.len() + 1).map(|number| format!("{PREFIX}{cluster}-{number}"));
    let name = names.find(|name| !taken.contains(&dir.join(name))).unwrap_or_default();
    atomic_file::write(identity.disk(), &dir.join(FORKED_FILE), FORKED_VERSION, &name)
}

/// Moves log, snapshots and state away if that is due, and returns whether it was. May be repeated after a crash. Blocking.
pub(crate) fn set_aside(dir: &Path, identity: &Identity) -> io::Result<bool> {
    Ok(set_aside_after_fork(dir, identity)? || set_aside_after_rescue(dir, identity)?)
}

fn set_aside_after_rescue(dir: &Path, identity: &Identity) -> io::Result<bool> {
    let Some(cluster) = identity.data_to_set_aside() else { return Ok(false) };
    let aside = path(dir, cluster);
    move_data(dir, &aside, identity, cluster)?;
    identity.finish_setting_aside()?;
    tracing::warn!(
        path = %aside.display(), former = %cluster,
        "this node's cluster was rescued without it; its old data was set aside, and it joins the rescued cluster. \
         Delete that directory once you are sure that no writes are missing"
    );
    Ok(true)
}

fn set_aside_after_fork(dir: &Path, identity: &Identity) -> io::Result<bool> {
    let disk = identity.disk();
    let marker = dir.join(FORKED_FILE);
    let Some(name) = atomic_file::read::<String>(disk, &marker, FORKED_VERSION)? else { return Ok(false) };

    // A rescue at the same moment has made this node leave the forked cluster.
    let cluster = identity.cluster().filter(|_| identity.errand() != Some(Errand::Rescue));
    if let Some(cluster) = cluster {
        let aside = dir.join(name);
        move_data(dir, &aside, identity, cluster)?;
        // The node has acknowledged entries that it no longer has, so it must not vote until it is refilled.
        salvage::set_marker(disk, &dir.join("wal"))?;
        tracing::warn!(
            path = %aside.display(),
            "this node's history differed from the leader's; its data was set aside, and it joins again. Delete that \
             directory once you are sure that no writes are missing"
        );
    }

    disk.remove(&marker)?;
    disk.sync_dir(dir)?;
    Ok(cluster.is_some())
}

fn move_data(dir: &Path, aside: &Path, identity: &Identity, cluster: ClusterId) -> io::Result<()> {
    let disk = identity.disk();
    disk.create_dir(aside)?;
    identity.write_former_self(aside, cluster)?;
    for (from, to) in parts(dir).zip(parts(aside)) {
        match disk.rename(&from, &to) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            _ => {}
        }
    }
    disk.sync_dir(aside)?;
    disk.sync_dir(dir)
}

/// The files and directories that hold a node's data.
fn parts(dir: &Path) -> impl Iterator<Item = PathBuf> {
    side_files(&dir.join("wal")).into_iter().chain(["wal", "snapshots", "db", ACTIVITY_FILE].map(|it| dir.join(it)))
}

fn path(dir: &Path, cluster: ClusterId) -> PathBuf {
    dir.join(format!("{PREFIX}{cluster}"))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::fs;
    use std::sync::Arc;

    use super::*;
    use crate::disk::RealDisk;
    use crate::peer::identity::Standing;

    const OLD: ClusterId = ClusterId(1);
    const RESCUED: ClusterId = ClusterId(2);

    #[test]
    fn data_moves_once_also_after_a_crash_and_before_the_node_may_join() {
        let dir = tempfile::tempdir().unwrap();
        let (dir, aside) = (dir.path(), path(dir.path(), OLD));
        let identity = Identity::load_or_create(Arc::new(RealDisk), dir).unwrap();
        identity.replace(&Standing::Pristine, Standing::Member { cluster: OLD, founders: None }).unwrap();
        identity.supersede(RESCUED).unwrap();
        identity.expect_to_join(RESCUED);
        assert!(!identity.admit(RESCUED).unwrap(), "the old log is still in place");

        // An earlier attempt got as far as the log.
        for part in [aside.join("wal"), dir.join("snapshots")] {
            fs::create_dir_all(&part).unwrap();
            fs::write(part.join("file"), "old").unwrap();
        }
        set_aside(dir, &identity).unwrap();
        assert!(aside.join("wal/file").exists() && aside.join("snapshots/file").exists());
        assert!(!dir.join("snapshots").exists());
        let former = Identity::load_or_create(Arc::new(RealDisk), &aside).unwrap();
        assert_eq!((former.node, former.cluster()), (identity.node, Some(OLD)));

        fs::create_dir(dir.join("wal")).unwrap();
        set_aside(dir, &identity).unwrap();
        assert!(dir.join("wal").exists(), "the new log stays");
        identity.expect_to_join(OLD);
        assert!(!identity.admit(OLD).unwrap());
        identity.expect_to_join(RESCUED);
        assert!(identity.admit(RESCUED).unwrap());
    }

    #[test]
    fn each_fork_gets_its_own_directory_and_the_node_stays_a_member() {
        let dir = tempfile::tempdir().unwrap();
        let dir = dir.path();
        let identity = Identity::load_or_create(Arc::new(RealDisk), dir).unwrap();
        identity.replace(&Standing::Pristine, Standing::Member { cluster: OLD, founders: None }).unwrap();
        for history in ["first", "second"] {
            fs::create_dir(dir.join("wal")).unwrap();
            fs::write(dir.join("wal/file"), history).unwrap();
            mark_forked(dir, &identity).unwrap();
            assert!(set_aside(dir, &identity).unwrap());
            assert!(!set_aside(dir, &identity).unwrap());
        }

        let read = |aside: PathBuf| fs::read_to_string(aside.join("wal/file")).unwrap();
        assert_eq!(list(&RealDisk, dir).unwrap().into_iter().map(read).collect::<Vec<_>>(), ["first", "second"]);
        assert!(salvage::has_marker(&RealDisk, &dir.join("wal")).unwrap());
        assert_eq!(identity.cluster(), Some(OLD));
    }
}
