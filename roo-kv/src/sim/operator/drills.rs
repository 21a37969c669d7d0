//! Single mistakes, and what the cluster must make of each.

use super::{CLONE, MEMBERS, Operator};
use crate::MemberChange;
use crate::raft::ORDINARY_START;
use crate::runtime::simulate;
use crate::sim::invariants::Observer;
use crate::sim::world::{Setup, World};

/// Runs a drill on a cluster of three.
pub(super) fn drill(steps: impl FnOnce(&mut Operator<'_>) -> Result<(), String> + Send + 'static) {
    drill_on_empty_hosts(|operator| {
        operator.bootstrap()?;
        steps(operator)
    });
}

/// Runs a drill in a thread of its own.
pub(super) fn drill_on_empty_hosts(steps: impl FnOnce(&mut Operator<'_>) -> Result<(), String> + Send + 'static) {
    let running = std::thread::spawn(move || {
        let setup = Setup::with_operator(0);
        simulate(setup.seed);
        let mut world = World::new(setup);
        for host in &mut world.hosts {
            host.trims_often = false;
        }
        let mut observer = Observer::new(setup.only);
        let outcome = steps(&mut Operator::new(&mut world, &mut observer));
        world.end();
        outcome
    });
    running.join().unwrap().unwrap_or_else(|violated| panic!("{violated}"));
}

impl Operator<'_> {
    fn reports_another_cluster(&self, host: usize) -> bool {
        self.world.hosts[host].ask(|node| !node.handshake.foreign_clusters().is_empty()) == Some(true)
    }

    pub(super) fn directories_set_aside(&self) -> [usize; 3] {
        MEMBERS.map(|host| self.world.hosts[host].store().map_or(0, |store| store.set_aside_directories().len()))
    }

    pub(super) fn leader_among(&self, hosts: &[usize]) -> Option<usize> {
        hosts
            .iter()
            .copied()
            .find(|host| self.world.hosts[*host].ask(|node| node.raft.has_recent_quorum()) == Some(true))
    }

    pub(super) fn stop_writing(&mut self) -> Result<(), String> {
        self.is_writing = false;
        self.pass(500)
    }

    /// Hosts 1 and 2 are lost, and host 0 is rescued and then switched off.
    pub(super) fn rescue_and_switch_off(&mut self) -> Result<(), String> {
        self.stop_writing()?;
        self.kill(&[1, 2]);
        self.rescue(0)?;
        self.kill(&[0]);
        self.start(&[1, 2]);
        self.until(|operator| operator.is_ready(1) && operator.is_ready(2))
    }

    /// Checks that `keeping` stay in their cluster, and that they and `rescued` report each other.
    pub(super) fn expect_two_clusters(&mut self, keeping: &[usize], rescued: usize) -> Result<(), String> {
        self.until(|operator| keeping.iter().chain([&rescued]).all(|host| operator.reports_another_cluster(*host)))?;
        self.pass(8000)?;
        assert_eq!(self.directories_set_aside(), [0; 3]);
        for host in keeping {
            assert!(self.cluster_of(*host).is_some_and(|cluster| Some(cluster) != self.cluster_of(rescued)));
        }
        Ok(())
    }
}

#[test]
fn a_rescued_copy_does_not_replace_the_cluster_of_its_original() {
    drill(|operator| {
        operator.cut_off(CLONE);
        operator.clone_node(2);
        operator.rescue(CLONE)?;
        operator.finish()?;
        operator.expect_two_clusters(&MEMBERS, CLONE)?;
        assert!(operator.are_one_cluster(&MEMBERS));
        Ok(())
    });
}

#[test]
fn a_copy_does_not_win_even_against_nodes_that_were_off() {
    drill(|operator| {
        operator.stop_writing()?;
        operator.kill(&MEMBERS);
        operator.clone_node(2);
        operator.rescue(CLONE)?;
        operator.start(&MEMBERS);
        operator.expect_two_clusters(&MEMBERS, CLONE)
    });
}

#[test]
fn a_write_after_the_rescue_is_still_known_after_a_restart() {
    drill(|operator| {
        operator.rescue_and_switch_off()?;
        operator.write(1);
        operator.pass(200)?;
        let follower = 3 - operator.leader_among(&[1, 2]).unwrap();
        operator.kill(&[1, 2]);
        operator.start(&[0, follower]);
        operator.expect_two_clusters(&[follower], 0)
    });
}

#[test]
fn a_long_quorum_after_the_rescue_is_still_known_after_a_restart() {
    drill(|operator| {
        operator.rescue_and_switch_off()?;
        operator.pass(ORDINARY_START.as_secs() * 1000 + 2000)?;
        operator.kill(&[1, 2]);
        operator.start(&MEMBERS);
        operator.expect_two_clusters(&[1, 2], 0)
    });
}

#[test]
fn lost_nodes_that_elect_a_leader_before_they_meet_the_rescued_node_join_it() {
    drill(|operator| {
        // Their quorum before the rescue does not count.
        operator.pass(ORDINARY_START.as_secs() * 1000)?;
        operator.rescue_and_switch_off()?;
        operator.start(&[0]);
        operator.until(|operator| operator.reports_another_cluster(1) && operator.reports_another_cluster(2))?;
        operator.pass(200)?;
        // Nor can clients keep them from joining.
        operator.is_writing = true;
        operator.until(|operator| operator.are_one_cluster(&MEMBERS))?;
        assert_eq!(operator.directories_set_aside(), [0, 1, 1]);
        operator.finish()
    });
}

#[test]
fn the_node_with_the_newest_snapshot_sets_its_data_aside_if_it_returns_last() {
    for is_log_purged in [false, true] {
        drill(move |operator| {
            operator.take_snapshot(1);
            operator.take_snapshot(2);
            operator.pass(2000)?;
            operator.kill(&[0]);
            operator.roll_back(&[1, 2]);
            operator.pass(8000)?;
            if is_log_purged {
                for _ in 0..10 {
                    operator.world.hosts[1..].iter().for_each(|host| host.trim());
                    operator.pass(500)?;
                }
            }
            operator.start(&[0]);
            operator.finish()?;
            assert_eq!(operator.directories_set_aside(), [1, 0, 0]);
            assert!(operator.are_one_cluster(&MEMBERS));
            Ok(())
        });
    }
}

#[test]
fn a_cut_off_leader_with_a_higher_term_does_not_replace_a_working_quorum() {
    drill(|operator| {
        MEMBERS.into_iter().for_each(|host| operator.take_snapshot(host));
        for _ in 0..3 {
            let leader = operator.leader_among(&MEMBERS).unwrap();
            operator.world.hosts[leader].change(MemberChange::Transfer { to: None });
            operator.pass(3000)?;
        }
        let leader = operator.leader_among(&MEMBERS).unwrap();
        let others: Vec<usize> = MEMBERS.into_iter().filter(|host| *host != leader).collect();
        operator.cut_off(leader);
        operator.roll_back(&others);
        operator.until(|operator| others.iter().all(|host| operator.is_ready(*host)))?;

        operator.finish()?;
        assert_eq!(operator.directories_set_aside(), MEMBERS.map(|host| usize::from(host == leader)));
        Ok(())
    });
}

#[test]
fn a_fork_with_equal_terms_and_indexes_is_found() {
    drill(|operator| {
        operator.stop_writing()?;
        operator.kill(&MEMBERS);
        operator.take_snapshot(1);
        operator.take_snapshot(2);

        // Host 1 leads the same term twice, and writes another key each time. Host 0 sees only the first time.
        let lead_and_write = |operator: &mut Operator<'_>| {
            operator.roll_back(&[1, 2]);
            operator.pass(100)?;
            operator.world.hosts[2].ask(|node| node.raft.runtime_config().elect(false));
            operator.until(|operator| operator.is_ready(1))?;
            operator.write(1);
            operator.pass(500)?;
            Ok::<_, String>(operator.world.hosts[1].node().unwrap().log.bounds().1)
        };
        let first_end = lead_and_write(operator)?;
        operator.start(&[0]);
        operator.until(|operator| operator.is_ready(0))?;
        operator.kill(&[0]);
        assert_eq!(lead_and_write(operator)?, first_end);

        operator.start(&[0]);
        operator.until(|operator| operator.is_ready(0))?;
        assert_eq!(operator.keys_of(0), operator.keys_of(1));
        assert_eq!(operator.directories_set_aside(), [1, 0, 0]);
        Ok(())
    });
}

#[test]
fn a_follower_that_is_rolled_back_is_only_refilled() {
    drill(|operator| {
        let follower = (operator.leader_among(&MEMBERS).unwrap() + 1) % 3;
        operator.take_snapshot(follower);
        operator.pass(2000)?;
        operator.roll_back(&[follower]);
        operator.finish()?;
        assert_eq!(operator.directories_set_aside(), [0; 3]);
        Ok(())
    });
}
