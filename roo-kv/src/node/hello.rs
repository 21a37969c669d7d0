//! What follows from a greeting: where a node is, how far it is, and what to think of its cluster.

use std::sync::Arc;

use crate::node::advertise::OwnAddress;
use crate::node::foreign::{ForeignCluster, ForeignClusters, Meeting};
use crate::node::{Ending, Lifecycle, MemberState, RaftHandle};
use crate::peer::address_book::AddressBook;
use crate::peer::identity::Identity;
use crate::peer::{Hello, Processes, StandingForm};
use crate::runtime::blocking;
use crate::types::id::ClusterId;
use crate::types::level::FEATURE_LEVEL;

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
        let clusters = match (self.identity.cluster(), hello.standing) {
            (Some(own), StandingForm::Member { cluster }) => Some((own, cluster)),
            _ => None,
        };
        // A node of another cluster may be a copy of a member, so its address is not that member's.
        if let Some((own, cluster)) = clusters.filter(|(own, cluster)| own != cluster) {
            let is_rescue = hello.former.contains(&own);
            if let Some(level) = cluster.level().filter(|_| is_rescue) {
                return self.stop_unsupported_level(level);
            }
            let address = address.to_owned();
            return self
                .record(own, Meeting { cluster, node: Some(hello.node), address, settled: hello.settled, is_rescue });
        }
        if hello.node == self.raft.id() {
            return;
        }

        self.book.learn(hello.node, address);
        self.book.has_stored(hello.node, hello.stored, self.raft.last_stored());
        if clusters.is_some() {
            self.foreign.retain(|foreign| foreign != address);
            self.share_history(hello);
        }
    }

    /// Records the foreign cluster of an attested task of the same service.
    pub(crate) fn record_foreign_cluster(&self, cluster: ClusterId, address: &str, settled: bool) {
        let Some(own) = self.identity.cluster().filter(|own| *own != cluster) else { return };
        self.record(own, Meeting { cluster, node: None, address: address.to_owned(), settled, is_rescue: false });
    }

    fn record(&self, own: ClusterId, meeting: Meeting) {
        // `cluster::foreign` logs what becomes of a rescue.
        if self.foreign.record(meeting.clone()) && !meeting.is_rescue {
            self.log_foreign_cluster(own, meeting.cluster, &meeting.address);
        }
    }

    /// Forgets the foreign clusters whose task is no longer at one of these addresses.
    pub(crate) fn retain_foreign_clusters(&self, addresses: &[String]) {
        self.foreign.retain(|foreign| addresses.iter().any(|address| address == foreign));
    }

    /// The foreign clusters to report. A cluster from before a rescue is left out unless it has decided to keep its data.
    pub(crate) fn foreign_clusters(&self) -> Vec<ForeignCluster> {
        let Some(own) = self.identity.cluster() else { return Vec::new() };
        let former = self.identity.former();
        let mut clusters = self.foreign.list();
        clusters.retain(|foreign| {
            let keeps_its_data = foreign.summary.as_ref().is_some_and(|it| it.refused_rescues.contains(&own));
            keeps_its_data || !former.contains(&foreign.meeting.cluster)
        });
        clusters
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
                "a node from before the rescue is back; unless its cluster has worked on, it sets its old data aside \
                 and joins"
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
