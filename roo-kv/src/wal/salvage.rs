//! Replaces a damaged log with a valid one that holds the entries that are still usable.

use std::io;
use std::path::{Path, PathBuf};

use super::frame::{self, FrameId};
use super::record::{Record, State};
use super::watermark::Watermark;
use super::{newest, recovery, segment};
use crate::disk::{Disk, atomic_file};
use crate::types::log::{LogIdForm, VoteForm};

/// Added to the names of replaced segments, and to the name of the log's directory for the marker.
const DAMAGED: &str = "damaged";
const MARKER_VERSION: u8 = 1;

/// Writes a log that begins after the snapshot at `base`, with the highest known vote. The old segments are renamed.
/// May be repeated after a crash.
pub(crate) fn rebuild(disk: &dyn Disk, dir: &Path, base: Option<LogIdForm>) -> io::Result<()> {
    disk.create_dir(dir)?;
    let mut files = Vec::new();
    for path in disk.list(dir)? {
        let number = segment::number(&path).map_err(|fault| segment::damaged(&path, 0, &fault))?;
        files.extend(number.map(|number| (number, path)));
    }

    let watermark = Watermark::read(disk, dir).unwrap_or_default();
    let parts = recovery::readable_parts(disk, dir, &files).map_err(io::Error::other)?;
    let usable = parts.iter().rfind(|part| part.continues(base));
    let last = usable.and_then(|part| part.last()).max(base);

    let votes = parts.iter().filter_map(|part| part.state().vote).chain(watermark.vote);
    let vote = votes.map(|vote| (vote.term, vote.node)).chain(last.map(|last| (last.term, last.node))).max();
    let vote = vote.map(|(term, node)| VoteForm { term, node, committed: false });
    let next_index = base.map_or(0, |base| base.index + 1);
    let state = Record::State(State { vote, committed: base, purged: base, next_index });
    let entries = usable.into_iter().flat_map(|part| part.find(next_index, u64::MAX, usize::MAX));

    // Both numbers continue, so that the log counts as damaged until the new segment has its name.
    let number = files.last().map_or(0, |last| last.0).max(newest::read(disk, dir).unwrap_or(0)) + 1;
    let first_sequence = watermark.sequence.max(1);
    let path = segment::path(dir, number);
    let temporary = path.with_extension("new");

    let file = disk.create(&temporary)?;
    let mut bytes = segment::header(number, first_sequence).to_vec();
    let mut offset = 0;
    let records = std::iter::once(Ok(state)).chain(entries.map(|found| found.entry().map(Record::Entry)));
    for (sequence, record) in (first_sequence..).zip(records) {
        frame::encode(FrameId { segment: number, sequence }, [&record?], &mut bytes)?;
        file.write_all_at(&bytes, offset)?;
        offset += bytes.len() as u64;
        bytes.clear();
    }
    file.sync()?;

    newest::write(disk, dir, number)?;
    disk.rename(&temporary, &path)?;
    disk.sync_dir(dir)?;
    for (_, old) in &files {
        disk.rename(old, &old.with_added_extension(DAMAGED))?;
    }
    disk.sync_dir(dir)
}

/// Deletes the segments that [`rebuild`] has renamed.
pub(crate) fn remove_damaged(disk: &dyn Disk, dir: &Path) -> io::Result<()> {
    let is_damaged = |path: &&PathBuf| path.extension().is_some_and(|extension| extension == DAMAGED);
    disk.list(dir)?.iter().filter(is_damaged).try_for_each(|path| disk.remove(path))
}

/// `wal.damaged`: exists while the log lacks entries that the node has acknowledged.
pub(super) fn marker_path(dir: &Path) -> PathBuf {
    dir.with_added_extension(DAMAGED)
}

pub(crate) fn has_marker(disk: &dyn Disk, dir: &Path) -> io::Result<bool> {
    match disk.open(&marker_path(dir)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
        opened => opened.map(|_| true),
    }
}

/// Durable when it returns.
pub(crate) fn set_marker(disk: &dyn Disk, dir: &Path) -> io::Result<()> {
    atomic_file::write(disk, &marker_path(dir), MARKER_VERSION, &())
}

/// Durable when it returns.
pub(crate) fn clear_marker(disk: &dyn Disk, dir: &Path) -> io::Result<()> {
    if has_marker(disk, dir)? {
        disk.remove(&marker_path(dir))?;
    }
    atomic_file::sync_parent(disk, dir)
}
