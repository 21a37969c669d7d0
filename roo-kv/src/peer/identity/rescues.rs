//! The records of the rescues that led to the present cluster.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::sync::PoisonError;

use serde::{Deserialize, Serialize};

use super::{FORMER_MAX, Identity};
use crate::disk::{Disk, atomic_file};
use crate::raft::Position;
use crate::types::appended;
use crate::types::id::{ClusterId, NodeId};

/// A list of [`RescueRecord`]s. Data from releases up to 0.8.0 lacks it.
const RESCUES_FILE: &str = "rescues";
const RESCUES_VERSION: u8 = 1;

/// A rescue on the way to the present cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct RescueRecord {
    /// The cluster that was rescued.
    pub(crate) former: ClusterId,
    /// The node on which the rescue was run.
    pub(crate) node: NodeId,
    /// When it was run, in milliseconds since 1970.
    pub(crate) at: u64,
    /// How much of the former cluster's history the node had. Unknown if a release up to 0.9.0 ran the rescue.
    #[serde(skip)]
    pub(crate) position: Option<Position>,
}

/// A list of rescues in a file or a message. The positions follow the list, and files from releases up to 0.9.0 lack them.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct RescuesForm {
    records: Vec<RescueRecord>,
    #[serde(deserialize_with = "appended::or_default")]
    positions: BTreeMap<ClusterId, Position>,
}

impl RescuesForm {
    pub(crate) fn new(records: &[RescueRecord]) -> Self {
        let positions = records.iter().filter_map(|rescue| Some((rescue.former, rescue.position?))).collect();
        Self { records: records.to_vec(), positions }
    }

    pub(crate) fn records(&self) -> impl Iterator<Item = RescueRecord> {
        self.records
            .iter()
            .map(|rescue| RescueRecord { position: self.positions.get(&rescue.former).copied(), ..*rescue })
    }
}

/// Reads the rescues of a data directory. An unreadable file counts as empty.
pub(super) fn load(disk: &dyn Disk, dir: &Path) -> Vec<RescueRecord> {
    let rescues: Option<RescuesForm> = atomic_file::read(disk, &dir.join(RESCUES_FILE), RESCUES_VERSION)
        .unwrap_or_else(|error| {
            tracing::warn!(%error, "cannot read the file `rescues` in the data directory; continuing without it");
            None
        });
    rescues.iter().flat_map(RescuesForm::records).collect()
}

impl Identity {
    /// The rescues that led to the present cluster, as far as they were recorded.
    pub(crate) fn rescues(&self) -> Vec<RescueRecord> {
        let mut rescues = self.rescues.lock().unwrap_or_else(PoisonError::into_inner).clone();
        // A crash may have ended a rescue of the present cluster before it took effect.
        let own = self.cluster();
        rescues.retain(|rescue| Some(rescue.former) != own);
        rescues
    }

    /// Whether one of these rescues is unknown to this node.
    pub(crate) fn lacks_rescues(&self, rescues: &[RescueRecord]) -> bool {
        let known = self.rescues();
        rescues.iter().any(|rescue| known.iter().all(|known| known.former != rescue.former))
    }

    /// Saves the rescues that are unknown to this node. Blocks on the disk.
    pub(crate) fn learn_rescues(&self, rescues: &[RescueRecord]) -> io::Result<()> {
        let _changing = self.changing.lock().unwrap_or_else(PoisonError::into_inner);
        let mut all = self.rescues();
        all.extend(rescues.iter().filter(|rescue| self.lacks_rescues(&[**rescue])));
        all.drain(..all.len().saturating_sub(FORMER_MAX));
        atomic_file::write(
            &*self.disk,
            &self.path.with_file_name(RESCUES_FILE),
            RESCUES_VERSION,
            &RescuesForm::new(&all),
        )?;
        *self.rescues.lock().unwrap_or_else(PoisonError::into_inner) = all;
        Ok(())
    }
}
