//! The nodes that a user has removed. Like the feature level, the record is no entry and takes no revision.

use std::io;

use super::layout::REMOVALS_KEY;
use super::tree::Tree;
use crate::types::id::NodeId;

/// Most removed nodes never return, so the oldest are forgotten.
const NODES_MAX: usize = 1024;

pub(crate) fn is_removed(records: &Tree, node: NodeId) -> bool {
    matches!(records.read::<Vec<NodeId>>(REMOVALS_KEY), Ok(Some(nodes)) if nodes.contains(&node))
}

pub(super) fn set(records: &mut Tree, node: NodeId, is_removed: bool) -> io::Result<()> {
    let mut nodes: Vec<NodeId> = records.read(REMOVALS_KEY)?.unwrap_or_default();
    nodes.retain(|other| *other != node);
    if is_removed {
        nodes.insert(0, node);
    }
    nodes.truncate(NODES_MAX);
    records.write(REMOVALS_KEY, &nodes)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn the_newest_removals_are_kept_until_they_are_taken_back() {
        let mut records = Tree::default();
        for id in 0..=NODES_MAX as u64 {
            set(&mut records, NodeId(id), true).unwrap();
        }
        set(&mut records, NodeId(2), false).unwrap();
        assert_eq!([0, 1, 2, 3].map(|id| is_removed(&records, NodeId(id))), [false, true, false, true]);
    }
}
