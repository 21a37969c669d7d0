//! Single faults that last, and what the cluster must do about them by itself.
//!
//! `a_healthy_majority` gives a minority of the nodes permanent faults. Each healthy node must complete a write every
//! 10 s, and no node that reports itself ready may be 5 s behind. `make soak` runs 300 seeds. Three more tests each
//! inject a single fault of the links, and must fail when the defence against that fault is turned off.
#![allow(clippy::unwrap_used)]

mod heartbeats;
mod narrow_link;

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::{FutureExt, StreamExt, stream};
use openraft::async_runtime::WatchReceiver;
use openraft::storage::RaftLogReader;

use super::damage::Damage;
use super::host::{Crash, Host};
use super::invariants::Observer;
use super::world::{Setup, World};
use crate::node::Node;
use crate::peer::{Answer, AppendAnswer, AppendForm, Ask, Envelope, Handler, SnapshotHead, encode};
use crate::runtime::simulate;
use crate::snapshot::Chunk;
use crate::store::rpc_handler::RpcHandler;
use crate::types::log::{EntryForm, VoteForm};
use crate::types::status::{Phase, Role, Status};

const DEAD_AFTER_MS: u64 = 8000;

/// What has not happened after so much simulated time never will.
const PATIENCE_MS: u64 = 120_000;

/// Three voters and a learner, with their clients.
struct Scene {
    world: World,
    observer: Observer,
}

/// Plays a scene in a thread of its own; it is given the hosts of the leader and of another voter.
fn play(scene: impl FnOnce(&mut Scene, usize, usize) + Send + 'static) {
    play_with(Duration::from_millis(DEAD_AFTER_MS), scene);
}

fn play_with(dead_after: Duration, scene: impl FnOnce(&mut Scene, usize, usize) + Send + 'static) {
    let playing = std::thread::spawn(move || {
        let mut begun = Scene::begin(dead_after);
        let [leader, follower] = [Role::Leader, Role::Follower].map(|role| begun.host_with(role));
        scene(&mut begun, leader, follower);
        begun.world.end();
    });
    playing.join().unwrap();
}

impl Scene {
    fn begin(dead_after: Duration) -> Self {
        let setup = Setup { hosts: 4, dead_after, ..Setup::honest(0) };
        simulate(setup.seed);
        let mut scene = Self { world: World::new(setup), observer: Observer::new(None) };
        for host in 0..setup.hosts {
            scene.world.hosts[host].trims_often = false;
            scene.world.start(host);
        }
        scene.until("all are ready", |scene| scene.world.is_whole());
        scene.pass(2000);
        scene
    }

    fn pass(&mut self, ms: u64) {
        (0..ms).for_each(|_| self.world.step(&mut self.observer).unwrap());
    }

    fn until(&mut self, what: &str, holds: impl Fn(&Self) -> bool) {
        let deadline = self.world.now + PATIENCE_MS;
        while !holds(self) {
            assert!(self.world.now < deadline, "waited in vain until {what}: {}", self.world.describe());
            self.pass(100);
        }
    }

    fn ask<T>(&self, host: usize, ask: impl FnOnce(&Node) -> T) -> T {
        self.world.hosts[host].ask(ask).unwrap()
    }

    fn status(&self, host: usize) -> Status {
        self.ask(host, |node| node.lifecycle.status.borrow().clone())
    }

    /// Runs a task on a host to its end.
    fn run<F: Future<Output = ()> + Send + 'static>(&mut self, host: usize, task: impl FnOnce(Arc<Node>) -> F) {
        let task = self.world.hosts[host].spawn(task).unwrap();
        self.until("the task has ended", |_| task.is_finished());
        task.now_or_never().unwrap().unwrap();
    }

    fn host_with(&self, role: Role) -> usize {
        (0..self.world.hosts.len()).find(|host| self.status(*host).role == role).unwrap()
    }
}

#[test]
fn a_damaged_snapshot_is_written_anew_for_who_needs_it() {
    // Damage to the header is met by who sends it, damage to the records by who gets it.
    for in_header in [true, false] {
        play(move |scene, leader, follower| {
            let stored = scene.ask(follower, |node| node.log.bounds().1);
            scene.world.crash(follower, Crash::Kill);
            scene.pass(1000);
            scene.world.hosts[leader].trim();
            scene.until("the log is purged", |scene| scene.ask(leader, |node| node.log.bounds().0) > stored);

            let (_, file) = scene.ask(leader, |node| node.shelf.newest()).unwrap();
            let offset = if in_header { 20 } else { file.bytes().unwrap() / 2 };
            scene.world.hosts[leader].disk.damage(file.path(), offset, |byte| byte ^ 1);
            assert_eq!(file.id().is_err(), in_header);
            scene.world.start(follower);
            scene.until("all are ready", |scene| scene.world.is_whole());
            scene.until("it has a snapshot", |scene| scene.status(follower).snapshot.is_some());
        });
    }
}

#[test]
fn entries_that_came_before_an_older_snapshot_are_applied_without_another_write() {
    play(|scene, leader, follower| {
        for other in 0..scene.world.hosts.len() {
            scene.world.network.cut(other, follower);
        }
        scene.pass(1000);
        scene.run(leader, |node| async move { node.raft.trigger().snapshot().await.unwrap() });
        scene.pass(1000);
        scene.world.pause_clients(true);
        scene.pass(200);

        let previous = scene.ask(follower, |node| node.log.bounds().1);
        let (id, mut log) = scene.ask(leader, |node| (node.id(), node.log.clone()));
        let vote = scene.ask(leader, |node| VoteForm::from(&node.raft.metrics().borrow_watched().vote));
        let (header, file) = scene.ask(leader, |node| node.shelf.newest()).unwrap();
        let entries = log.try_get_log_entries(previous.unwrap().index + 1..).now_or_never().unwrap().unwrap();
        let entries: Vec<EntryForm> = entries.into_iter().map(EntryForm::from).collect();
        let last = entries.last().map(|entry| entry.log_id);
        assert!(previous < header.meta.applied && header.meta.applied < last);

        let head = encode(&SnapshotHead { vote, id: file.id().unwrap(), offset: 0 }).unwrap();
        let chunk = Chunk::read(&file, 0).unwrap().unwrap().encode();
        let (_, parts) = scene.world.hosts[follower].parts().unwrap();
        scene.run(follower, |node| async move {
            let (cluster, handler) = (node.identity.cluster(), RpcHandler::new(node, parts));
            let append = async |previous, entries, committed| {
                let ask = Ask::Append(AppendForm { vote, previous, entries, committed });
                let answer = handler.call(id, [10, 0, 0, 1].into(), Envelope { cluster, ask }).await;
                assert!(matches!(answer, Answer::Append(AppendAnswer::Success)), "{answer:?}");
            };
            append(previous, entries, previous).await;
            let frames = stream::iter([Ok(head.into()), Ok(chunk.into())]).boxed();
            let answer = handler.snapshot(id, cluster, frames).await;
            assert!(matches!(answer, Answer::Snapshot { vote: known } if known == vote), "{answer:?}");
            append(last, Vec::new(), last).await;
        });
        scene.pass(1000);
        assert_eq!(scene.status(follower).applied, last.map(|id| id.index));
    });
}

#[test]
fn a_leader_without_a_quorum_and_its_last_follower_both_report_the_loss() {
    play(|scene, leader, _| {
        let learner = scene.host_with(Role::Learner);
        let lost: Vec<usize> = (0..scene.world.hosts.len()).filter(|host| ![leader, learner].contains(host)).collect();
        lost.iter().for_each(|host| scene.world.crash(*host, Crash::Power));
        scene.world.pause_clients(true);
        let is_long = |node: &Node| node.quorum.leaderless_for() > Some(Duration::from_secs(1));
        let began = scene.world.now;
        scene.until("both have noticed", |scene| scene.ask(leader, is_long) && scene.ask(learner, is_long));
        scene.until("the lost are unreachable", |scene| scene.world.now > began + 6000);
        assert!(scene.world.now < began + 15_000);
        for host in [leader, learner] {
            let status = scene.status(host);
            assert_eq!((&status.phase, status.leader), (&Phase::NoLeader, None));
            assert_ne!(status.role, Role::Leader);
            let advice = status.quorum_wait().unwrap().to_string();
            assert!(advice.contains("needs 2 of 3 voters") && advice.contains("`roo rescue`"), "{advice}");
        }
        lost.iter().for_each(|host| scene.world.start(*host));
        scene.until("all are ready", |scene| scene.world.is_whole());
        assert_eq!(scene.ask(learner, |node| node.quorum.leaderless_for()), None);
    });
}

#[test]
fn a_learner_takes_the_vote_of_a_dead_voter_long_before_that_is_removed() {
    play_with(Duration::from_hours(1), |scene, leader, follower| {
        let (dead, learner) = (scene.status(follower).node_id, scene.host_with(Role::Learner));
        scene.world.pause_clients(true);
        scene.world.crash(follower, Crash::Kill);
        let is_demoted = |scene: &Scene| scene.status(learner).members.iter().any(|m| m.id == dead && !m.voter);
        scene.until("the dead voter is a learner", is_demoted);
        scene.pass(500);
        // Three voters of which one is dead would not survive a second loss.
        let old = scene.status(leader).leader;
        scene.world.crash(leader, Crash::Kill);
        scene.until("there is a new leader", |scene| scene.status(learner).leader.is_some_and(|id| Some(id) != old));
    });
}

#[test]
fn a_new_node_that_gets_the_cluster_id_before_it_is_added_asks_to_join_again() {
    play(|scene, leader, _| {
        let (new, cluster) =
            (scene.host_with(Role::Learner), scene.ask(leader, |node| node.identity.cluster()).unwrap());
        scene.world.pause_clients(true);
        scene.world.crash(new, Crash::LostDisk);
        scene.world.hosts.iter_mut().for_each(|host| host.frozen = host.is_up());
        scene.world.start(new);
        scene.pass(500);
        // What any message of the cluster does to a node whose request to join is still open.
        scene.ask(new, |node| {
            node.identity.expect_to_join(cluster);
            assert!(node.identity.admit(cluster).unwrap());
        });
        scene.pass(3000);
        scene.world.hosts.iter_mut().for_each(|host| host.frozen = false);

        // The world restarts excluded nodes at random, also one that is about to be added.
        scene.until("the new node is a member", |scene| {
            let is_member = scene.world.hosts[new].ask(|node| {
                assert!(!node.member_state.was_removed.load(Ordering::Relaxed), "the node waits for a restart");
                assert!(!matches!(node.lifecycle.status.borrow().phase, Phase::Failed { .. }));
                !node.raft.members().is_empty()
            });
            is_member == Some(true)
        });
    });
}

fn loses_its_vote_and_stays(fault: fn(&mut Host)) {
    play(move |scene, leader, follower| {
        let (id, learner) = (scene.status(follower).node_id, scene.host_with(Role::Learner));
        let member = |scene: &Scene| scene.status(leader).members.into_iter().find(|member| member.id == id).unwrap();
        fault(&mut scene.world.hosts[follower]);
        scene.until("it has no vote", |scene| !member(scene).voter);
        for _ in 0..2 * DEAD_AFTER_MS / 100 {
            let member = member(scene);
            assert!(member.reachable && !member.voter, "{member:?}");
            scene.pass(100);
        }
        assert_eq!(scene.status(learner).role, Role::Follower);
    });
}

#[test]
fn a_voter_whose_disk_is_full_gives_its_vote_to_a_learner() {
    loses_its_vote_and_stays(|host| host.disk.set_capacity(Some(0)));
}

#[test]
fn a_voter_whose_disk_hangs_gives_its_vote_to_a_learner() {
    loses_its_vote_and_stays(|host| host.disk_ms = 1000 * PATIENCE_MS);
}

#[test]
fn a_voter_with_a_damaged_log_elects_nobody_until_it_is_refilled() {
    for damage in Damage::TAILS.into_iter().chain([Damage::DeletedSegment, Damage::DeletedLog]) {
        play_with(Duration::ZERO, move |scene, leader, follower| {
            let behind = (0..4).find(|host| *host != follower && scene.status(*host).role == Role::Follower).unwrap();
            scene.world.crash(behind, Crash::Kill);
            scene.pass(1000);
            let (applied, term) = (scene.status(follower).applied, scene.status(follower).term);
            scene.world.crash(leader, Crash::Kill);
            scene.world.crash(follower, Crash::Kill);
            scene.world.hosts[follower].damage(damage);
            scene.world.start(behind);
            // The second start finds a valid log.
            for _ in 0..2 {
                scene.world.crash(follower, Crash::Power);
                scene.world.start(follower);
                scene.pass(4000);
                assert_eq!((scene.status(behind).leader, scene.status(follower).term), (None, term), "{damage:?}");
                assert!(scene.ask(follower, |node| node.freshness.serving_revision.borrow().is_none()));
            }
            assert!(scene.ask(behind, |node| node.freshness.serving_revision.borrow().is_some()));
            scene.world.start(leader);
            scene.until("all are ready", |scene| scene.world.is_whole());
            assert!(scene.status(follower).applied > applied);
            scene.world.crash(leader, Crash::Kill);
            scene.until("it votes again", |scene| {
                [follower, behind].iter().any(|it| scene.status(*it).role == Role::Leader)
            });
        });
    }
}

#[test]
fn a_damaged_member_of_any_role_is_refilled_without_a_write() {
    play(|scene, _, _| {
        scene.world.pause_clients(true);
        for damage in Damage::TAILS.into_iter().chain(Damage::FILES) {
            for role in [Role::Follower, Role::Learner, Role::Leader] {
                let host = scene.host_with(role);
                let applied = scene.status(host).applied;
                scene.world.crash(host, Crash::Kill);
                scene.world.hosts[host].damage(damage);
                scene.world.start(host);
                scene.until("all are ready", |scene| scene.world.is_whole());
                assert!(scene.status(host).applied >= applied, "{role:?}, {damage:?}");
                scene.world.hosts[host].trim();
                scene.pass(300);
            }
        }
    });
}

#[test]
fn a_restart_without_a_quorum_serves_the_last_applied_state() {
    for crash in [Crash::Kill, Crash::Power] {
        play(move |scene, _, follower| {
            scene.world.pause_clients(true);
            scene.pass(if crash == Crash::Kill { 100 } else { 10_000 });
            let revision = scene.status(follower).revision;
            (0..4).for_each(|host| scene.world.crash(host, crash));
            scene.world.hosts[follower].lose_checkpoint();
            scene.world.start(follower);
            scene.pass(4000);
            assert!(scene.ask(follower, |node| *node.freshness.serving_revision.borrow()) >= Some(revision));
        });
    }
}

#[test]
fn a_node_that_lags_is_ready_only_once_it_has_caught_up() {
    play_with(Duration::ZERO, |scene, leader, follower| {
        for other in 0..4 {
            scene.world.network.cut(other, follower);
        }
        scene.until("it is not ready", |scene| !scene.status(follower).is_ready());
        let committed = scene.status(leader).applied;
        scene.world.network.heal();
        scene.world.network.slow_down(leader, follower, 40);
        for _ in 0..5000 {
            scene.pass(1);
            let status = scene.status(follower);
            assert!(!status.is_ready() || status.applied >= committed, "{status:?}");
        }
        scene.until("all are ready", |scene| scene.world.is_whole());
    });
}

#[test]
fn a_round_trip_of_200_ms_keeps_one_leader_and_allows_an_election() {
    play(|scene, leader, follower| {
        (0..4).for_each(|from| (0..4).for_each(|to| scene.world.network.slow_down(from, to, 100)));
        scene.world.hosts.iter_mut().for_each(|host| host.disk_ms = 60);
        let before = scene.status(leader);
        for _ in 0..150 {
            scene.pass(100);
            assert!(scene.world.is_whole() && scene.status(leader).term == before.term, "{}", scene.world.describe());
        }
        assert!(scene.status(follower).applied > before.applied.map(|index| index + 30));
        scene.world.crash(leader, Crash::Kill);
        scene.pass(4000);
        assert!(scene.status(follower).leader.is_some_and(|id| id != before.node_id));
    });
}

#[test]
fn a_restarted_member_that_cannot_catch_up_serves_its_last_state() {
    play_with(Duration::ZERO, |scene, _, follower| {
        scene.world.crash(follower, Crash::Kill);
        scene.pass(500);
        scene.world.pause_clients(true);
        (0..4).for_each(|other| scene.world.network.freeze(other, follower));
        scene.world.start(follower);
        scene.pass(11_000);
        let status = scene.status(follower);
        assert!(status.leader.is_some() && !status.is_ready(), "{status:?}");
        assert!(scene.ask(follower, |node| node.freshness.serving_revision.borrow().is_some()));
    });
}

#[test]
fn a_leader_that_stalls_is_kept_and_a_silent_one_is_replaced_within_3_s() {
    play(|scene, leader, follower| {
        let before = scene.status(leader);
        for host in 0..scene.world.hosts.len() {
            scene.world.hosts[host].frozen = true;
            scene.pass(1500);
            scene.world.hosts[host].frozen = false;
            scene.pass(1000);
        }
        assert_eq!(scene.status(follower).term, before.term);
        scene.world.hosts[leader].frozen = true;
        scene.pass(3000);
        assert!(scene.status(follower).leader.is_some_and(|id| id != before.node_id));
    });
}

/// Writes, reads and renews a lease, and panics if a call fails.
async fn use_store(store: crate::Store) {
    let key = crate::Key::try_new("slow").unwrap();
    let lease = store.lease_grant(Duration::from_secs(10)).await.unwrap();
    store.put(key.clone(), "value".into(), crate::PutOptions::default()).await.unwrap();
    assert!(store.get(&key, crate::ReadLevel::Linearizable).await.unwrap().is_some());
    store.lease_keep_alive(lease).await.unwrap();
}

#[test]
fn slow_links_fail_no_call_and_keep_the_leader() {
    for (round_trip_ms, is_idle) in [(300, false), (700, false), (700, true), (800, true)] {
        play(move |scene, leader, follower| {
            scene.world.pause_clients(is_idle);
            (0..4).for_each(|from| (0..4).for_each(|to| scene.world.network.slow_down(from, to, round_trip_ms / 2)));
            let before = scene.status(leader);
            for host in 0..4 {
                let store = scene.world.hosts[host].store().unwrap();
                let task = scene.world.hosts[host].spawn(|_| use_store(store)).unwrap();
                while !task.is_finished() {
                    scene.pass(50);
                    let is_ready = (0..4).all(|host| scene.status(host).is_ready());
                    assert!(is_ready, "{round_trip_ms} ms: {}", scene.world.describe());
                }
                task.now_or_never().unwrap().unwrap();
            }
            assert_eq!(scene.status(leader).term, before.term, "{round_trip_ms} ms");
            scene.world.crash(leader, Crash::Kill);
            scene.pass(10_000);
            assert!(scene.status(follower).leader.is_some_and(|id| id != before.node_id), "{round_trip_ms} ms");
        });
    }
}

#[test]
fn a_killed_leader_that_restarts_at_once_is_replaced_as_fast() {
    play(|scene, leader, follower| {
        let term = scene.status(leader).term;
        scene.world.crash(leader, Crash::Kill);
        scene.pass(100);
        scene.world.start(leader);
        scene.pass(690);
        assert!(scene.status(follower).term > term && scene.ask(follower, |node| node.raft.leader()).is_some());
    });
}

#[test]
fn broken_connections_to_a_live_leader_cause_no_election() {
    play(|scene, leader, follower| {
        let term = scene.status(leader).term;
        for _ in 0..5 {
            for _ in 0..50 {
                scene.world.network.reset_one();
            }
            scene.pass(1500);
        }
        assert_eq!(scene.status(follower).term, term);
    });
}

#[test]
fn a_killed_leader_is_replaced_before_any_election_timeout() {
    play(|scene, leader, follower| {
        let killed = scene.status(leader).node_id;
        scene.world.crash(leader, Crash::Kill);
        scene.pass(790);
        assert!(scene.ask(follower, |node| node.raft.leader()).is_some_and(|(id, _)| id != killed));
    });
}
