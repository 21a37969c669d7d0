//! Findings about machines that share a node ID.

use roo_kv::Status;

use super::Monitor;
use super::finding::Finding;

impl Monitor {
    pub(super) fn duplicate_findings(&self, _: &Status) -> Vec<Finding> {
        Vec::new()
    }
}
