//! The feature level: what every member of a cluster is known to understand.
//!
//! The level is a record of the state machine. Data of an earlier release may have a record below [`OLDEST_LEVEL`], and keeps
//! it while a member is down. Such a cluster still works at `OLDEST_LEVEL`, because three rules keep earlier releases away
//! from its data:
//!
//! - A node marks its data directory with that level when it opens the directory.
//! - A backup has at least that format.
//! - A peer is refused unless its release *supports* that level. What the peer *announces* does not count: a pin or an
//!   upgrade in progress lowers that.

use serde::Serialize;

use crate::types::id::{ClusterId, NodeId};

/// The highest feature level that this release understands. It is also the newest format of data directories and backups.
pub const FEATURE_LEVEL: u8 = 11;

/// The level of the previous release, which is the oldest one that may be a peer. No cluster works below this level.
pub const OLDEST_LEVEL: u8 = 10;

/// What to do about a node whose release is below [`OLDEST_LEVEL`].
pub const OLD_RELEASE_FIX: &str = "upgrade all nodes to 0.13.0 first, or stop all nodes and upgrade them together";

/// The format of the oldest data, and the level of a peer that announces none.
pub(crate) const FIRST_LEVEL: u8 = 1;

/// The cluster IDs from here to 255 above it stand for a level: see [`ClusterId::of_level`].
const LEVEL_IDS: u64 = 0xffff_ffff_ffff_ff00;

/// The level of a cluster and of its members, as one node knows them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct FeatureLevels {
    /// The cluster's level. It rises when all members announce a higher one, and never falls.
    pub cluster: u8,
    /// Voters and learners, by ID.
    pub members: Vec<MemberLevel>,
}

/// The level that one member announces.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct MemberLevel {
    /// The member.
    pub id: NodeId,
    /// Its Raft address (`host:port`).
    pub address: String,
    /// `None`: it is unreachable, so it may run any release.
    pub level: Option<u8>,
}

/// Something needs a higher feature level than the cluster has.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("this needs feature level {needed}, but the cluster is at level {cluster}; {}", self.advice())]
pub struct LevelError {
    /// The level that is needed.
    pub needed: u8,
    /// The cluster's level.
    pub cluster: u8,
    /// The members that announce a lower level or are unreachable.
    pub lagging: Vec<MemberLevel>,
}

impl FeatureLevels {
    /// Checks that the cluster has reached a level.
    ///
    /// # Errors
    /// [`LevelError`] names the members that keep it from rising.
    pub(crate) fn require(mut self, needed: u8) -> Result<(), LevelError> {
        if self.cluster >= needed {
            return Ok(());
        }
        self.members.retain(|member| member.level < Some(needed));
        Err(LevelError { needed, cluster: self.cluster, lagging: self.members })
    }
}

impl LevelError {
    fn advice(&self) -> String {
        let describe = |MemberLevel { id, address, level }: &MemberLevel| match level {
            Some(level) => format!("node {id} ({address}, level {level})"),
            None => format!("node {id} ({address}, unreachable)"),
        };
        let nodes: Vec<String> = self.lagging.iter().map(describe).collect();
        if nodes.is_empty() {
            return "the level rises as soon as the cluster has a leader; try again".to_owned();
        }
        // A node announces only its level, so an older release and a pinned level look the same.
        format!("upgrade or remove {}; if a node is upgraded already, unpin its feature level", nodes.join(", "))
    }
}

/// The level at which a cluster works whose state machine has recorded the level `stored`.
pub(crate) fn working_level(stored: u8) -> u8 {
    stored.max(OLDEST_LEVEL)
}

impl ClusterId {
    /// The ID under which a cluster at `level` greets its former members that run an older release.
    ///
    /// A level 1 release knows one reason to stop serving the routes in its data directory: that its cluster was rescued
    /// as another one. So it is told that, with this ID. Later releases recognise the ID and keep their data.
    pub(crate) fn of_level(level: u8) -> Self {
        Self(LEVEL_IDS | u64::from(level))
    }

    /// The level, if this ID was made by [`of_level`](Self::of_level).
    pub(crate) fn level(self) -> Option<u8> {
        u8::try_from(self.0.checked_sub(LEVEL_IDS)?).ok()
    }
}
