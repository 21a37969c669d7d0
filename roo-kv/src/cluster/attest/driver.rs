//! Brings a node that was given no secret to the one that the others of its service have.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use futures_util::{StreamExt, stream};
use tokio::time::Instant;

use super::channel::Gift;
use super::choose::choose;
use super::client::{AskError, Asker};
use super::{Kin, KinNetwork, KinTask, Kinship};
use crate::node::join_policy::Clearance;
use crate::peer::identity::Standing;
use crate::runtime::blocking;
use crate::secret::{Secret, SecretId};
use crate::types::wait::Wait;

/// Between rounds of a node that is in no cluster yet.
const PAUSE: Duration = Duration::from_millis(500);

/// Between rounds of a member that may meet another cluster: it is alone, has no leader, or has met one.
const UNSETTLED_PAUSE: Duration = Duration::from_secs(2);

/// Between rounds of the leader otherwise. Other members rely on it.
const LEADER_PAUSE: Duration = Duration::from_secs(60);

/// Tasks asked at once.
const ASKED_MAX: usize = 16;

/// Asks the other tasks, round after round.
pub(super) struct Driver {
    pub(super) kinship: Kinship,
    pub(super) asker: Asker,
    /// How many nodes a person said to expect; zero: as many as the orchestrator says.
    pub(super) expect: usize,
}

impl Driver {
    /// Runs until the node stops.
    pub(super) async fn run(self) {
        let stop = self.kinship.node.lifecycle.stop.clone();
        let (node, mut complained, mut looked) = (&self.kinship.node, false, None::<Instant>);
        let rounds = async {
            loop {
                if node.identity.cluster().is_none() {
                    self.form(&mut complained).await;
                } else if self.member_pause().is_some_and(|pause| looked.is_none_or(|at| at.elapsed() >= pause)) {
                    self.look_for_rivals().await;
                    looked = Some(Instant::now());
                }
                tokio::time::sleep(PAUSE).await;
            }
        };
        tokio::select! {
            () = stop.cancelled() => {}
            () = rounds => {}
        }
    }

    /// How often this member looks for other clusters, if it does.
    fn member_pause(&self) -> Option<Duration> {
        let node = &self.kinship.node;
        let is_unsettled = !node.member_state.is_settled()
            || node.quorum.leaderless_for().is_some()
            || !node.handshake.foreign_clusters().is_empty();
        if is_unsettled { Some(UNSETTLED_PAUSE) } else { node.raft.leading().map(|_| LEADER_PAUSE) }
    }

    /// Takes the secret of the others, and says what the formation of the cluster may do.
    async fn form(&self, complained: &mut bool) {
        let clearance = match self.kinship.orchestrator.peer_tasks().await {
            Ok(kin) => self.form_with(&kin).await,
            Err(wait) => Clearance::Wait(wait),
        };
        if let Clearance::Wait(what) = &clearance
            && !std::mem::replace(complained, true)
        {
            tracing::warn!("no cluster secret is configured; waiting for {what}");
        }
        self.kinship.node.member_state.clear(clearance);
    }

    async fn form_with(&self, kin: &Kin) -> Clearance {
        // Of several networks the one where others are counts.
        let by_others = |network: &&KinNetwork| network.others.len();
        if let Some(network) = kin.networks.iter().max_by_key(by_others) {
            self.kinship.node.own_address.told(network.own.address);
        }
        let answers = self.ask(kin).await;
        let withheld = answers.iter().find_map(|(address, answer)| match answer {
            Err(error @ AskError::NoHandshake(_)) => Some(Wait::new(
                format!("the secret of the other tasks: {address} {error}"),
                "give this node the same one, as roo_secret",
            )),
            _ => None,
        });
        let (addresses, offers): (Vec<SocketAddr>, Vec<Gift>) =
            answers.into_iter().filter_map(|(address, answer)| Some((address, answer.ok()?))).unzip();
        self.release(&offers).await;
        if let Some(chosen) = choose(self.current(), &offers) {
            self.adopt(chosen).await;
        }
        // The rest would refuse this node, and come to the same secret in a moment.
        let same = addresses.iter().zip(&offers).filter(|(_, offer)| offer.secret_id == self.current());
        let others = same.map(|(address, _)| address.to_string()).collect();
        match withheld {
            Some(what) => Clearance::Wait(what),
            None => self.clearance(kin, others).await,
        }
    }

    fn current(&self) -> SecretId {
        self.kinship.keyring.secrets().current().id()
    }

    async fn clearance(&self, kin: &Kin, others: Vec<String>) -> Clearance {
        let service = &kin.service;
        let meant = self.kinship.orchestrator.replicas().await;
        let lacks = match &meant {
            Ok(Some(_)) => None,
            Ok(None) => Some(Wait::new(
                format!("a task of {service} on a manager, because only managers know the number of replicas"),
                "run one there; with the stock file, run \
                 `docker node update --label-add load_balancer=true $(docker info -f '{{.Swarm.NodeID}}')` on a manager. \
                 ROO_EXPECT starts a cluster on workers alone, but that cannot read the labels of services",
            )),
            Err(why) => Some(Wait::new(
                format!("the number of replicas of {service} ({})", why.reason()),
                "let Roo list the tasks of the swarm, or set ROO_EXPECT to that number",
            )),
        };
        match lacks {
            Some(lacks) if self.expect == 0 => Clearance::Join { others, lacks },
            _ => {
                let running = kin.networks.iter().map(|network| network.others.len() + 1).max();
                let counts = [Some(self.expect), meant.ok().flatten(), running];
                Clearance::Found { others, expect: counts.into_iter().flatten().max().unwrap_or(1) }
            }
        }
    }

    /// Takes a grant back when the one who was to found with it says that it does not. By greeting it would not be heard, for
    /// it may go by another secret by now.
    async fn release(&self, offers: &[Gift]) {
        let standing = self.kinship.node.identity.standing();
        let Standing::Promised { initiator, cluster, .. } = standing else { return };
        if offers.iter().any(|offer| offer.node == initiator && !offer.is_for(cluster)) {
            let identity = Arc::clone(&self.kinship.node.identity);
            let released = blocking(move || identity.replace(&standing, Standing::Pristine)).await;
            if let Err(error) = released {
                tracing::error!(%error, "cannot write to the data directory");
            }
        }
    }

    /// Two that did not see each other may each have founded a cluster.
    async fn look_for_rivals(&self) {
        let Ok(kin) = self.kinship.orchestrator.peer_tasks().await else { return };
        let answers = self.ask(&kin).await;
        let addresses: Vec<String> = answers.iter().map(|(address, _)| address.to_string()).collect();
        self.kinship.node.handshake.retain_foreign_clusters(&addresses);
        for (address, answer) in answers {
            if let Ok(gift) = answer
                && let Some(cluster) = gift.cluster()
            {
                self.kinship.node.handshake.record_foreign_cluster(cluster, &address.to_string(), gift.settled);
            }
        }
    }

    async fn ask(&self, kin: &Kin) -> Vec<(SocketAddr, Result<Gift, AskError>)> {
        let pairs: Vec<(KinTask, KinTask)> = kin.others().map(|(own, other)| (own.clone(), other.clone())).collect();
        let asking = stream::iter(pairs).map(|(own, other)| async move {
            let address = self.asker.target(other.address);
            let answer = self.asker.ask(&own, &other).await;
            if let Err(error) = &answer {
                tracing::debug!(%address, %error, "cannot get the cluster secret from a task of this service");
            }
            (address, answer)
        });
        asking.buffer_unordered(ASKED_MAX).collect().await
    }

    async fn adopt(&self, gift: &Gift) {
        let secret = match Secret::from_text(&gift.secret) {
            Ok(secret) => secret,
            Err(error) => return tracing::error!(%error, "cannot use the secret of another task"),
        };
        let (identity, keyring) = (Arc::clone(&self.kinship.node.identity), Arc::clone(&self.kinship.keyring));
        let from = gift.cluster();
        match blocking(move || identity.adopt(from, || keyring.adopt(&secret))).await {
            Ok(true) => {
                tracing::info!(secret = %gift.secret_id, "adopted the secret of the other tasks of this service")
            }
            // It has come into a cluster since it asked, or others count on it for one.
            Ok(false) => {}
            Err(error) => tracing::error!(%error, "cannot save the secret of the other tasks; retrying"),
        }
    }
}
