//! Findings about machines that share a node ID.

use roo_kv::{NodeId, Status};

use super::Monitor;
use super::finding::{Finding, Severity};
use crate::model::check::Check;

impl Monitor {
    /// Every other member sees both machines. Only the first one that is reachable reports them.
    pub(super) fn duplicate_findings(&self, status: &Status) -> Vec<Finding> {
        let reporter = |of: NodeId| status.members.iter().find(|it| it.reachable && it.id != of).map(|it| it.id);
        let duplicates =
            self.store.duplicate_nodes().into_iter().filter(|(id, _)| reporter(*id) == Some(status.node_id));
        let finding = |(id, [one, other]): (NodeId, [String; 2])| {
            let message = format!("two machines run with the node ID {id}, at {one} and {other}; writes may be lost");
            let fix = "stop Roo on the copy and empty its data directory; it then joins as a new node";
            Finding::new(Check::Node, Severity::Error, message, fix).about(id)
        };
        duplicates.map(finding).collect()
    }
}
