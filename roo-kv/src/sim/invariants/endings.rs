//! A node ends by itself only if its disk has failed. A full disk is not a failed one. Nor does a node report another
//! history of its cluster while no disk was rolled back.

use crate::Phase;
use crate::node::Node;
use crate::sim::host::Host;

pub(super) fn look(host: &Host, node: &Node) -> Result<(), String> {
    if let Some(peer) = host.ask(|node| node.diverged.list().pop()).flatten() {
        return Err(format!("host {} reports a diverged peer: {peer:?}", host.number));
    }
    match &node.lifecycle.status.borrow().phase {
        Phase::Failed { reason } if !host.disk_fails => Err(format!("host {} has ended: {reason}", host.number)),
        _ => Ok(()),
    }
}
