//! The stored forms of the state: postcard behind a version byte.

use std::io;
use std::sync::Arc;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::tree::Tree;
use crate::types::id::Revision;
use crate::types::log::{LogIdForm, StoredMembershipForm};
use crate::types::txn::Entry;

const VERSION: u8 = 1;

/// Room for most records. They are copied to where they stay, so this is soon given back.
const ROOM_BYTES: usize = 512;

/// Readers and watchers share a value of this size with the state. A smaller one is cheaper to copy.
const SHARED_BYTES_MIN: usize = 256;

/// Facts about the whole state, written with every batch.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Meta {
    /// The last entry of the log that the state contains.
    pub(crate) applied: Option<LogIdForm>,
    /// Shared, because these facts are copied for every batch.
    pub(crate) membership: Arc<StoredMembershipForm>,
    pub(crate) revision: Revision,
    /// The newest lease; the next one is greater by one.
    pub(crate) last_lease: u64,
}

/// A lease. When it ends is the leader's knowledge, not the state's.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct LeaseRecord {
    pub(crate) ttl_ms: u64,
}

/// More revisions and leases than can have been seen of a history whose end is lost.
const GAP: u64 = 1_000_000_000;

impl Meta {
    /// Numbers what follows above everything that somebody may have seen, so that nothing new passes for something known.
    pub(super) fn leave_gap(&mut self) {
        self.revision.0 += GAP;
        self.last_lease += GAP;
    }

    /// Whether a restore or a rescue has left a gap in the numbering.
    pub(crate) fn has_gap(&self) -> bool {
        self.last_lease >= GAP
    }
}

impl Tree {
    /// Reads a record.
    pub(super) fn read<'a, T: Deserialize<'a>>(&'a self, key: &[u8]) -> io::Result<Option<T>> {
        self.get(key).map(decode).transpose()
    }

    /// Decodes the entry in `record`, which is stored under `key`. All but a small value share the record's memory.
    pub(super) fn decode_entry(&self, key: &[u8], record: &[u8]) -> io::Result<Entry> {
        let Some(shared) = (record.len() >= SHARED_BYTES_MIN).then(|| self.get_shared(key)).flatten() else {
            return decode(record);
        };
        let record = Bytes::from_owner(shared.clone());
        // postcard writes a struct as the tuple of its fields.
        let (value, create_revision, mod_revision, version, lease) = decode(&record)?;
        Ok(Entry { value: record.slice_ref(value), create_revision, mod_revision, version, lease })
    }

    /// Writes an entry. Returns it as [`decode_entry`](Self::decode_entry) would, so that watchers hold no second copy.
    pub(super) fn write_entry(&mut self, key: &[u8], entry: Entry) -> io::Result<Entry> {
        let record = encode(&entry)?;
        self.insert(key, &record);
        if record.len() < SHARED_BYTES_MIN { Ok(entry) } else { self.decode_entry(key, &record) }
    }

    /// Writes a record.
    pub(super) fn write<T: Serialize>(&mut self, key: &[u8], record: &T) -> io::Result<()> {
        self.insert(key, &encode(record)?);
        Ok(())
    }

    /// The keys that start with `prefix`, ascending, for who changes records on the way.
    pub(super) fn keys(&self, prefix: &[u8]) -> Vec<Vec<u8>> {
        self.prefix(prefix).map(|(key, _)| key.to_vec()).collect()
    }
}

/// Encodes a record.
pub(crate) fn encode<T: Serialize>(record: &T) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::with_capacity(ROOM_BYTES);
    bytes.push(VERSION);
    postcard::to_extend(record, &mut bytes).map_err(io::Error::other)?;
    Ok(bytes)
}

/// Decodes a record.
///
/// # Errors
/// [`io::ErrorKind::InvalidData`] for anything that [`encode`] did not make.
pub(crate) fn decode<'a, T: Deserialize<'a>>(bytes: &'a [u8]) -> io::Result<T> {
    let damaged = |fault: String| io::Error::new(io::ErrorKind::InvalidData, format!("invalid stored record: {fault}"));
    match bytes.split_first() {
        Some((&VERSION, body)) => postcard::from_bytes(body).map_err(|e| damaged(e.to_string())),
        Some((version, _)) => Err(damaged(format!("unknown format {version}"))),
        None => Err(damaged("empty".to_owned())),
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use crate::state::{all, entry, entry_key};
    use crate::types::id::LeaseId;

    #[test]
    fn readers_share_all_but_a_small_value() {
        let value = Bytes::from(vec![7; SHARED_BYTES_MIN]);
        let given = Entry {
            value,
            create_revision: Revision(1),
            mod_revision: Revision(2),
            version: 3,
            lease: Some(LeaseId(4)),
        };
        let mut records = Tree::default();
        let written = records.write_entry(&entry_key("a"), given.clone()).unwrap();
        for read in [entry(&records, "a").unwrap().unwrap(), all(&records, "").unwrap().remove(0).1] {
            assert!(read == given && read.value.as_ptr() == written.value.as_ptr());
        }
        records.remove(&entry_key("a"));
        assert_eq!(records.bytes(), 0);
    }
}
