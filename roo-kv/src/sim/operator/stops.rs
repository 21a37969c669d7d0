//! Drills with graceful stops.

use std::collections::BTreeSet;

use openraft::async_runtime::WatchReceiver;

use super::drills::drill;
use super::{CLONE as LEARNER, HOSTS, MEMBERS, Operator};
use crate::sim::is_soak;

const ALL: [usize; HOSTS] = [0, 1, 2, LEARNER];

impl Operator<'_> {
    fn add_learner(&mut self) -> Result<(), String> {
        self.start(&[LEARNER]);
        self.until(|operator| operator.is_ready(LEARNER))
    }

    /// The voters that a host knows: two sets during a change.
    fn voter_sets(&self, host: usize) -> Vec<BTreeSet<u64>> {
        let metrics = self.world.hosts[host].node().unwrap().raft.metrics();
        metrics.borrow_watched().membership_config.get_joint_config().clone()
    }

    /// Starts all hosts for a moment, too short for an election, and returns the voters in the newest log.
    fn read_last_voters(&mut self) -> Result<Vec<usize>, String> {
        self.start(&ALL);
        self.pass(100)?;

        let newest = ALL.into_iter().max_by_key(|host| self.world.hosts[*host].ask(|node| node.log.bounds().1));
        let sets = self.voter_sets(newest.unwrap());
        assert_eq!(sets.len(), 1, "the cluster has stopped in joint consensus");
        let voters = ALL.into_iter().filter(|host| sets[0].contains(&self.world.node_id(*host).unwrap().0)).collect();

        self.kill(&ALL);
        Ok(voters)
    }
}

#[test]
fn the_quorum_outlasts_two_of_three_voters_if_there_is_a_learner() {
    for gap_ms in [0, 1000] {
        drill(move |operator| {
            operator.add_learner()?;
            let leader = operator.leader_among(&MEMBERS).unwrap();
            operator.stop(&[leader, (leader + 1) % 3], gap_ms)?;

            let stopped_ms = operator.world.now;
            operator.until(|operator| operator.acknowledged.lock().iter().any(|write| write.began_ms > stopped_ms))?;
            operator.check_no_write_is_lost()
        });
    }
}

#[test]
fn no_vote_moves_without_a_running_learner() {
    for has_dead_learner in [false, true] {
        drill(move |operator| {
            if has_dead_learner {
                operator.add_learner()?;
                operator.kill(&[LEARNER]);
            }
            let voters = operator.voter_sets(0);
            let began_ms = operator.world.now;

            operator.stop(&[1], 0)?;
            assert!(operator.world.now - began_ms < 500, "the stop has waited");
            assert_eq!(operator.voter_sets(0), voters);
            Ok(())
        });
    }
}

#[test]
fn a_stopped_cluster_starts_from_any_majority_of_its_last_voters() {
    // With short gaps, the later signals arrive in the middle of the first handover.
    let gaps_ms: Vec<u64> = if is_soak() { (0..60).collect() } else { vec![10] };
    for gap_ms in gaps_ms {
        drill(move |operator| {
            operator.add_learner()?;
            let mut order = ALL;
            fastrand::Rng::with_seed(gap_ms).shuffle(&mut order);
            operator.stop(&order, gap_ms)?;

            operator.is_writing = false;
            let disks = ALL.map(|host| operator.world.hosts[host].disk.settled());
            let voters = operator.read_last_voters()?;
            assert_eq!(voters.len(), 3);

            for absent in &voters {
                let majority: Vec<usize> = voters.iter().copied().filter(|host| host != absent).collect();
                for host in &majority {
                    operator.world.hosts[*host].replace_disk(disks[*host].settled());
                }
                operator.start(&majority);
                operator.until(|operator| majority.iter().all(|host| operator.is_ready(*host)))?;
                operator.check_no_write_is_lost()?;
                operator.kill(&majority);
            }
            Ok(())
        });
    }
}
