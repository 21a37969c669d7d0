//! How much of an interval the nodes have recorded. It distinguishes an interval without requests from one without figures.

use serde::{Deserialize, Serialize};

use super::history::TOTAL_STEP;

/// A node may lack a tenth of an interval, within these limits. Nodes sample at slightly different moments, and restart.
const SLACK_SECONDS_MIN: u64 = 5;
const SLACK_SECONDS_MAX: u64 = 60;

/// The part of an interval that one node has recorded.
#[derive(Debug, Clone, Copy, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Coverage {
    seconds: u64,
    /// The sum of the cluster's size over those seconds. It reveals the absence of a node that was removed since.
    member_seconds: u64,
    /// The first of those seconds, since 1970.
    first: u64,
}

impl Coverage {
    pub(super) fn new(first: u64, seconds: u64, members: usize) -> Self {
        Self { seconds, member_seconds: seconds * members as u64, first }
    }

    /// The time between two samples. Every interval starts with a sample, so a later end means that the node was frozen, or
    /// that its clock was set.
    pub(super) fn between(start: u64, end: u64, members: usize) -> Self {
        Self::new(start, end.saturating_sub(start).min(TOTAL_STEP - start % TOTAL_STEP), members)
    }

    pub(super) fn add(&mut self, other: Self) {
        if other.seconds > 0 && (self.seconds == 0 || other.first < self.first) {
            self.first = other.first;
        }
        self.seconds = self.seconds.saturating_add(other.seconds);
        self.member_seconds = self.member_seconds.saturating_add(other.member_seconds);
    }

    /// The seconds of an interval that passed before any node recorded one. `None` if none did.
    pub(super) fn offset(nodes: &[Self], step: u64) -> Option<u64> {
        nodes.iter().filter(|node| node.seconds > 0).map(|node| node.first % step).min()
    }

    /// The longest time that a node has recorded, and how many members of that time lack a part of the `expected` seconds.
    pub(super) fn of_cluster(nodes: &[Self], step: u64, expected: u64) -> (u64, u64) {
        let recorded = || nodes.iter().filter(|node| node.seconds > 0);
        let Some(best) = recorded().max_by_key(|node| node.seconds) else { return (0, 0) };
        let slack = (step / 10).clamp(SLACK_SECONDS_MIN, SLACK_SECONDS_MAX);
        let complete = recorded().filter(|node| expected.saturating_sub(node.seconds) <= slack).count() as u64;
        let members = best.member_seconds.saturating_add(best.seconds / 2) / best.seconds;
        // A node that joined or left within the interval was a member for only a part of it.
        let sum = recorded().fold(slack, |sum, node| sum.saturating_add(node.seconds));
        let is_explained = complete > 0 && recorded().count() as u64 >= members && sum >= best.member_seconds;
        (best.seconds, if is_explained { 0 } else { members.saturating_sub(complete) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_is_missing_only_while_it_was_a_member() {
        for (case, members, seconds, expected) in [
            ("all nodes were down", 3, &[0, 0, 0][..], (0, 0)),
            ("all nodes were down for a while", 3, &[300, 310, 300], (310, 3)),
            ("the only node was down for a while", 1, &[500], (500, 1)),
            ("a quick restart", 3, &[600, 590, 600], (600, 0)),
            ("a long restart", 3, &[600, 300, 600], (600, 1)),
            ("a damaged file", 3, &[600, 0, 600], (600, 1)),
            ("two nodes were removed since", 3, &[600], (600, 2)),
            ("two nodes joined since", 1, &[600, 0, 0], (600, 0)),
        ] {
            let nodes: Vec<_> = seconds.iter().map(|seconds| Coverage::new(0, *seconds, members)).collect();
            assert_eq!(Coverage::of_cluster(&nodes, 600, 600), expected, "{case}");
        }
        let (mut founder, joiner) = (Coverage::new(0, 200, 1), Coverage::new(200, 400, 2));
        founder.add(joiner);
        assert_eq!(Coverage::of_cluster(&[founder, joiner], 600, 600), (600, 0));
    }

    #[test]
    fn a_sample_covers_no_time_beyond_its_interval() {
        let seconds = |start, end| Coverage::between(start, end, 1).seconds;
        assert_eq!([seconds(100, 110), seconds(103, 105), seconds(100, 129), seconds(107, 9000)], [10, 2, 10, 3]);
        assert_eq!(seconds(100, 50), 0);
    }
}
