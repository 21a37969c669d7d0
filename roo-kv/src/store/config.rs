//! How a store is set up.

use std::net::TcpListener;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use crate::cluster::attest::Orchestrator;
use crate::secret::Secret;
use crate::types::membership::{Peers, VotersMax};

/// Everything a [`Store`](crate::Store) needs to start.
#[derive(Debug)]
pub struct Config {
    /// Identity, log, state and snapshots live below; created if absent, owned exclusively while running.
    pub data_dir: PathBuf,
    /// The Raft port, bound by the caller.
    pub listener: TcpListener,
    /// `host:port` that peers dial. `None`: the listener's address if it is a specific one, else what peers say
    /// they see, else the loopback address.
    pub advertise: Option<String>,
    /// What the nodes of one cluster share.
    pub secret: Secret,
    /// Who vouches for the other nodes, where nobody gave the node a secret and it made one itself: it then goes by that of
    /// the others, hands its own to those that the orchestrator knows, and founds no cluster before it is told how many
    /// nodes there are meant to be. `None`: the secret stays, and decides who is let in.
    pub orchestrator: Option<Arc<dyn Orchestrator>>,
    /// How to find others.
    pub peers: Peers,
    /// How long to wait before founding a cluster, and how long an answer of the DNS must stay the same before it
    /// is believed; four times as long if it names this node alone. Zero is allowed.
    pub start_delay: Duration,
    /// How many nodes found the cluster together, where [`peers`](Self::peers) may show fewer: fewer than a majority of
    /// them never found one. Zero: all that it shows must respond. To be the same for all nodes.
    pub expect: usize,
    /// A member that is silent for this long is removed when the others can do without it. Zero: never. Below five
    /// seconds it has no effect, as a node counts as silent only after these.
    pub dead_after: Duration,
    /// How many members vote at most. What the leader was given counts.
    pub voters_max: VotersMax,
    /// Keys that whoever uses the store writes by itself and makes anew. A node alone whose store never holds any other,
    /// and that has peers, may give up its cluster for that of a peer.
    pub is_negligible: fn(&str) -> bool,
    /// The feature level that the node announces until [`Store::announce_feature_level`](crate::Store::announce_feature_level).
    /// The cluster does not rise above it meanwhile, so the previous release can still take the node's place. A value below
    /// the level of the data directory, or below [`OLDEST_LEVEL`](crate::OLDEST_LEVEL), counts as that level.
    pub feature_level: u8,
}
