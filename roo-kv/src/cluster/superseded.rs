//! Sets the data of a node aside whose cluster was rescued without it, so that it can join the rescued cluster.
//!
//! The old log may hold writes that the rescued node never had, so nothing is deleted: it moves to a subdirectory that is
//! a data directory of its own.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use crate::peer::identity::Identity;
use crate::types::id::ClusterId;
use crate::wal::side_files;

/// Moves log, snapshots and state away, unless that was done before. May be repeated after a crash. Blocking.
pub(crate) fn set_aside(dir: &Path, identity: &Identity) -> io::Result<()> {
    let Some(cluster) = identity.data_to_set_aside() else { return Ok(()) };
    let aside = path(dir, cluster);
    fs::create_dir_all(&aside)?;
    identity.write_former_self(&aside, cluster)?;
    let parts =
        |dir: &Path| side_files(&dir.join("wal")).into_iter().chain(["wal", "snapshots", "db"].map(|it| dir.join(it)));
    for (from, to) in parts(dir).zip(parts(&aside)) {
        match fs::rename(from, to) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            _ => {}
        }
    }
    File::open(&aside)?.sync_all()?;
    File::open(dir)?.sync_all()?;
    identity.finish_setting_aside()?;
    tracing::warn!(
        path = %aside.display(), former = %cluster,
        "this node's cluster was rescued without it; its old data was set aside, and it joins the rescued cluster. \
         Delete that directory once you are sure that no writes are missing"
    );
    Ok(())
}

fn path(dir: &Path, cluster: ClusterId) -> PathBuf {
    dir.join(format!("superseded-{cluster}"))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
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
}
