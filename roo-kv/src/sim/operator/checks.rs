//! What must hold after the operator's mistakes, once the network has healed.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use openraft::async_runtime::WatchReceiver;

use super::inspect::{Entries, keys_in};
use super::{HOSTS, Operator};
use crate::node::Node;
use crate::{ClusterId, NodeId, state};

/// How long nodes get to meet each other and to decide, before anything is checked.
pub(super) const SETTLE_MS: u64 = 12_000;

/// How long the clusters are watched between the last mistake and the healing.
const WATCH_MS: u64 = 3000;

/// The clusters that had a quorum after the last mistake, each with the keys that it had then.
pub(super) type WorkingClusters = BTreeMap<ClusterId, BTreeSet<String>>;

impl Operator<'_> {
    /// The keys that a host serves.
    pub(super) fn keys_of(&self, host: usize) -> BTreeSet<String> {
        let Some(node) = self.world.hosts[host].node() else { return BTreeSet::new() };
        let entries = state::all(&node.view.state().records, "").unwrap();
        entries.into_iter().map(|(key, _)| key.to_string()).collect()
    }

    fn hosts_of(&self, cluster: ClusterId) -> Vec<usize> {
        (0..HOSTS).filter(|host| self.cluster_of(*host) == Some(cluster)).collect()
    }

    fn leaders(&self) -> Vec<usize> {
        (0..HOSTS)
            .filter(|host| self.world.hosts[*host].ask(|node| node.raft.has_recent_quorum()) == Some(true))
            .collect()
    }

    /// Finds the clusters that acknowledge a write now. If two histories of one cluster both have a quorum, one must yield.
    pub(super) fn find_working_clusters(&mut self) -> Result<WorkingClusters, String> {
        let began_ms = self.world.now;
        self.pass(WATCH_MS)?;

        let leaders = self.leaders();
        let mut working = WorkingClusters::new();
        for leader in &leaders {
            let Some(cluster) = self.cluster_of(*leader) else { continue };
            let is_only_leader = self.hosts_of(cluster).iter().filter(|host| leaders.contains(host)).count() == 1;
            let has_written =
                self.acknowledged.lock().iter().any(|it| it.cluster == cluster && it.began_ms >= began_ms);
            if is_only_leader && has_written && !self.is_outgrown(*leader, cluster) {
                working.insert(cluster, self.keys_of(*leader));
            }
        }
        Ok(working)
    }

    /// Whether a host is a lone leader of a cluster that has more voters on other hosts. A quorum of those overrules it.
    fn is_outgrown(&self, leader: usize, cluster: ClusterId) -> bool {
        let voters = |host: usize| self.world.hosts[host].ask(|node| node.raft.voter_count());
        voters(leader) == Some(1) && self.hosts_of(cluster).into_iter().any(|host| voters(host) > Some(1))
    }

    /// Whether two hosts report that they keep different histories of one cluster.
    pub(super) fn report_each_other(&self, one: usize, other: usize) -> bool {
        let reports = |host: usize, peer: usize| {
            let peer = self.world.node_id(peer)?;
            self.world.hosts[host].ask(|node| node.diverged.side_of(peer))?
        };
        reports(one, other).is_some() && reports(other, one).is_some()
    }

    /// A cluster has a leader if its newest log names voters of which a majority is up and undamaged.
    fn check_leaders(&self) -> Result<(), String> {
        let leaders = self.leaders();
        for cluster in (0..HOSTS).filter_map(|host| self.cluster_of(host)) {
            let hosts = self.hosts_of(cluster);
            let nodes = hosts.iter().filter_map(|host| self.world.hosts[*host].node());
            let intact: Vec<_> = nodes.filter(|node| !node.log.is_damaged()).collect();
            if !hosts.iter().any(|host| leaders.contains(host)) && can_elect(&intact) {
                return Err(format!("a leader is left: the hosts {hosts:?} are a quorum, but have no leader"));
            }
        }
        Ok(())
    }

    /// Nodes of one cluster have the same state, or report each other. A cluster without a quorum cannot bring that about.
    pub(super) fn check_same_state(&self) -> Result<(), String> {
        self.check_leaders()?;
        for leader in self.leaders() {
            let Some(cluster) = self.cluster_of(leader) else { continue };
            let keys = self.keys_of(leader);
            let differs_silently = |host: &usize| self.keys_of(*host) != keys && !self.report_each_other(*host, leader);
            if let Some(host) = self.hosts_of(cluster).into_iter().find(differs_silently) {
                return Err(format!("same state: host {host} has other keys than its leader, host {leader}"));
            }
        }
        Ok(())
    }

    /// Every acknowledged write is on a running node or in a directory that a finding names, unless the operator has
    /// destroyed every copy.
    pub(super) fn check_no_write_is_lost(&self) -> Result<(), String> {
        self.check_leaders()?;
        let mut found = self.destroyed.clone();
        for host in &self.world.hosts {
            found.extend(self.keys_of(host.number));
            for aside in host.store().map(|store| store.set_aside_directories()).unwrap_or_default() {
                found.extend(keys_in(&host.disk, &aside, Entries::All));
            }
        }
        match self.acknowledged.lock().iter().find(|write| !found.contains(&write.key)) {
            Some(write) => Err(format!("no write is lost: {write:?} is nowhere")),
            None => Ok(()),
        }
    }

    /// No cluster that has kept its quorum has lost its data.
    pub(super) fn check_data_is_kept(&self, working: &WorkingClusters) -> Result<(), String> {
        self.check_leaders()?;
        for (cluster, keys) in working {
            let serves_them = |host: &usize| self.is_ready(*host) && self.keys_of(*host).is_superset(keys);
            if !self.hosts_of(*cluster).iter().any(serves_them) {
                return Err(format!("data is kept: cluster {cluster} had a quorum, and no longer serves its keys"));
            }
        }
        Ok(())
    }
}

fn can_elect(nodes: &[Arc<Node>]) -> bool {
    let Some(newest) = nodes.iter().max_by_key(|node| node.log.bounds().1) else { return false };
    let membership = newest.raft.metrics().borrow_watched().membership_config.clone();
    let sets = membership.get_joint_config();

    let is_up = |id: &&u64| nodes.iter().any(|node| node.id() == NodeId(**id));
    !sets.is_empty() && sets.iter().all(|voters| voters.iter().filter(is_up).count() > voters.len() / 2)
}
