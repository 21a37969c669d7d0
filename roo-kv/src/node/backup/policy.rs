//! Lets the caller decide what a restore leaves out of a backup, and what it keeps of the present state.

use std::collections::HashSet;

use crate::disk::record_file::write_record;
use crate::state::{self, Tree};
use crate::types::command::ENTRY_BYTES_TARGET;
use crate::types::error::RestoreError;
use crate::types::key::Key;

/// Decides about single entries during a restore. Called on a thread that may block.
pub trait RestorePolicy: Send + Sync + 'static {
    /// Whether an entry of the backup only held for the cluster that it was taken of, and is left out.
    fn is_stale(&self, key: &Key, value: &[u8]) -> bool;

    /// What happens to an entry of the present state; `in_backup`: the backup has an entry with that key.
    fn existing(&self, key: &Key, value: &[u8], in_backup: bool) -> Existing;

    /// Sees each entry of the backup before anything is written, also those that are left out.
    fn inspect(&self, _key: &Key, _value: &[u8]) {}

    /// The largest backup that is restored, in bytes after decompression.
    fn bytes_max(&self) -> usize {
        usize::MAX
    }
}

/// What a restore does with an entry that the cluster already has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Existing {
    /// The cluster is in use: the restore is refused.
    Refuse,
    /// The entry is dropped.
    Replace,
    /// The entry stays, also in place of the backup's. One that is attached to a lease is dropped with that lease.
    Keep,
}

/// The records under `prefixes` that are kept, in parts for the log.
pub(super) fn kept_parts(
    policy: &dyn RestorePolicy,
    records: &Tree,
    prefixes: &[String],
    in_backup: &HashSet<Key>,
) -> Result<Vec<Vec<u8>>, RestoreError> {
    let (mut parts, mut part) = (Vec::new(), Vec::new());
    for prefix in prefixes {
        let prefix = state::entry_prefix(prefix);
        for (raw_key, raw_entry) in records.prefix(&prefix) {
            let Some((key, entry)) = state::entry_of(raw_key, raw_entry)? else { continue };
            match policy.existing(&key, &entry.value, in_backup.contains(&key)) {
                Existing::Refuse => return Err(RestoreError::NotEmpty { key }),
                Existing::Keep if entry.lease.is_none() => write_record(&mut part, raw_key, raw_entry)?,
                Existing::Keep | Existing::Replace => {}
            }
            if part.len() >= ENTRY_BYTES_TARGET {
                parts.push(std::mem::take(&mut part));
            }
        }
    }
    parts.extend((!part.is_empty()).then_some(part));
    Ok(parts)
}
