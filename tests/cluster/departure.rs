//! Stopping nodes leave the cluster when their scheduler no longer wants them, and only then.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};

use futures_util::FutureExt;
use futures_util::future::{BoxFuture, join_all};
use roo_kv::{Placement, Scheduler};

use super::*;

/// The hosts that are meant to run a node.
type Wanted = Arc<Mutex<BTreeSet<String>>>;

#[derive(Debug)]
struct Daemon {
    host: String,
    /// `None` on a worker.
    wanted: Option<Wanted>,
}

impl Scheduler for Daemon {
    fn placement(&self) -> BoxFuture<'_, Result<Placement, String>> {
        let wanted = self.wanted.as_ref().map(|wanted| wanted.lock().unwrap().clone());
        std::future::ready(Ok(Placement { service: "roo".to_owned(), host: self.host.clone(), wanted })).boxed()
    }
}

/// Three nodes, on hosts named by their index; the first is the leader.
struct Swarm {
    cluster: Cluster,
    wanted: Wanted,
}

impl Swarm {
    async fn with_manager(manager: usize) -> Self {
        let mut cluster = Cluster::of_three().await;
        let leader = cluster.leader().await;
        cluster.stores.swap(0, leader);
        cluster.places.swap(0, leader);
        let swarm = Self { cluster, wanted: Wanted::default() };
        swarm.want(&[0, 1, 2]);
        for (host, store) in swarm.cluster.stores.iter().enumerate() {
            let wanted = (host == manager).then(|| Arc::clone(&swarm.wanted));
            store.set_scheduler(Arc::new(Daemon { host: host.to_string(), wanted }));
        }
        put(swarm.node(0), "before", "kept").await;
        swarm
    }

    fn node(&self, host: usize) -> &Store {
        &self.cluster.stores[host]
    }

    fn want(&self, hosts: &[usize]) {
        *self.wanted.lock().unwrap() = hosts.iter().map(ToString::to_string).collect();
    }

    /// Stops a node as the daemon does; true if it left the cluster.
    async fn stop(&self, host: usize) -> bool {
        let has_left = self.node(host).leave_if_unscheduled().await.unwrap();
        self.node(host).shutdown().await;
        has_left
    }

    async fn goes_on_alone(&self, host: usize) {
        until(self.node(host), "a cluster of one", |status| status.members.len() == 1 && status.is_ready()).await;
        put(self.node(host), "after", "written").await;
        assert_eq!(get(self.node(host), "before").await.as_deref(), Some("kept"));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn three_nodes_become_one_and_three_again() {
    let mut swarm = Swarm::with_manager(2).await;
    swarm.want(&[1, 2]);
    assert!(swarm.stop(0).await);
    swarm.want(&[2]);
    assert!(swarm.stop(1).await);
    swarm.goes_on_alone(2).await;

    let peers = Peers::List(vec![swarm.node(2).status().address]);
    for host in [0, 1] {
        swarm.cluster.stores[host] = swarm.cluster.places[host].start(listen(), peers.clone()).await;
    }
    voters(swarm.node(2), 3).await;
    swarm.cluster.settled().await;
    assert_eq!(get(swarm.node(0), "after").await.as_deref(), Some("written"));
    swarm.cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn two_nodes_may_leave_at_once() {
    let swarm = Swarm::with_manager(2).await;
    swarm.want(&[2]);
    assert_eq!(join_all([swarm.stop(0), swarm.stop(1)]).await, [true, true]);
    swarm.goes_on_alone(2).await;
    swarm.cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leaving_node_first_removes_a_voter_that_vanished() {
    let swarm = Swarm::with_manager(0).await;
    swarm.node(2).shutdown().await;
    swarm.want(&[0]);
    assert!(swarm.stop(1).await);
    swarm.goes_on_alone(0).await;
    swarm.cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leaving_nodes_wait_for_the_remaining_one_to_restart() {
    let mut swarm = Swarm::with_manager(0).await;
    let peers = Peers::List(vec![swarm.node(0).status().address, swarm.node(1).status().address]);
    swarm.node(2).shutdown().await;
    swarm.want(&[2]);
    for node in [0, 1] {
        until(swarm.node(node), "a member is down", |status| status.members.iter().any(|it| !it.reachable)).await;
    }
    let restart = async {
        tokio::time::sleep(Duration::from_secs(2)).await;
        swarm.cluster.places[2].start(listen(), peers).await
    };
    let (left, restarted) = tokio::join!(join_all([swarm.stop(0), swarm.stop(1)]), restart);
    assert_eq!(left, [true, true]);
    swarm.cluster.stores[2] = restarted;
    swarm.goes_on_alone(2).await;
    swarm.cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_last_two_shrink_to_one_when_the_manager_left_first() {
    let swarm = Swarm::with_manager(2).await;
    swarm.want(&[0, 1]);
    assert!(swarm.stop(2).await);
    voters(swarm.node(1), 2).await;
    assert!(swarm.stop(1).await);
    swarm.goes_on_alone(0).await;
    swarm.cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nobody_leaves_for_a_restart_for_the_end_of_the_service_or_without_a_manager() {
    let swarm = Swarm::with_manager(2).await;
    for wanted in [&[0, 1, 2][..], &[]] {
        swarm.want(wanted);
        for host in 0..3 {
            assert_eq!(swarm.node(host).leave_if_unscheduled().await, Ok(false), "{host} with {wanted:?}");
        }
    }
    swarm.node(2).shutdown().await;
    swarm.want(&[0]);
    assert_eq!(swarm.node(1).leave_if_unscheduled().await, Ok(false));
    assert_eq!(swarm.node(0).status().members.iter().filter(|member| member.voter).count(), 3);
    swarm.cluster.stop().await;
}
