//! How much of an interval the nodes have recorded. It distinguishes an interval without requests from one without figures.

use serde::{Deserialize, Serialize};

/// Nodes sample at slightly different moments.
const SLACK_SECONDS: u64 = 5;

/// The part of an interval that one node has recorded.
#[derive(Debug, Clone, Copy, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Coverage {
    seconds: u64,
    /// The sum of the cluster's size over those seconds. It reveals the absence of a node that was removed since.
    member_seconds: u64,
}

impl Coverage {
    pub(super) fn new(seconds: u64, members: usize) -> Self {
        Self { seconds, member_seconds: seconds * members as u64 }
    }

    pub(super) fn add(&mut self, other: Self) {
        self.seconds = self.seconds.saturating_add(other.seconds);
        self.member_seconds = self.member_seconds.saturating_add(other.member_seconds);
    }

    /// The longest time that a node has recorded, and how many members of that time lack more than a tenth of it.
    pub(super) fn of_cluster(nodes: &[Self]) -> (u64, u64) {
        let recorded = || nodes.iter().filter(|node| node.seconds > 0);
        let Some(best) = recorded().max_by_key(|node| node.seconds) else { return (0, 0) };
        let members = best.member_seconds.saturating_add(best.seconds / 2) / best.seconds;
        let complete = recorded().filter(|node| best.seconds - node.seconds <= SLACK_SECONDS.max(best.seconds / 10));
        (best.seconds, members.saturating_sub(complete.count() as u64))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_is_missing_only_while_it_was_a_member() {
        for (case, members, seconds, expected) in [
            ("all nodes were down", 3, &[0, 0, 0][..], (0, 0)),
            ("a quick restart", 3, &[600, 590, 600], (600, 0)),
            ("a long restart", 3, &[600, 300, 600], (600, 1)),
            ("a damaged file", 3, &[600, 0, 600], (600, 1)),
            ("two nodes were removed since", 3, &[600], (600, 2)),
            ("two nodes joined since", 1, &[600, 0, 0], (600, 0)),
        ] {
            let nodes: Vec<_> = seconds.iter().map(|seconds| Coverage::new(*seconds, members)).collect();
            assert_eq!(Coverage::of_cluster(&nodes), expected, "{case}");
        }
    }
}
