//! The peers that keep another history of this node's own cluster. `cluster::lone_leader` finds them.

use std::collections::BTreeMap;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use crate::peer::Summary;
use crate::types::id::NodeId;

/// How long a peer is reported after the last comparison.
const REPORTED_FOR: Duration = Duration::from_secs(15);

/// The side of the conflict that a peer is on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Side {
    /// The peer is the only voter of its history.
    LoneLeader,
    /// The peer has writes that this node, a lone leader, has lost.
    LaterMember,
}

#[derive(Clone, Debug)]
pub(crate) struct DivergedPeer {
    pub(crate) id: NodeId,
    pub(crate) address: String,
    pub(crate) side: Side,
    pub(crate) summary: Summary,
}

#[derive(Default)]
pub(crate) struct DivergedPeers(Mutex<BTreeMap<NodeId, (Instant, DivergedPeer)>>);

impl DivergedPeers {
    /// Returns true if the peer was not known to have diverged.
    pub(crate) fn record(&self, peer: DivergedPeer) -> bool {
        let mut peers = self.0.lock();
        peers.retain(|_, (at, _)| at.elapsed() < REPORTED_FOR);
        peers.insert(peer.id, (Instant::now(), peer)).is_none()
    }

    pub(crate) fn forget(&self, id: NodeId) {
        self.0.lock().remove(&id);
    }

    pub(crate) fn side_of(&self, id: NodeId) -> Option<Side> {
        self.0.lock().get(&id).filter(|(at, _)| at.elapsed() < REPORTED_FOR).map(|(_, peer)| peer.side)
    }

    pub(crate) fn list(&self) -> Vec<DivergedPeer> {
        self.0.lock().values().filter(|(at, _)| at.elapsed() < REPORTED_FOR).map(|(_, peer)| peer.clone()).collect()
    }
}
