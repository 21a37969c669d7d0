//! The state machine: what follows from the log, and nothing else. No clock, no randomness, no I/O.

mod apply;
mod condition;
mod cost;
mod dedup;
mod history;
mod keys;
mod layout;
mod level;
mod lineage;
#[cfg(test)]
mod model_test;
mod record;
mod removals;
mod restore;
mod tree;

pub(crate) use apply::Applier;
pub(crate) use cost::effort;
pub(crate) use history::{Past, history_bytes, oldest, past};
#[cfg(test)]
pub(crate) use layout::LEVEL_KEY;
#[cfg(test)]
pub(crate) use layout::history_key;
pub(crate) use layout::{
    META_KEY, attached_in, attached_of, entry_key, entry_prefix, is_backed_up, lease_key, lease_of, lease_prefix,
};
pub(crate) use level::feature_level;
pub(crate) use lineage::Lineage;
pub(crate) use record::{LeaseRecord, Meta, decode, encode};
pub(crate) use removals::is_removed;
pub(crate) use tree::Tree;

use std::io;

use crate::types::id::LeaseId;
use crate::types::key::Key;
use crate::types::txn::{Entry, PAGE_ENTRIES_MAX, Page, Scan};

/// The entry under a key.
pub(crate) fn entry(records: &Tree, key: &str) -> io::Result<Option<Entry>> {
    let key = entry_key(key);
    records.get(&key).map(|record| records.decode_entry(&key, record)).transpose()
}

/// A page of entries; the one that passes `bytes_max` of values is the last. The caller fills in the revision.
pub(crate) fn page(records: &Tree, range: &Scan, bytes_max: usize) -> io::Result<Page> {
    // No key holds a NUL, so this is the first possible key behind `after`.
    let behind = range.after.as_ref().map(|after| [entry_key(after.as_str()), vec![0]].concat()).unwrap_or_default();
    let under =
        |prefix: Vec<u8>| records.range((&prefix).max(&behind)).take_while(move |(key, _)| key.starts_with(&prefix));
    let limit = range.limit.min(PAGE_ENTRIES_MAX);
    let mut page = Page::default();
    let mut bytes = 0;
    for (raw_key, raw_entry) in range.prefixes().into_iter().map(entry_prefix).flat_map(under) {
        if page.entries.len() >= limit || bytes >= bytes_max {
            page.more = true;
            break;
        }
        let item = key_and_entry(records, raw_key, raw_entry)?;
        bytes += item.1.value.len();
        page.entries.push(item);
    }
    Ok(page)
}

/// Everything under a prefix.
pub(crate) fn all(records: &Tree, prefix: &str) -> io::Result<Vec<(Key, Entry)>> {
    let prefix = entry_prefix(prefix);
    records.prefix(&prefix).map(|(key, entry)| key_and_entry(records, key, entry)).collect()
}

/// Whether there is a key for which `matches` is true.
pub(crate) fn has_key(records: &Tree, matches: impl Fn(&str) -> bool) -> bool {
    let prefix = entry_prefix("");
    records.prefix(&prefix).any(|(raw, _)| str::from_utf8(&raw[prefix.len()..]).is_ok_and(&matches))
}

/// The key and entry in a record, if it is one of an entry.
pub(crate) fn entry_of(raw_key: &[u8], raw_entry: &[u8]) -> io::Result<Option<(Key, Entry)>> {
    let is_entry = raw_key.starts_with(&entry_prefix(""));
    is_entry.then(|| Ok((layout::key_of(raw_key)?, decode(raw_entry)?))).transpose()
}

/// Checks that the record of a lease, or of a key that is attached to one, can be read.
pub(crate) fn check_lease_record(raw_key: &[u8], raw_value: &[u8]) -> io::Result<()> {
    if raw_key.starts_with(&lease_prefix()) {
        lease_of(raw_key).and(decode::<LeaseRecord>(raw_value)).map(drop)
    } else {
        attached_of(raw_key).map(drop)
    }
}

fn key_and_entry(records: &Tree, raw_key: &[u8], raw_entry: &[u8]) -> io::Result<(Key, Entry)> {
    Ok((layout::key_of(raw_key)?, records.decode_entry(raw_key, raw_entry)?))
}

/// The first `limit` leases after one; `None`: from the first.
pub(crate) fn leases_after(
    records: &Tree,
    after: Option<LeaseId>,
    limit: usize,
) -> io::Result<Vec<(LeaseId, LeaseRecord)>> {
    let prefix = lease_prefix();
    let from = after.map_or_else(lease_prefix, |id| [lease_key(id), vec![0]].concat());
    let leases = records.range(&from).take_while(|(key, _)| key.starts_with(&prefix)).take(limit);
    leases.map(|(key, record)| Ok((lease_of(key)?, decode(record)?))).collect()
}

/// The keys under a prefix that hang on a lease.
pub(crate) fn keys_of_lease(records: &Tree, id: LeaseId, prefix: &str) -> io::Result<Vec<Key>> {
    records.prefix(&layout::attached_key(id, prefix)).map(|(key, _)| attached_of(key)).collect()
}
