//! Drills in which the first host returns from a snapshot that was taken before the cluster grew.

use super::MEMBERS;
use super::drills::drill_on_empty_hosts;
use crate::MemberChange;

#[test]
fn the_second_node_keeps_its_data_and_can_be_rescued() {
    drill_on_empty_hosts(|operator| {
        operator.grow(&[0, 1])?;
        let keys = operator.keys_of(1);
        operator.roll_back(&[0]);
        operator.until(|operator| operator.report_each_other(0, 1))?;

        operator.kill(&[1]);
        operator.start(&[1]);
        operator.pass(5000)?;
        assert!(operator.report_each_other(0, 1));
        assert!(!operator.is_ready(1) && !operator.is_outdated(1));
        assert_eq!(operator.directories_set_aside(), [0; 3]);

        operator.rescue(1)?;
        operator.until(|operator| operator.is_ready(1))?;
        assert!(operator.keys_of(1).is_superset(&keys));
        operator.until_ok(|operator| operator.check_no_write_is_lost())
    });
}

#[test]
fn later_nodes_that_start_one_by_one_keep_their_data_and_form_a_quorum() {
    drill_on_empty_hosts(|operator| {
        operator.grow(&MEMBERS)?;
        let keys = operator.keys_of(1);
        operator.kill(&MEMBERS);
        operator.roll_back(&[0]);
        operator.until(|operator| operator.is_ready(0))?;

        operator.start(&[1]);
        operator.until(|operator| operator.report_each_other(0, 1))?;
        operator.pass(3000)?;
        assert_eq!(operator.directories_set_aside(), [0; 3]);

        operator.start(&[2]);
        operator.until(|operator| operator.are_one_cluster(&MEMBERS))?;
        assert_eq!(operator.directories_set_aside(), [1, 0, 0]);
        assert!(operator.keys_of(0).is_superset(&keys));
        operator.until(|operator| operator.world.hosts[1].ask(|node| node.diverged.list().is_empty()) == Some(true))?;
        operator.check_no_write_is_lost()
    });
}

#[test]
fn a_node_that_a_lone_leader_has_really_removed_joins_again() {
    drill_on_empty_hosts(|operator| {
        operator.grow(&[0, 1])?;
        let node = operator.world.node_id(1).unwrap();
        operator.world.hosts[0].change(MemberChange::Remove { node, force: true });
        operator.until(|operator| operator.is_outdated(1))?;

        operator.kill(&[1]);
        operator.start(&[1]);
        operator.until(|operator| operator.are_one_cluster(&[0, 1]))?;
        assert_eq!(operator.directories_set_aside(), [0; 3]);
        Ok(())
    });
}
