//! A ready node has applied everything that any node had applied 5 s before.

use std::collections::BTreeMap;

use super::super::host::Host;
use super::super::world::World;

const LAG_MS_MAX: u64 = 5000;

#[derive(Default)]
pub(in crate::sim) struct Currency {
    /// The highest applied index, by time.
    applied: BTreeMap<u64, Option<u64>>,
}

impl Currency {
    pub(in crate::sim) fn check(&mut self, world: &World) -> Result<(), String> {
        let applied = |host: &Host| host.ask(|node| node.freshness.applied()).flatten();
        self.applied.insert(world.now, world.hosts.iter().filter_map(applied).max());
        let due = self.applied.range(..world.now.saturating_sub(LAG_MS_MAX)).next_back().and_then(|(_, index)| *index);
        let is_ready = |host: &Host| host.ask(|node| node.lifecycle.status.borrow().is_ready()) == Some(true);
        match world.hosts.iter().find(|host| is_ready(host) && applied(host) < due) {
            Some(host) => Err(format!("currency: host {} is ready without entry {due:?}", host.number)),
            None => Ok(()),
        }
    }
}
