//! The cluster's feature level. It is a record of its own, not an entry: it takes no revision, and a restore keeps it.

use std::collections::BTreeSet;

use super::layout::LEVEL_KEY;
use super::record::Meta;
use super::tree::Tree;
use crate::types::level::FIRST_LEVEL;

pub(crate) fn feature_level(records: &Tree) -> u8 {
    records.get(LEVEL_KEY).and_then(|value| value.first().copied()).unwrap_or(FIRST_LEVEL)
}

/// Raises the level if every member is among those that have `marked` their data directory. Returns the level after that.
pub(super) fn raise(records: &mut Tree, meta: &Meta, level: u8, marked: &BTreeSet<u64>) -> u8 {
    if level > feature_level(records) && meta.membership.membership.members.keys().all(|id| marked.contains(id)) {
        records.insert(LEVEL_KEY, &[level]);
    }
    feature_level(records)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::log::Peer;

    #[test]
    fn the_level_rises_only_if_every_member_is_marked_and_never_falls() {
        let (mut records, mut meta) = (Tree::default(), Meta::default());
        std::sync::Arc::make_mut(&mut meta.membership).membership.members =
            [1, 2].map(|id| (id, Peer::default())).into();
        assert_eq!(raise(&mut records, &meta, 3, &[1, 3].into()), 1);
        assert_eq!(raise(&mut records, &meta, 3, &[1, 2, 3].into()), 3);
        assert_eq!(raise(&mut records, &meta, 2, &[1, 2].into()), 3);
    }
}
