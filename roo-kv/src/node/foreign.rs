//! The other clusters that this node has met among its peers.

use std::collections::{BTreeMap, HashSet};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::Instant;

use crate::peer::Summary;
use crate::types::id::{ClusterId, NodeId};

/// Other clusters that are remembered.
const CLUSTERS_MAX: usize = 64;

/// How long a foreign cluster is reported after it was last met. The tasks of a service are checked once a minute.
const REPORTED_FOR: Duration = Duration::from_secs(150);

/// A meeting with a node of another cluster.
#[derive(Clone, Debug)]
pub(crate) struct Meeting {
    pub(crate) cluster: ClusterId,
    /// `None` for a task of the same service that has another secret.
    pub(crate) node: Option<NodeId>,
    pub(crate) address: String,
    /// The other cluster never yields to an empty one.
    pub(crate) settled: bool,
    /// The other cluster began with a rescue of this node's cluster.
    pub(crate) is_rescue: bool,
}

/// A cluster that is not this node's own.
#[derive(Clone, Debug)]
pub(crate) struct ForeignCluster {
    /// The latest meeting.
    pub(crate) meeting: Meeting,
    met_at: Instant,
    /// `None` until one of its nodes has answered.
    pub(crate) summary: Option<Summary>,
    /// The other cluster is a rescue of this node's cluster, which keeps its data.
    pub(crate) is_refused: bool,
    /// The rescue ran on a copy of a node that is still in this node's cluster.
    is_copy: bool,
    /// This node has dialled a member or a configured peer, and the other cluster has answered.
    is_at_peer_address: bool,
}

impl ForeignCluster {
    /// Whether this node may still set its data aside and join that cluster.
    pub(crate) fn is_open_rescue(&self) -> bool {
        self.meeting.is_rescue && !self.is_refused
    }

    /// Whether peers of this node have moved to this rescued cluster. A copy for staging runs at another address.
    pub(crate) fn is_refused_rescue_of_peers(&self) -> bool {
        self.is_refused && self.is_at_peer_address && !self.is_copy
    }
}

/// All foreign clusters.
#[derive(Default)]
pub(crate) struct ForeignClusters {
    state: Mutex<State>,
    met: Notify,
}

#[derive(Default)]
struct State {
    logged: HashSet<ClusterId>,
    clusters: BTreeMap<ClusterId, ForeignCluster>,
}

impl ForeignClusters {
    /// The clusters that were met recently.
    pub(crate) fn list(&self) -> Vec<ForeignCluster> {
        self.state.lock().clusters.values().filter(|it| it.met_at.elapsed() < REPORTED_FOR).cloned().collect()
    }

    /// Returns true the first time that this cluster is met.
    pub(super) fn record(&self, meeting: Meeting) -> bool {
        let mut state = self.state.lock();
        let cluster = meeting.cluster;
        let met_at = Instant::now();
        if let Some(known) = state.clusters.get_mut(&cluster) {
            // A node that has just joined the rescued cluster does not know of the rescue yet.
            let is_rescue = known.meeting.is_rescue || meeting.is_rescue;
            known.meeting = Meeting { is_rescue, node: meeting.node.or(known.meeting.node), ..meeting };
            known.met_at = met_at;
        } else if state.clusters.len() < CLUSTERS_MAX {
            state.clusters.insert(
                cluster,
                ForeignCluster {
                    meeting,
                    met_at,
                    summary: None,
                    is_refused: false,
                    is_copy: false,
                    is_at_peer_address: false,
                },
            );
        }
        self.met.notify_one();
        state.logged.len() < CLUSTERS_MAX && state.logged.insert(cluster)
    }

    /// Returns once a cluster was met since the last call.
    pub(crate) async fn met(&self) {
        self.met.notified().await;
    }

    /// Forgets the clusters that were last met at an address for which `keep` is false.
    pub(crate) fn retain(&self, keep: impl Fn(&str) -> bool) {
        self.state.lock().clusters.retain(|_, it| keep(&it.meeting.address));
    }

    pub(crate) fn set_summary(&self, cluster: ClusterId, summary: Summary) {
        if let Some(known) = self.state.lock().clusters.get_mut(&cluster) {
            known.summary = Some(summary);
        }
    }

    pub(crate) fn set_at_peer_address(&self, cluster: ClusterId) {
        if let Some(known) = self.state.lock().clusters.get_mut(&cluster) {
            known.is_at_peer_address = true;
        }
    }

    pub(crate) fn refuse_rescue(&self, cluster: ClusterId, is_copy: bool) {
        if let Some(known) = self.state.lock().clusters.get_mut(&cluster) {
            known.is_refused = true;
            known.is_copy = is_copy;
        }
    }

    pub(crate) fn refused_rescues(&self) -> Vec<ClusterId> {
        self.state.lock().clusters.iter().filter(|(_, it)| it.is_refused).map(|(id, _)| *id).collect()
    }
}
