//! Records which nodes a user has removed. Only such a node stays out of the cluster while it runs.
//!
//! The leader writes the record before it changes the membership. It deletes the record if that change fails, and before
//! the node joins again.

use std::sync::Arc;

use crate::node::Node;
use crate::node::propose::Proposer;
use crate::state;
use crate::types::command::Command;
use crate::types::error::Error;
use crate::types::id::NodeId;
use crate::view::View;

pub(crate) struct Removals {
    view: Arc<View>,
    proposer: Arc<Proposer>,
}

impl Removals {
    pub(super) fn new(node: &Node) -> Self {
        Self { view: Arc::clone(&node.view), proposer: Arc::clone(&node.proposer) }
    }

    /// As applied on this node.
    pub(crate) fn contains(&self, node: NodeId) -> bool {
        state::is_removed(&self.view.state().records, node)
    }

    pub(super) async fn record(&self, node: NodeId) -> Result<(), Error> {
        self.proposer.write(Command::SetRemoved { node, is_removed: true }).await.map(drop)
    }

    pub(crate) async fn forget(&self, node: NodeId) -> Result<(), Error> {
        if !self.contains(node) {
            return Ok(());
        }
        self.proposer.write(Command::SetRemoved { node, is_removed: false }).await.map(drop)
    }
}
