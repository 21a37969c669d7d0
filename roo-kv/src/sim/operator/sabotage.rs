//! Shows that each of the operator's checks can fail.

use super::MEMBERS;
use super::drills::drill;
use crate::disk::SimulatedDisk;
use crate::state::Tree;

#[track_caller]
fn assert_violates(outcome: Result<(), String>, check: &str) {
    assert!(outcome.as_ref().is_err_and(|violated| violated.starts_with(check)), "{outcome:?}");
}

#[test]
fn a_node_with_another_state_is_found() {
    drill(|operator| {
        operator.stop_writing()?;
        operator.check_same_state()?;

        operator.world.hosts[0].ask(|node| node.view.replace(Tree::default(), node.view.state().meta.clone()));
        assert_violates(operator.check_same_state(), "same state");
        Ok(())
    });
}

#[test]
fn a_lost_write_is_found() {
    drill(|operator| {
        operator.stop_writing()?;
        operator.check_no_write_is_lost()?;

        operator.kill(&MEMBERS);
        for host in MEMBERS {
            operator.world.hosts[host].replace_disk(SimulatedDisk::new());
        }
        operator.bootstrap()?;
        assert_violates(operator.check_no_write_is_lost(), "no write is lost");
        Ok(())
    });
}

#[test]
fn a_working_cluster_that_loses_its_data_is_found() {
    drill(|operator| {
        MEMBERS.into_iter().for_each(|host| operator.take_snapshot(host));
        let working = operator.find_working_clusters()?;
        operator.check_data_is_kept(&working)?;

        operator.roll_back(&MEMBERS);
        operator.until(|operator| operator.are_one_cluster(&MEMBERS))?;
        assert_violates(operator.check_data_is_kept(&working), "data is kept");
        Ok(())
    });
}

#[test]
fn a_quorum_without_a_leader_fails_every_check() {
    drill(|operator| {
        operator.kill(&MEMBERS);
        operator.start(&MEMBERS);
        operator.pass(100)?;
        for host in MEMBERS {
            operator.world.hosts[host].ask(|node| node.raft.runtime_config().elect(false));
        }
        let working = operator.find_working_clusters()?;

        assert_violates(operator.check_same_state(), "a leader is left");
        assert_violates(operator.check_no_write_is_lost(), "a leader is left");
        assert_violates(operator.check_data_is_kept(&working), "a leader is left");
        Ok(())
    });
}
