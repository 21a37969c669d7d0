//! Decides what a full record loses: the oldest requests of the kinds that take the most space.
//!
//! Each kind may keep the same number of bytes, and a kind that needs fewer leaves the rest to the others. With 24 MB, kinds
//! of 1, 2 and 28 MB keep 1, 2 and 21 MB.

use std::collections::HashMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::io::{self, Read};

use super::entry::{self, Body, Entry, Kind};
use super::left_out::Counts;

/// The bytes of each kind, by the kind's hash.
#[derive(Default)]
pub(super) struct Usage(HashMap<u64, u64>);

/// The bytes that each kind has yet to lose, and the requests that were dropped so far.
pub(super) struct Excess {
    bytes: HashMap<u64, u64>,
    dropped: Counts,
}

impl Usage {
    pub(super) fn add(&mut self, source: impl Read) -> io::Result<()> {
        entry::read(source, |entry, _| {
            *self.0.entry(hash(entry.head.kind)).or_default() += entry.bytes.len() as u64;
            Ok(())
        })?;
        Ok(())
    }

    pub(super) fn excess_over(mut self, target_bytes: u64) -> Excess {
        let share = share_of(self.0.values().copied().collect(), target_bytes);
        self.0.retain(|_, bytes| {
            *bytes = bytes.saturating_sub(share);
            *bytes > 0
        });
        Excess { bytes: self.0, dropped: Counts::default() }
    }
}

impl Excess {
    /// Whether an entry stays. Call it for all entries, from the oldest to the newest.
    pub(super) fn keeps(&mut self, entry: &Entry<'_>) -> bool {
        let Some(excess) = self.bytes.get_mut(&hash(entry.head.kind)).filter(|excess| **excess > 0) else {
            return true;
        };
        *excess = excess.saturating_sub(entry.bytes.len() as u64);

        let (first, count) = match entry.body() {
            Some(Body::LeftOut { first, count }) => (first, count),
            _ => (entry.head.time, 1),
        };
        self.dropped.add(entry.head.kind, first, entry.head.time, count);
        false
    }

    /// The entries that count what was dropped since the last call.
    pub(super) fn take_counts(&mut self) -> Vec<u8> {
        std::mem::take(&mut self.dropped).encode()
    }
}

/// Trims entries in memory to `target_bytes`, plus the counts of the dropped requests.
pub(super) fn in_memory(entries: &[u8], target_bytes: usize) -> io::Result<Vec<u8>> {
    let mut usage = Usage::default();
    usage.add(entries)?;
    let mut excess = usage.excess_over(target_bytes as u64);

    let mut kept = Vec::with_capacity(target_bytes);
    entry::read(entries, |entry, _| {
        if excess.keeps(entry) {
            kept.extend_from_slice(entry.bytes);
        }
        Ok(())
    })?;
    kept.extend(excess.take_counts());
    Ok(kept)
}

/// The most bytes that a kind may keep, so that kinds of these sizes fit into `available`.
fn share_of(mut sizes: Vec<u64>, mut available: u64) -> u64 {
    sizes.sort_unstable();
    for (index, size) in sizes.iter().enumerate() {
        let share = available / (sizes.len() - index) as u64;
        if *size > share {
            return share;
        }
        available -= size;
    }
    u64::MAX
}

fn hash(kind: Kind<'_>) -> u64 {
    let mut hasher = DefaultHasher::new();
    kind.hash(&mut hasher);
    hasher.finish()
}
