//! A running node. [`Node`] only holds the parts; each part has one job, its own state and its own dependencies.

pub(crate) mod advertise;
pub(crate) mod backup;
mod batch;
pub(crate) mod disk_usage;
pub(crate) mod diverged;
pub(crate) mod failover;
pub(crate) mod foreign;
pub(crate) mod freshness;
pub(crate) mod hello;
pub(crate) mod join_policy;
pub(crate) mod lease_clock;
pub(crate) mod lessor;
mod level;
mod lifecycle;
mod member_state;
pub(crate) mod propose;
pub(crate) mod quorum;
mod raft_handle;
pub(crate) mod read_index;
pub(crate) mod status;
mod summary;
pub(crate) mod topics;
pub(crate) mod watchdog;

use std::path::PathBuf;
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use advertise::OwnAddress;
use backup::Backups;
use diverged::DivergedPeers;
use failover::Failover;
use freshness::Freshness;
use hello::Handshake;
use lessor::Lessor;
use propose::Proposer;
use quorum::Quorum;
use read_index::Reader;
use topics::Topics;
use watchdog::Watchdog;

use crate::checkpoint::Persisting;
use crate::peer::address_book::AddressBook;
use crate::peer::identity::Identity;
use crate::peer::{Levels, Links};
use crate::raft::{Activity, LogStore};
use crate::snapshot::Shelf;
use crate::types::id::NodeId;
use crate::types::status::Member;
use crate::view::View;

pub(crate) use lifecycle::{Ending, Lifecycle};
pub(crate) use member_state::MemberState;
pub(crate) use raft_handle::RaftHandle;

/// How long a call is tried across elections and lost links.
pub(crate) const CALL_PATIENCE: Duration = Duration::from_secs(5);

/// How long one attempt at a peer may take; a leader that hangs is replaced within that time.
pub(crate) const ATTEMPT_PATIENCE: Duration = Duration::from_secs(3);

/// Between attempts, unless something changes sooner.
pub(crate) const RETRY_PAUSE: Duration = Duration::from_millis(20);

/// A leader that no quorum acknowledged for this long takes no more writes.
pub(crate) const QUORUM_SILENCE_MAX: Duration = Duration::from_secs(2);

/// A leader confirms a keep-alive only if a quorum followed it at most this long before, and a new leader adds this time
/// to all leases. Every release must use the same value.
pub(crate) const LEASE_GRACE: Duration = Duration::from_millis(900);

/// The parts of a running node. `store::start` puts them together.
pub(crate) struct Node {
    // Storage.
    pub(crate) data_dir: PathBuf,
    pub(crate) log: LogStore,
    pub(crate) view: Arc<View>,
    pub(crate) persisting: Persisting,
    pub(crate) shelf: Arc<Shelf>,
    pub(crate) activity: Arc<Activity>,
    /// See [`Store::set_route_prefix`](crate::Store::set_route_prefix).
    pub(crate) route_prefix: OnceLock<&'static str>,

    // Peers.
    pub(crate) identity: Arc<Identity>,
    pub(crate) own_address: Arc<OwnAddress>,
    pub(crate) book: Arc<AddressBook>,
    pub(crate) links: Arc<Links>,
    /// Connections that live on the caller's runtime, for calls while the store's thread is blocked. A simulation has none.
    pub(crate) spare_links: OnceLock<Arc<Links>>,
    pub(crate) levels: Arc<Levels>,
    pub(crate) handshake: Handshake,
    pub(crate) diverged: DivergedPeers,
    pub(crate) topics: Topics,
    /// Set by [`Store::shutdown_storage`](crate::Store::shutdown_storage).
    pub(crate) stopped: OnceLock<Stopped>,

    // Consensus.
    pub(crate) raft: RaftHandle,
    pub(crate) failover: Arc<Failover>,
    pub(crate) freshness: Arc<Freshness>,
    pub(crate) quorum: Arc<Quorum>,
    pub(crate) member_state: Arc<MemberState>,
    pub(crate) lifecycle: Arc<Lifecycle>,
    pub(crate) watchdog: Arc<Watchdog>,

    // Client requests.
    pub(crate) proposer: Arc<Proposer>,
    pub(crate) reader: Arc<Reader>,
    pub(crate) lessor: Lessor,
    pub(crate) backups: Backups,

    /// Keeps others out of the data directory until the node is shut down. The last field, so that it is dropped last.
    pub(crate) lock: Mutex<Option<std::fs::File>>,
}

/// The connections of a node whose store has failed, which replace those in [`Node::links`].
pub(crate) struct Stopped {
    pub(crate) links: Arc<Links>,
    pub(crate) stop: tokio_util::sync::CancellationToken,
}

impl Node {
    pub(crate) fn id(&self) -> NodeId {
        self.identity.node
    }

    /// Whether the store should be running, but has made no progress lately.
    pub(crate) fn is_overdue(&self) -> bool {
        self.watchdog.is_overdue() && self.lifecycle.check_running().is_ok()
    }

    /// The connections for the application's calls, which must also work while the store does not.
    pub(crate) fn call_links(&self) -> &Links {
        match (self.stopped.get(), self.spare_links.get()) {
            (Some(stopped), _) => &stopped.links,
            (None, Some(spare)) if self.is_overdue() => spare,
            (None, _) => &self.links,
        }
    }

    /// The unreachable members at whose address a node with another secret is up.
    pub(crate) fn members_with_other_secret(&self) -> Vec<Member> {
        let mut members = self.lifecycle.status.borrow().members.clone();
        members.retain(|member| !member.reachable && self.links.has_other_secret(&member.address));
        members
    }
}
