//! The leader's heartbeat timer follows the membership.

use super::{Observer, Scene, Setup, World, simulate};
use crate::Peers;

const FOUNDER: usize = 0;

fn sends_heartbeats(scene: &Scene) -> bool {
    scene.ask(FOUNDER, |node| node.raft.runtime_config().is_heartbeat_enabled())
}

#[test]
fn a_single_node_starts_its_heartbeats_when_other_nodes_join() {
    let playing = std::thread::spawn(|| {
        let setup = Setup { hosts: 3, ..Setup::honest(0) };
        simulate(setup.seed);
        let mut scene = Scene { world: World::new(setup), observer: Observer::new(None) };
        scene.world.pause_clients(true);

        scene.world.start_with_peers(FOUNDER, Peers::Alone);
        scene.pass(10_000);
        assert!(scene.status(FOUNDER).is_ready());
        assert!(!sends_heartbeats(&scene));
        let term = scene.status(FOUNDER).term;

        (1..setup.hosts).for_each(|host| scene.world.start(host));
        scene.until("all nodes vote", |scene| scene.ask(FOUNDER, |node| node.raft.voter_count()) == setup.hosts);
        scene.pass(10_000);
        assert!(sends_heartbeats(&scene));
        assert_eq!(scene.status(FOUNDER).term, term, "an idle follower has started an election");

        scene.world.end();
    });
    playing.join().unwrap();
}
