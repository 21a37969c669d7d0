//! The current [`Wait`] of a node, with the commands of its installation.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use super::attest::Orchestrator;
use super::conflict::{Conflict, Dispensable};
use crate::node::Node;
use crate::node::diverged::{DivergedPeer, Side};
use crate::raft::Room;
use crate::types::level::{OLD_RELEASE_FIX, OLDEST_LEVEL};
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
            Phase::Forming { .. } => self
                .diverged_wait(node)
                .or_else(|| old_release_wait(node, &status))
                .or_else(|| other_secret_wait(node, &status))
                .unwrap_or_else(|| node.member_state.reported_wait()),
            Phase::NoLeader => self
                .diverged_wait(node)
                .or_else(|| self.foreign_cluster_wait(node, &status))
                .or_else(|| old_release_wait(node, &status))
                .or_else(|| other_secret_wait(node, &status))
                .or_else(|| full_disk_wait(node, &status))
                .or_else(|| status.quorum_wait())?,
            Phase::Ready | Phase::Failed { .. } => return None,
        };
        Some(wait.for_program(&self.installation(None).program))
    }

    fn diverged_wait(&self, node: &Node) -> Option<Wait> {
        node.diverged.list().first().map(|peer| self.choice_of_history(node, peer))
    }

    /// See [`Store::diverged_peers`](crate::Store::diverged_peers).
    pub(crate) fn choice_of_history(&self, node: &Node, peer: &DivergedPeer) -> Wait {
        let DivergedPeer { address, summary, .. } = peer;
        let own = self.installation(None);
        let other = self.installation(Some(address));
        let (lone, later) = match peer.side {
            Side::LoneLeader => (other, own),
            Side::LaterMember => (own, other),
        };

        let reason = format!(
            "a choice between two histories of its cluster: {} runs as the only voter and lacks writes that {} has, as \
             after a restore from an old snapshot. This node has {}; the peer at {address} has {summary}",
            lone.machine,
            later.machine,
            node.summary()
        );
        let fix = format!(
            "first save a copy of the data directories. To keep the data of {later}, start the other members of its \
             cluster; if they are too few for a quorum, run `{program} rescue` on {later}, and follow `{program} doctor` \
             there. To keep the data of {lone} instead, stop all other nodes, and reset each of them like this: {steps}",
            later = later.machine,
            program = later.program,
            lone = lone.machine,
            steps = later.reset_steps
        );
        Wait::new(reason, fix)
    }

    /// The wait of a node that has no quorum and whose peer is in another cluster. A rescue would leave two working clusters.
    fn foreign_cluster_wait(&self, node: &Node, status: &Status) -> Option<Wait> {
        let own = status.cluster_id?;
        let other = node.handshake.foreign_clusters().into_iter().next()?;
        let cluster = other.meeting.cluster;
        let address = other.meeting.address.clone();
        if other.is_open_rescue() {
            return Some(Wait::new(
                format!(
                    "the other members: it asks them whether to join cluster {cluster}, which was rescued from {own}"
                ),
                format!("none is needed unless this lasts; then check that this node reaches {address}"),
            ));
        }

        let (reachable, voters) = status.reachable_voters();
        if reachable > voters / 2 {
            return None;
        }
        let conflict = Conflict { own: node.summary(), other };
        let reason = format!(
            "a leader of its cluster {own}, of whose {voters} voters it reaches {reachable}; the peer at {address} belongs \
             to another cluster, {cluster}: {}",
            conflict.comparison()
        );
        Some(Wait::new(reason, self.fix(&conflict)))
    }

    /// See [`Store::foreign_cluster_comparison`](crate::Store::foreign_cluster_comparison).
    pub(crate) fn foreign_cluster_comparison(&self, node: &Node, address: &str) -> String {
        conflict_at(node, address).map(|conflict| conflict.comparison()).unwrap_or_default()
    }

    /// See [`Store::foreign_cluster_fix`](crate::Store::foreign_cluster_fix).
    pub(crate) fn foreign_cluster_fix(&self, node: &Node, address: &str) -> String {
        conflict_at(node, address).map_or_else(|| "none is needed any more".to_owned(), |conflict| self.fix(&conflict))
    }

    fn fix(&self, conflict: &Conflict) -> String {
        let own_steps = self.installation(None).reset_steps;
        let peer_steps = self.installation(Some(&conflict.other.meeting.address)).reset_steps;
        conflict.fix(&own_steps, &peer_steps)
    }

    /// See [`Store::outdated_because`](crate::Store::outdated_because).
    pub(crate) fn outdated_because(&self, node: &Node) -> Option<&'static str> {
        if node.member_state.was_removed.load(Ordering::Relaxed) {
            return Some("it was removed from the cluster");
        }

        let (is_ready, (reachable, voters)) = {
            let status = node.lifecycle.status.borrow();
            (status.is_ready(), status.reachable_voters())
        };
        // An election does not count, since most voters are reachable then.
        let lacks_quorum = !is_ready && reachable <= voters / 2;
        if lacks_quorum && node.members_with_other_secret().iter().filter(|it| it.voter).count() > voters / 2 {
            return Some("most voters have another secret");
        }

        // A rescued copy takes nothing from this cluster, and a node that yields to a rescue restarts by itself.
        let mut others = node.handshake.foreign_clusters();
        others.retain(|other| !other.meeting.is_rescue || (lacks_quorum && other.is_refused_rescue_of_peers()));
        others.into_iter().find_map(|other| {
            let conflict = Conflict { own: node.summary(), other };
            if conflict.is_empty_side() {
                Some("it holds no user data, and its peers belong to another cluster that does")
            } else if lacks_quorum && conflict.dispensable() != Dispensable::Other {
                Some("it has no quorum, and its peers belong to another cluster")
            } else {
                None
            }
        })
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

fn conflict_at(node: &Node, address: &str) -> Option<Conflict> {
    let other = node.handshake.foreign_clusters().into_iter().find(|other| other.meeting.address == address)?;
    Some(Conflict { own: node.summary(), other })
}

/// Refused members count as unreachable. They are up, so the usual advice to run a rescue would be wrong.
fn old_release_wait(node: &Node, status: &Status) -> Option<Wait> {
    let old = status.members.iter().filter(|member| node.levels.lacks(member.id, OLDEST_LEVEL));
    let addresses: Vec<&str> = old.map(|member| member.address.as_str()).collect();
    if addresses.is_empty() {
        return None;
    }

    let reason = format!("a leader: the members at {} run a release before 0.13.0", addresses.join(", "));
    Some(Wait::new(reason, OLD_RELEASE_FIX))
}

/// The wait of a member without a leader whose voters are up, but have another secret. A rescue would split the cluster.
fn other_secret_wait(node: &Node, status: &Status) -> Option<Wait> {
    let voters = node.members_with_other_secret().into_iter().filter(|member| member.voter);
    let addresses: Vec<String> = voters.map(|member| member.address).collect();
    if addresses.is_empty() || status.leader.is_some() {
        return None;
    }
    Some(Wait::new(
        format!("a leader: the voters at {} are up, but have another secret than this node", addresses.join(", ")),
        "give all nodes the same secret (ROO_SECRET or ROO_SECRET_FILE); after a rotation, that is the new one. If these \
         addresses now belong to other machines, follow \"Recover from quorum loss\" in docs/how-to/manage-nodes.md",
    ))
}

/// The wait of a member that reaches a quorum, but cannot store a vote. It would not learn of a leader that the others elect.
pub(crate) fn full_disk_wait(node: &Node, status: &Status) -> Option<Wait> {
    let (reachable, voters) = status.reachable_voters();
    (node.log.room() == Room::None && reachable > voters / 2).then(|| {
        Wait::new(
            "free space: this node's disk is full, so it cannot follow a leader",
            format!("free space or inodes in {}", node.data_dir.display()),
        )
    })
}
