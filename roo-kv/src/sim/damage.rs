//! Damage to the files of a host that is down.
#![allow(clippy::unwrap_used)]

use std::path::{Path, PathBuf};

use crate::disk::{Disk, SimulatedDisk};

#[derive(Clone, Copy, Debug)]
pub(super) enum Damage {
    CutTail,
    CutAtFrame,
    ZeroedTail,
    FlippedBit,
    DeletedSegment,
    DeletedLog,
    DeletedSnapshot,
}

impl Damage {
    pub(super) const TAILS: [Self; 4] = [Self::CutTail, Self::CutAtFrame, Self::ZeroedTail, Self::FlippedBit];
    pub(super) const FILES: [Self; 3] = [Self::DeletedSegment, Self::DeletedLog, Self::DeletedSnapshot];

    pub(super) fn apply(self, disk: &SimulatedDisk) {
        let mut segments = disk.list(Path::new("/data/wal")).unwrap();
        segments.retain(|path| path.extension().is_some_and(|extension| extension == "wal"));
        let Some(newest) = segments.last() else { return };
        let mut bytes = disk.content(newest).unwrap();
        let half = bytes.iter().rposition(|byte| *byte != 0).unwrap_or(0) / 2;
        let at = fastrand::usize(..=half);
        let remove = |paths: &[PathBuf]| paths.iter().for_each(|path| disk.remove(path).unwrap());
        match self {
            Self::CutTail => bytes.truncate(at),
            Self::CutAtFrame => {
                let magic = bytes[..at].windows(4).rposition(|window| window == b"FRAM");
                bytes.truncate(magic.map_or(0, |magic| magic - 4));
            }
            Self::ZeroedTail => bytes[at..].fill(0),
            Self::FlippedBit => bytes.iter_mut().skip(at).take(32).for_each(|byte| *byte ^= 1),
            Self::DeletedSegment => return remove(&segments[fastrand::usize(..segments.len())..][..1]),
            Self::DeletedLog => return remove(&segments),
            Self::DeletedSnapshot => return remove(&disk.list(Path::new("/data/snapshots")).unwrap()),
        }
        disk.create(newest).unwrap().write_all_at(&bytes, 0).unwrap();
    }
}
