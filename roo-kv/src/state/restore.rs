//! Putting a backup in place of an empty state, in steps that come through the log.
//!
//! The parts are kept aside until the last step, which puts them in place all at once. A restore that begins drops the parts
//! of one before.

use std::io;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::layout::{LEVEL_KEY, REMOVALS_KEY, entry_prefix, is_window, key_of, part_key, part_prefix, restore_key};
use super::record::Meta;
use super::tree::Tree;
use crate::disk::record_file::records_in;
use crate::types::command::{Emptiness, RestoreReply};
use crate::types::id::Revision;

/// Records that wait for the last step.
#[derive(Serialize, Deserialize)]
struct Part(#[serde(with = "crate::types::value_bytes")] Bytes);

pub(super) fn begin(records: &mut Tree, id: u64, emptiness: &Emptiness) -> io::Result<RestoreReply> {
    if let Some(key) = used(records, emptiness)? {
        return Ok(RestoreReply::InUse { key });
    }
    drop_parts(records)?;
    records.write(&restore_key(), &id)?;
    Ok(RestoreReply::Taken)
}

pub(super) fn part(records: &mut Tree, id: u64, number: u64, part: &Bytes) -> io::Result<RestoreReply> {
    if records.read::<u64>(&restore_key())? != Some(id) {
        return Ok(RestoreReply::Superseded);
    }
    records.write(&part_key(number), &Part(part.clone()))?;
    Ok(RestoreReply::Taken)
}

/// `revision` and `last_lease` are those of the backup: what is numbered from here on comes after both, and after what
/// happened between the backup and the end of its cluster.
pub(super) fn end(
    records: &mut Tree,
    meta: &mut Meta,
    (id, parts): (u64, u64),
    (revision, last_lease): (Revision, u64),
    emptiness: &Emptiness,
) -> io::Result<RestoreReply> {
    let kept = records.keys(&part_prefix());
    if records.read::<u64>(&restore_key())? != Some(id) || !kept.iter().cloned().eq((0..parts).map(part_key)) {
        return Ok(RestoreReply::Superseded);
    }
    if let Some(key) = used(records, emptiness)? {
        return Ok(RestoreReply::InUse { key });
    }
    // This costs nothing, whereas all parts read at once would be the backup once more.
    let before = records.clone();
    // Also what people did not write, such as locks: it belongs to a state that is gone.
    for key in records.keys(&[]) {
        if !is_window(&key) && key != LEVEL_KEY && key != REMOVALS_KEY {
            records.remove(&key);
        }
    }
    for key in &kept {
        if let Some(Part(part)) = before.read(key)? {
            records_in(&part).for_each(|(key, value)| records.insert(key, value));
        }
    }
    meta.revision = meta.revision.max(revision);
    meta.last_lease = meta.last_lease.max(last_lease);
    meta.leave_gap();
    Ok(RestoreReply::Done { revision: meta.revision })
}

pub(super) fn abort(records: &mut Tree, id: u64) -> io::Result<RestoreReply> {
    if records.read::<u64>(&restore_key())? != Some(id) {
        return Ok(RestoreReply::Superseded);
    }
    drop_parts(records)?;
    Ok(RestoreReply::Taken)
}

fn drop_parts(records: &mut Tree) -> io::Result<()> {
    for key in records.keys(&part_prefix()) {
        records.remove(&key);
    }
    records.remove(&restore_key());
    Ok(())
}

/// A key that tells that the state is in use.
fn used(records: &Tree, emptiness: &Emptiness) -> io::Result<Option<crate::Key>> {
    for raw in records.keys(&entry_prefix("")) {
        let key = key_of(&raw)?;
        if emptiness.is_used_by(key.as_str()) {
            return Ok(Some(key));
        }
    }
    Ok(None)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use crate::disk::record_file::write_record;
    use crate::state::layout::{entry_key, lease_key};

    fn emptiness() -> Emptiness {
        Emptiness { own: vec!["own.".to_owned()], counted: vec!["own.route:".to_owned()] }
    }

    fn records(names: &[&str]) -> Bytes {
        let mut records = Vec::new();
        for name in names {
            write_record(&mut records, &entry_key(name), b"value").unwrap();
        }
        records.into()
    }

    fn state(names: &[&str]) -> Tree {
        let mut tree = Tree::default();
        names.iter().for_each(|name| tree.insert(&entry_key(name), b"before"));
        tree.insert(&lease_key(crate::LeaseId(1)), b"lease");
        tree.insert(b"r-reply", b"kept");
        tree
    }

    #[test]
    fn the_last_step_puts_everything_in_place_of_what_was_there() {
        let mut view = state(&["own.lock"]);
        let mut meta = Meta { revision: Revision(3), last_lease: 9, ..Meta::default() };
        assert_eq!(begin(&mut view, 5, &emptiness()).unwrap(), RestoreReply::Taken);
        part(&mut view, 5, 0, &records(&["left over"])).unwrap();
        assert_eq!(begin(&mut view, 7, &emptiness()).unwrap(), RestoreReply::Taken);
        assert_eq!(part(&mut view, 5, 1, &records(&["late"])).unwrap(), RestoreReply::Superseded);
        part(&mut view, 7, 1, &records(&["c"])).unwrap();
        let incomplete = end(&mut view, &mut meta, (7, 2), (Revision(40), 4), &emptiness()).unwrap();
        assert_eq!((incomplete, meta.revision), (RestoreReply::Superseded, Revision(3)));
        part(&mut view, 7, 0, &records(&["a", "own.route:b"])).unwrap();
        let done = end(&mut view, &mut meta, (7, 2), (Revision(40), 4), &emptiness()).unwrap();
        assert_eq!(done, RestoreReply::Done { revision: Revision(1_000_000_040) });
        assert_eq!((meta.revision, meta.last_lease), (Revision(1_000_000_040), 1_000_000_009));
        let there = view.keys(&[]);
        assert_eq!(there, [entry_key("a"), entry_key("c"), entry_key("own.route:b"), b"r-reply".to_vec()]);
    }

    #[test]
    fn a_state_in_use_is_left_alone_also_if_it_came_into_use_meanwhile() {
        let mut view = state(&["own.lock", "own.route:x"]);
        let refused = begin(&mut view, 1, &emptiness()).unwrap();
        assert_eq!(refused, RestoreReply::InUse { key: "own.route:x".parse().unwrap() });

        let mut view = state(&[]);
        let mut meta = Meta::default();
        begin(&mut view, 1, &emptiness()).unwrap();
        part(&mut view, 1, 0, &records(&["a"])).unwrap();
        view.insert(&entry_key("written"), b"meanwhile");
        let refused = end(&mut view, &mut meta, (1, 1), (Revision(4), 0), &emptiness()).unwrap();
        assert_eq!(refused, RestoreReply::InUse { key: "written".parse().unwrap() });
        assert_eq!(abort(&mut view, 1).unwrap(), RestoreReply::Taken);
        assert!(view.keys(&part_prefix()).is_empty());
        assert_eq!(meta, Meta::default());
    }
}
