//! The nodes that report each problem. They distinguish a resolved problem from one whose nodes are unreachable.

use std::collections::{BTreeSet, HashMap};

use roo_kv::NodeId;

use super::calls::NodeResponses;
use super::finding::Finding;

/// Keeps the stored notifications small in a large cluster.
const PER_PROBLEM_MAX: usize = 4;

#[derive(Default)]
pub(super) struct ReportingNodes {
    /// By check and subject.
    nodes: HashMap<(String, String), BTreeSet<NodeId>>,
    answered: Vec<NodeId>,
    missing: Vec<NodeId>,
}

impl ReportingNodes {
    pub(super) fn add(&mut self, check: &str, subject: &str, node: NodeId) {
        self.nodes.entry((check.to_owned(), subject.to_owned())).or_default().insert(node);
    }

    pub(super) fn set_members<T>(&mut self, answers: &NodeResponses<T>) {
        self.answered = answers.answered.iter().map(|(node, _)| node.id).collect();
        self.missing = answers.missing.iter().map(|(node, _)| node.id).collect();
    }

    /// Empty if the finding comes from the store, which every node can read.
    pub(super) fn of(&self, finding: &Finding) -> Vec<NodeId> {
        let nodes = self.nodes.get(&(finding.check.clone(), finding.subject.clone().unwrap_or_default()));
        nodes.into_iter().flatten().take(PER_PROBLEM_MAX).copied().collect()
    }

    /// Whether none of `nodes` has responded, although at least one is still a member.
    pub(super) fn are_unreachable(&self, nodes: &[NodeId]) -> bool {
        nodes.iter().any(|node| self.missing.contains(node)) && !nodes.iter().any(|node| self.answered.contains(node))
    }
}
