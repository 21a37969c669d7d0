//! What follows from a greeting: where a node is, how far it is, and what to think of its cluster.

use std::collections::{BTreeMap, HashSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::time::Instant;

use crate::node::advertise::OwnAddress;
use crate::node::{Ending, Lifecycle, MemberState, RaftHandle};
use crate::peer::address_book::AddressBook;
use crate::peer::identity::Identity;
use crate::peer::{Hello, Processes, StandingForm};
use crate::runtime::blocking;
use crate::types::error::superseded;
use crate::types::id::ClusterId;
use crate::types::level::FEATURE_LEVEL;

/// Other clusters that are remembered.
const CLUSTERS_MAX: usize = 64;

/// How long a foreign cluster is reported after it was last met. The tasks of a service are checked once a minute.
const REPORTED_FOR: Duration = Duration::from_secs(150);

/// Other clusters whose nodes have the same secret.
#[derive(Default)]
pub(crate) struct ForeignClusters {
    state: Mutex<ForeignState>,
}

#[derive(Default)]
struct ForeignState {
    logged: HashSet<ClusterId>,
    clusters: BTreeMap<ClusterId, (Instant, ForeignCluster)>,
}

/// A cluster that is not this node's own.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ForeignCluster {
    pub(crate) cluster: ClusterId,
    /// Where one of its nodes is.
    pub(crate) address: String,
    /// It has several nodes, or holds something that somebody would miss.
    pub(crate) settled: bool,
}

impl ForeignClusters {
    /// The foreign clusters seen so far.
    pub(crate) fn list(&self) -> Vec<ForeignCluster> {
        self.lock().clusters.values().map(|(_, entry)| entry.clone()).collect()
    }

    /// True the first time.
    fn note(&self, entry: ForeignCluster) -> bool {
        let mut state = self.lock();
        if state.clusters.len() < CLUSTERS_MAX || state.clusters.contains_key(&entry.cluster) {
            state.clusters.insert(entry.cluster, (Instant::now(), entry.clone()));
        }
        state.logged.len() < CLUSTERS_MAX && state.logged.insert(entry.cluster)
    }

    fn lock(&self) -> MutexGuard<'_, ForeignState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The peer handshake: introduces this node, and acts on what other nodes say about themselves.
pub(crate) struct Handshake {
    pub(crate) raft: RaftHandle,
    pub(crate) lifecycle: Arc<Lifecycle>,
    pub(crate) member_state: Arc<MemberState>,
    pub(crate) identity: Arc<Identity>,
    pub(crate) own_address: Arc<OwnAddress>,
    pub(crate) book: Arc<AddressBook>,
    pub(crate) foreign: ForeignClusters,
    pub(crate) processes: Processes,
}

impl Handshake {
    /// How this node introduces itself.
    pub(crate) fn hello(&self) -> Hello {
        Hello {
            node: self.raft.id(),
            standing: StandingForm::from(&self.identity.standing()),
            advertise: self.own_address.certain(),
            port: self.own_address.port(),
            former: self.identity.former(),
            settled: self.member_state.is_settled(),
            stored: self.raft.last_stored(),
        }
    }

    /// How this node answers a peer whose release does not understand the cluster's `level`. A former member is made to stop:
    /// it would go on serving what it has stored, without what was added since.
    pub(crate) fn refuse(&self, peer: &Hello, level: u8) -> Hello {
        match (self.identity.cluster(), peer.standing) {
            (Some(own), StandingForm::Member { cluster }) if cluster == own => {
                let standing = StandingForm::Member { cluster: ClusterId::of_level(level) };
                Hello { standing, former: vec![own], ..self.hello() }
            }
            _ => self.hello(),
        }
    }

    /// A node, which proved its identity, said this and can be reached at this address.
    pub(crate) fn meet(&self, hello: &Hello, address: &str) {
        if hello.node == self.raft.id() {
            return;
        }
        self.book.learn(hello.node, address);
        self.book.has_stored(hello.node, hello.stored, self.raft.last_stored());
        let (Some(own), StandingForm::Member { cluster }) = (self.identity.cluster(), hello.standing) else { return };
        if own == cluster {
            self.foreign.lock().clusters.retain(|_, (_, entry)| entry.address != address);
            self.share_history(hello);
        } else if hello.former.contains(&own) {
            match cluster.level() {
                Some(level) => self.stop_unsupported_level(level),
                None => self.stop_superseded(own, cluster),
            }
        } else if self.foreign.note(ForeignCluster { cluster, address: address.to_owned(), settled: hello.settled }) {
            self.log_foreign_cluster(own, cluster, address);
        }
    }

    /// Records the foreign cluster of an attested task of the same service.
    pub(crate) fn record_foreign_cluster(&self, cluster: ClusterId, address: &str, settled: bool) {
        let Some(own) = self.identity.cluster().filter(|own| *own != cluster) else { return };
        if self.foreign.note(ForeignCluster { cluster, address: address.to_owned(), settled }) {
            self.log_foreign_cluster(own, cluster, address);
        }
    }

    /// Forgets the foreign clusters whose task is no longer at one of these addresses.
    pub(crate) fn retain_foreign_clusters(&self, addresses: &[String]) {
        self.foreign.lock().clusters.retain(|_, (_, entry)| addresses.contains(&entry.address));
    }

    /// See [`Store::foreign_clusters`](crate::Store::foreign_clusters).
    pub(crate) fn foreign_clusters(&self) -> Vec<(ClusterId, String)> {
        let (former, state) = (self.identity.former(), self.foreign.lock());
        let recent = state
            .clusters
            .values()
            .filter(|(at, entry)| at.elapsed() < REPORTED_FOR && !former.contains(&entry.cluster));
        recent.map(|(_, entry)| (entry.cluster, entry.address.clone())).collect()
    }

    /// Every member has to know from which clusters nodes may come back.
    fn share_history(&self, hello: &Hello) {
        let known = self.identity.former();
        if hello.former.iter().all(|cluster| known.contains(cluster)) {
            return;
        }
        let (identity, former) = (Arc::clone(&self.identity), hello.former.clone());
        drop(blocking(move || {
            identity.learn_former(&former).inspect_err(|error| {
                tracing::warn!(%error, "cannot save the former IDs of this cluster; retrying");
            })
        }));
    }

    /// Stops this node, because its cluster was rescued without it. Continuing would fork the history.
    fn stop_superseded(&self, own: ClusterId, by: ClusterId) {
        let identity = Arc::clone(&self.identity);
        let lifecycle = Arc::clone(&self.lifecycle);
        let superseding = blocking(move || identity.supersede(by));
        self.lifecycle.tracker.spawn(async move {
            match superseding.await {
                Ok(()) => lifecycle.end(Ending { reason: superseded(own, by), restart: true }),
                Err(error) => tracing::error!(%error, "cannot record that the cluster was rescued without this node"),
            }
        });
    }

    /// Stops this node, because this release does not support the cluster's feature level. The stored level keeps the release
    /// from starting again.
    fn stop_unsupported_level(&self, level: u8) {
        let (identity, lifecycle) = (Arc::clone(&self.identity), Arc::clone(&self.lifecycle));
        let marking = blocking(move || identity.mark_level(level));
        self.lifecycle.tracker.spawn(async move {
            if let Err(error) = marking.await {
                tracing::error!(%error, "cannot mark the data directory with the cluster's feature level");
            }
            let reason = format!(
                "the cluster is at feature level {level}, but this release of Roo supports level {FEATURE_LEVEL}; upgrade \
                 this node"
            );
            lifecycle.end(Ending { reason, restart: false });
        });
    }

    fn log_foreign_cluster(&self, own: ClusterId, other: ClusterId, address: &str) {
        if self.identity.former().contains(&other) {
            tracing::warn!(
                %address, %other, %own,
                "a node from before the rescue is back; it sets its old data aside and joins. If it runs an older \
                 release of Roo, it stops instead: upgrade it"
            );
            return;
        }
        tracing::error!(
            %address, %other, %own,
            "a peer under this cluster's DNS name or service belongs to another cluster; give the clusters different \
             secrets or addresses, or follow `roo doctor` to keep one of them"
        );
    }
}
