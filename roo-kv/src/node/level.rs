//! The feature levels of the members, and the delay of readiness while the cluster's level is about to rise.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use super::Node;
use crate::peer::Levels;
use crate::types::id::NodeId;
use crate::types::level::{FeatureLevels, MemberLevel};
use crate::types::status::Status;
use crate::types::wait::Wait;

/// How long readiness waits for the level. It cannot rise while a member is down.
const READINESS_DELAY_MAX: Duration = Duration::from_secs(10);

impl Node {
    /// The level that a member announces; `None` if it is unreachable.
    pub(crate) fn announced_level(&self, id: NodeId) -> Option<u8> {
        let is_reachable = id == self.id() || self.book.is_reachable(id);
        self.levels.of(id).filter(|_| is_reachable).map(|announcement| announcement.announced)
    }

    pub(crate) fn feature_levels(&self) -> FeatureLevels {
        let members = self.raft.members().into_iter().map(|(id, peer)| {
            let known = if id == self.id() { Some(self.own_address.current()) } else { self.book.address(id) };
            MemberLevel { id, address: known.unwrap_or(peer.address), level: self.announced_level(id) }
        });
        FeatureLevels { cluster: self.levels.cluster(), members: members.collect() }
    }
}

/// Delays a node's first readiness until the level has risen, so that a new cluster accepts everything once it is ready.
pub(super) struct ReadinessGate {
    levels: Arc<Levels>,
    waiting_since: Option<Instant>,
    is_open: bool,
}

impl ReadinessGate {
    pub(super) fn new(levels: Arc<Levels>) -> Self {
        Self { levels, waiting_since: None, is_open: false }
    }

    /// The wait that delays the readiness in `status`, while the level is expected to rise.
    pub(super) fn check(&mut self, status: &Status) -> Option<Wait> {
        if self.is_open || !status.is_ready() {
            return None;
        }
        let (cluster, own) = (self.levels.cluster(), self.levels.own().announced);
        let lags = |id: NodeId| self.levels.of(id).is_some_and(|announcement| announcement.announced <= cluster);
        let cannot_rise = own <= cluster || status.members.iter().any(|member| lags(member.id));
        let waited = self.waiting_since.get_or_insert_with(Instant::now).elapsed();
        self.is_open = cannot_rise || waited >= READINESS_DELAY_MAX;
        let fix = "none is needed; this ends within seconds";
        (!self.is_open).then(|| Wait::new(format!("all members to confirm feature level {own}"), fix))
    }
}
