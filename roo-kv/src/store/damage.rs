//! Opens the log, and decides what a node does if it has lost acknowledged entries.
//!
//! A member keeps what is usable and waits for a leader to refill it (`tasks::catch_up`). A single node has no other copy,
//! so it refuses to start until the operator accepts the loss.

use std::io;
use std::path::Path;
use std::sync::Arc;

use super::data_dir::{SNAPSHOTS, WAL, io_fault};
use crate::disk::{Disk, RealDisk};
use crate::peer::address_book::AddressBook;
use crate::peer::identity::{Errand, Identity};
use crate::raft::LogStore;
use crate::snapshot::{Shelf, SnapshotHeader};
use crate::state::{Meta, Tree};
use crate::types::error::StartError;
use crate::types::log::LogIdForm;
use crate::wal::{self, Driver, Watermark, salvage};

/// The operator creates this file to start a single node with what is left. It counts for one start.
const ACCEPT_LOSS: &str = "accept-data-loss";

/// The last known addresses of the other nodes, such as `[fd00::2]:6300`. `None` if the data directory names no member other
/// than its own node. It only reads, so the node may be running.
#[must_use]
pub fn other_members(data_dir: &Path) -> Option<Vec<String>> {
    let watermark = Watermark::read(&RealDisk, &data_dir.join(WAL));
    let book = AddressBook::load(Arc::new(RealDisk), data_dir);
    names_peers(watermark, &book).then(|| book.addresses())
}

/// The address book also lists former members, so it counts only if the watermark has no answer.
fn names_peers(watermark: Option<Watermark>, book: &AddressBook) -> bool {
    watermark.and_then(|it| it.has_peers).unwrap_or_else(|| !book.addresses().is_empty())
}

/// The parts of a data directory that its log is checked against.
pub(crate) struct LogCheck<'a> {
    pub(crate) disk: &'a Arc<dyn Disk>,
    pub(crate) dir: &'a Path,
    pub(crate) driver: Driver,
    pub(crate) identity: &'a Identity,
    pub(crate) book: &'a AddressBook,
    pub(crate) shelf: &'a Shelf,
    pub(crate) checkpoint: Option<(&'a Tree, &'a Meta)>,
}

impl LogCheck<'_> {
    /// Blocking.
    pub(crate) fn open(&self) -> Result<LogStore, StartError> {
        let disk = &**self.disk;
        let wal = self.dir.join(WAL);
        let accept = self.dir.join(ACCEPT_LOSS);
        let unusable = |error| io_fault(&wal, error);

        let files = disk.list(self.dir).map_err(unusable)?;
        let watermark = Watermark::read(disk, &wal);
        let has_peers = names_peers(watermark, self.book);

        if self.identity.errand() == Some(Errand::Rescue) {
            salvage::clear_marker(disk, &wal).map_err(unusable)?;
        }

        let opened = if self.identity.errand() == Some(Errand::Reset) {
            // An interrupted reset has deleted any part of the files.
            self.open_log()
        } else if self.identity.cluster().is_some() && wal::is_absent(disk, &wal, &files) {
            Err(StartError::Damaged { path: wal.clone(), fault: "the log is missing".to_owned() })
        } else {
            self.open_log().and_then(|log| self.compare(log, has_peers, watermark.is_some()))
        };

        let log = match opened {
            Err(StartError::Damaged { path, fault }) => {
                if has_peers {
                    tracing::error!(
                        path = %path.display(), fault,
                        "the log is damaged; this node neither votes nor serves until a leader has refilled it"
                    );
                    salvage::set_marker(disk, &wal).map_err(unusable)?;
                } else if files.contains(&accept) {
                    tracing::warn!(path = %path.display(), fault, "the log is damaged; continuing with the data that is left");
                    // A rescue also keeps the revisions of lost writes from being used again.
                    self.identity.begin_rescue(None).map_err(unusable)?;
                } else {
                    let fault = format!(
                        "{fault}. Acknowledged writes may be lost. To start with the data that is left, create the empty \
                         file {}",
                        accept.display()
                    );
                    return Err(StartError::Damaged { path, fault });
                }
                self.salvage().map_err(unusable)?;
                self.open_log()?
            }
            other => other?,
        };

        if files.contains(&accept) {
            disk.remove(&accept).map_err(|error| io_fault(&accept, error))?;
        }
        Ok(log)
    }

    fn open_log(&self) -> Result<LogStore, StartError> {
        LogStore::open(Arc::clone(self.disk), &self.dir.join(WAL), self.driver)
    }

    /// Checks both ends of the log against the snapshot and the checkpoint.
    fn compare(&self, log: LogStore, has_peers: bool, has_watermark: bool) -> Result<LogStore, StartError> {
        let (purged, last) = log.bounds();
        let (snapshot, checkpoint) = (self.snapshot(), self.checkpoint.and_then(|(_, meta)| meta.applied));
        // A member may apply an entry, or install a snapshot, before its own log has it.
        let applied = match (has_peers, has_watermark) {
            (true, true) => None,
            (true, false) => checkpoint.filter(|_| checkpoint > snapshot),
            (false, _) => checkpoint.max(snapshot),
        };
        if let Some(applied) = applied.filter(|_| applied > last) {
            let fault = format!("the log ends before entry {}, which this node has applied", applied.index);
            return Err(StartError::Damaged { path: wal::newest_segment(&**self.disk, &self.dir.join(WAL)), fault });
        }
        if let Some(purged) = purged.filter(|_| snapshot.max(checkpoint.filter(|_| checkpoint <= last)) < purged) {
            let fault = format!("the snapshot of the entries up to {} is missing or damaged", purged.index);
            return Err(StartError::Damaged { path: self.dir.join(SNAPSHOTS), fault });
        }
        Ok(log)
    }

    fn salvage(&self) -> io::Result<()> {
        if let Some((records, meta)) = self.checkpoint.filter(|(_, meta)| meta.applied > self.snapshot()) {
            self.shelf.write(&SnapshotHeader { meta: meta.clone() }, records.range(&[]))?;
        }
        salvage::rebuild(&**self.disk, &self.dir.join(WAL), self.snapshot())
    }

    fn snapshot(&self) -> Option<LogIdForm> {
        self.shelf.newest().and_then(|(header, _)| header.meta.applied)
    }
}
