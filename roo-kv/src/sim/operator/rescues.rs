//! Drills with wrong clocks and the health check after a rescue.

use super::drills::drill;
use super::{CLONE, HOUR_MS, MEMBERS, Operator};

impl Operator<'_> {
    /// Whether Roo would fail `/.roo/health` on this host.
    pub(super) fn is_outdated(&self, host: usize) -> bool {
        let host = &self.world.hosts[host];
        host.parts().and_then(|(_, cluster)| host.ask(|node| cluster.diagnostics.outdated_because(node))?).is_some()
    }
}

#[test]
fn lost_nodes_join_the_rescued_node_although_a_clock_is_wrong() {
    // Either step makes the rescue seem older than the last write.
    for (host, step_ms) in [(1, -HOUR_MS), (0, HOUR_MS)] {
        drill(move |operator| {
            operator.stop_writing()?;
            operator.kill(&[1, 2]);
            operator.rescue(0)?;

            operator.world.hosts[host].clock_offset_ms += step_ms;
            operator.start(&[1, 2]);
            operator.until(|operator| operator.are_one_cluster(&MEMBERS))
        });
    }
}

#[test]
fn a_write_after_the_rescue_counts_although_the_clock_is_behind() {
    drill(|operator| {
        operator.rescue_and_switch_off()?;
        operator.write(1);
        operator.pass(200)?;

        operator.kill(&[1, 2]);
        operator.world.hosts[1].clock_offset_ms -= HOUR_MS;
        operator.start(&[0, 1]);
        operator.expect_two_clusters(&[1], 0)
    });
}

#[test]
fn a_node_that_refuses_a_rescue_is_outdated_once_it_has_no_quorum() {
    drill(|operator| {
        operator.rescue_and_switch_off()?;
        operator.write(1);
        operator.pass(200)?;
        operator.start(&[0]);
        operator.expect_two_clusters(&[1, 2], 0)?;
        assert_eq!(MEMBERS.map(|host| operator.is_outdated(host)), [false; 3]);

        operator.kill(&[2]);
        operator.until(|operator| operator.is_outdated(1))?;
        assert!(!operator.is_outdated(0));
        Ok(())
    });
}

#[test]
fn a_rescued_copy_makes_no_node_outdated_even_if_its_original_is_down() {
    drill(|operator| {
        operator.cut_off(CLONE);
        operator.clone_node(2);
        operator.rescue(CLONE)?;
        operator.pass(1000)?;

        operator.kill(&[1, 2]);
        operator.heal();
        operator.expect_two_clusters(&[0], CLONE)?;
        assert!(!operator.is_ready(0) && !operator.is_outdated(0));
        Ok(())
    });
}
