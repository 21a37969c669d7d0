//! The current [`Wait`] of a node, with the commands of its installation.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use super::attest::Orchestrator;
use crate::node::Node;
use crate::types::status::{Phase, Status};
use crate::types::wait::{DEFAULT_PROGRAM, Installation, Wait};

/// How long a response of the orchestrator is cached.
const CACHE_TTL: Duration = Duration::from_secs(10);

/// The address of a peer, or `None` for this node.
type Target = Option<String>;

/// Reports why a node is not ready, with a fix that suits its installation.
pub(crate) struct Diagnostics {
    orchestrator: Option<Arc<dyn Orchestrator>>,
    installations: Mutex<BTreeMap<Target, (Instant, Option<Installation>)>>,
}

impl Diagnostics {
    pub(crate) fn new(orchestrator: Option<Arc<dyn Orchestrator>>) -> Self {
        Self { orchestrator, installations: Mutex::default() }
    }

    /// Asks the orchestrator about this node or the peer at `address`, unless it was asked lately.
    pub(crate) async fn load(&self, address: Option<&str>) {
        let (Some(orchestrator), target) = (&self.orchestrator, address.map(str::to_owned)) else { return };
        let Ok(task) = address.map(str::parse::<SocketAddr>).transpose() else { return };
        if self.installations.lock().get(&target).is_some_and(|(at, _)| at.elapsed() < CACHE_TTL) {
            return;
        }
        let installation = orchestrator.installation(task.map(|task| task.ip())).await;
        let mut installations = self.installations.lock();
        installations.retain(|_, (at, _)| at.elapsed() < 2 * CACHE_TTL);
        installations.insert(target, (Instant::now(), installation));
    }

    /// What [`load`](Self::load) has found, or else the commands for a plain process.
    fn installation(&self, address: Option<&str>) -> Installation {
        let loaded = self.installations.lock().get(&address.map(str::to_owned)).and_then(|(_, found)| found.clone());
        loaded.unwrap_or_else(|| {
            let machine = address.map_or("this machine".to_owned(), |address| format!("the node at {address}"));
            let steps = format!("stop Roo on {machine}, empty its data directory, and start it again");
            Installation::new(machine, DEFAULT_PROGRAM.to_owned(), steps)
        })
    }

    /// See [`Store::wait`](crate::Store::wait).
    pub(crate) fn wait(&self, node: &Node) -> Option<Wait> {
        let status = node.lifecycle.status.borrow().clone();
        let wait = match &status.phase {
            Phase::Forming { .. } => node.member_state.reported_wait(),
            Phase::NoLeader => self.foreign_cluster_wait(node, &status).or_else(|| status.quorum_wait())?,
            Phase::Ready | Phase::Failed { .. } => return None,
        };
        Some(wait.for_program(&self.installation(None).program))
    }

    /// The wait of a node that has no quorum and whose peer is in another cluster. A rescue would leave two working clusters.
    fn foreign_cluster_wait(&self, node: &Node, status: &Status) -> Option<Wait> {
        let (own, (other, address)) = (status.cluster_id?, node.handshake.foreign_clusters().into_iter().next()?);
        let (reachable, voters) = status.reachable_voters();
        (reachable <= voters / 2).then(|| {
            Wait::new(
                format!(
                    "a leader of its cluster {own}, of whose {voters} voters it reaches {reachable}; the peer at {address} \
                     belongs to another cluster, {other}"
                ),
                format!(
                    "to join cluster {other}, delete this node's data, with its routes and certificates: {}. To keep \
                     cluster {own} instead, delete the data of the other cluster's nodes",
                    self.installation(None).reset_steps
                ),
            )
        })
    }

    /// See [`Store::foreign_cluster_fix`](crate::Store::foreign_cluster_fix).
    pub(crate) fn foreign_cluster_fix(&self, address: &str) -> String {
        let steps = self.installation(Some(address)).reset_steps;
        let program = self.installation(None).program;
        format!(
            "keep one cluster; `{program} status` on each node shows what its cluster holds. To make that peer join this \
             one, delete its data: {steps}"
        )
    }

    /// The wait of an empty node whose peer at `address` is in a cluster without a quorum.
    pub(crate) async fn peer_lost_quorum(&self, address: &str) -> Wait {
        self.load(Some(address)).await;
        let machine = self.installation(Some(address)).machine;
        Wait::with_command(
            format!("a leader to add this node: {machine} has the data of a cluster that has lost its quorum"),
            "bring back the other voters of that cluster with their data. If their data is lost, run",
            "rescue",
            &format!("on {machine}; this node then joins it"),
        )
    }
}
