//! Membership settings, membership changes and their results.

use std::collections::BTreeSet;
use std::net::SocketAddr;

use serde::{Deserialize, Serialize};

use crate::types::id::NodeId;

/// How a node finds others.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Peers {
    /// Not at all: it founds a cluster of its own at once. Others may still join it.
    Alone,
    /// At these addresses (`host:port`), whether or not the node itself is among them.
    List(Vec<String>),
    /// At the addresses of a name.
    Dns {
        /// The name, whose A and AAAA records are the nodes.
        name: String,
        /// Their Raft port.
        port: u16,
        /// The name server to ask; `None`: as the system is set up.
        resolver: Option<SocketAddr>,
    },
}

/// How many members of a cluster vote at most; the others follow without a vote. An odd number, as an even one survives
/// no more losses.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum VotersMax {
    /// Survives the loss of any one.
    Three,
    /// Survives the loss of any two.
    Five,
    /// Survives the loss of any three.
    #[default]
    Seven,
}

impl VotersMax {
    pub(crate) fn count(self) -> usize {
        match self {
            Self::Three => 3,
            Self::Five => 5,
            Self::Seven => 7,
        }
    }
}

/// What may be asked of a cluster's membership.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum MemberChange {
    /// The node leaves. One that runs joins again when it is restarted.
    Remove {
        /// Who.
        node: NodeId,
        /// Also if the node is up.
        force: bool,
    },
    /// The node votes from now on, if it is needed.
    Promote {
        /// Who.
        node: NodeId,
    },
    /// The node stays but does not vote, until it is promoted.
    Demote {
        /// Who.
        node: NodeId,
    },
    /// This voter leads from now on; `None`: whichever takes over fastest.
    Transfer {
        /// Who.
        to: Option<NodeId>,
    },
}

/// Why the membership was not changed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum ChangeError {
    /// Nobody has this id.
    #[error("node {node} is not a member of the cluster; `roo node ls` lists the members")]
    NotAMember {
        /// The id given.
        node: NodeId,
    },
    /// The voters that would be left could not commit anything.
    #[error(
        "the change would lose the quorum: it leaves {voters} voters, of which {answering} respond and store entries; \
         bring the unavailable nodes back, or remove them first"
    )]
    QuorumAtRisk {
        /// Voters afterwards.
        voters: usize,
        /// How many of them answer and store entries.
        answering: usize,
    },
    /// Nobody would be left.
    #[error("node {node} is the only voter; let another node join and be promoted first")]
    LastVoter {
        /// The node that can't be spared.
        node: NodeId,
    },
    /// A node that runs is rarely meant to be removed.
    #[error("node {node} is up; stop it first, or remove it by force")]
    StillUp {
        /// The node.
        node: NodeId,
    },
    /// The node does not respond, so it cannot take its new role.
    #[error("node {node} does not respond; start it, and check its log")]
    Silent {
        /// The node.
        node: NodeId,
    },
    /// It lacks too many entries.
    #[error("node {node} has not caught up{}; try again when it has", match behind {
        Some(behind) => format!(": it is {behind} entries behind"),
        None => String::new(),
    })]
    Behind {
        /// The node.
        node: NodeId,
        /// How many entries it lacks, if that is known.
        behind: Option<u64>,
    },
    /// There are as many voters as there should be.
    #[error("there are {voters} voters, which is all that this cluster needs; demote another one first")]
    EnoughVoters {
        /// How many there are.
        voters: usize,
    },
    /// Only a voter can lead.
    #[error("node {node} is not a voter, so it cannot be the leader; promote it first")]
    NotAVoter {
        /// The node.
        node: NodeId,
    },
    /// There is no other voter that could lead.
    #[error("cannot transfer leadership: no other voter responds; start one first")]
    NoSuccessor,
}

/// What became of a change that was asked of a supposed leader.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum ChangeAnswer {
    Done,
    Refused(ChangeError),
    /// Try again: another node leads, or another change is on its way.
    NotNow,
}

/// What a [`Scheduler`](crate::Scheduler) reports to one node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Placement {
    /// The service that the node is a task of.
    pub service: String,
    /// The host that it runs on.
    pub host: String,
    /// The hosts that are meant to run a task of the service; `None` if this node is not told, as on a Swarm worker.
    pub wanted: Option<BTreeSet<String>>,
}
