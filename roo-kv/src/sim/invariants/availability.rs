//! On each host of a healthy majority, a write succeeds at least every 10 s.

use std::sync::PoisonError;

use super::super::world::World;

const OUTAGE_MS_MAX: u64 = 10_000;

pub(in crate::sim) struct Availability {
    healthy: Vec<usize>,
    since: u64,
}

impl Availability {
    pub(in crate::sim) fn new(healthy: Vec<usize>, since: u64) -> Self {
        Self { healthy, since }
    }

    pub(in crate::sim) fn check(&self, world: &World) -> Result<(), String> {
        let history = world.history.lock().unwrap_or_else(PoisonError::into_inner);
        for host in &self.healthy {
            let last = history.written_ms.get(host).map_or(self.since, |at| self.since.max(*at));
            if world.now - last > OUTAGE_MS_MAX {
                return Err(format!("availability: host {host} has not written since {last} ms"));
            }
        }
        Ok(())
    }
}
