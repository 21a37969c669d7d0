//! The feature levels that nodes announce to each other, in a header of every request and response.
//!
//! A peer without the header counts as level 1, and so is refused.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};

use http::{HeaderMap, HeaderName, HeaderValue};
use parking_lot::Mutex;

use crate::peer::identity::Identity;
use crate::peer::message::Refusal;
use crate::runtime::blocking;
use crate::state;
use crate::types::id::NodeId;
use crate::types::level::{FEATURE_LEVEL, FIRST_LEVEL, OLD_RELEASE_FIX, OLDEST_LEVEL, working_level};
use crate::view::View;

const HEADER: HeaderName = HeaderName::from_static("roo-levels");

/// Most peers whose levels are remembered.
const PEERS_MAX: usize = 4096;

/// What a node says about itself. `marked <= announced <= supported`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Announcement {
    /// Its data directory refuses releases below this level.
    pub(crate) marked: u8,
    /// It lets the cluster rise to this level.
    pub(crate) announced: u8,
    /// Its release understands this level.
    pub(crate) supported: u8,
}

impl Announcement {
    const NONE: Self = Self { marked: FIRST_LEVEL, announced: FIRST_LEVEL, supported: FIRST_LEVEL };

    fn read(headers: &HeaderMap) -> Option<Self> {
        let mut levels = headers.get(HEADER)?.to_str().ok()?.split(',').map(|level| level.parse::<u8>().ok());
        Some(Self { marked: levels.next()??, announced: levels.next()??, supported: levels.next()?? })
    }

    fn write(self, headers: &mut HeaderMap) {
        if let Ok(value) = HeaderValue::try_from(format!("{},{},{}", self.marked, self.announced, self.supported)) {
            headers.insert(HEADER, value);
        }
    }
}

/// The levels of this node, of its cluster, and of the peers that it has exchanged a message with.
pub(crate) struct Levels {
    identity: Arc<Identity>,
    view: Arc<View>,
    /// What this node announces, unless its data directory is marked with more.
    allowed: AtomicU8,
    peers: Mutex<BTreeMap<NodeId, PeerLevel>>,
}

struct PeerLevel {
    announcement: Announcement,
    /// Its refusal was logged.
    is_reported: bool,
}

impl Levels {
    pub(crate) fn new(identity: Arc<Identity>, view: Arc<View>, allowed: u8) -> Arc<Self> {
        let allowed = AtomicU8::new(allowed.min(FEATURE_LEVEL));
        Arc::new(Self { identity, view, allowed, peers: Mutex::default() })
    }

    /// The level at which the cluster works, as applied on this node.
    pub(crate) fn cluster(&self) -> u8 {
        working_level(self.stored())
    }

    /// The level in the state machine, which may be below [`OLDEST_LEVEL`]. Members of the previous release use this one.
    pub(crate) fn stored(&self) -> u8 {
        state::feature_level(&self.view.state().records)
    }

    /// What this node says about itself.
    pub(crate) fn own(&self) -> Announcement {
        let marked = self.identity.marked_level();
        Announcement { marked, announced: self.allowed.load(Ordering::Relaxed).max(marked), supported: FEATURE_LEVEL }
    }

    /// Announces the highest level of this release from now on.
    pub(crate) fn allow_all(&self) {
        self.allowed.store(FEATURE_LEVEL, Ordering::Relaxed);
    }

    /// What a node said last, if it said anything since this one started.
    pub(crate) fn of(&self, node: NodeId) -> Option<Announcement> {
        if node == self.identity.node {
            return Some(self.own());
        }
        self.peers.lock().get(&node).map(|known| known.announcement)
    }

    /// Whether a node is known to run a release that does not understand `level`.
    pub(crate) fn lacks(&self, node: NodeId, level: u8) -> bool {
        self.of(node).is_some_and(|announcement| announcement.supported < level)
    }

    /// Refuses a peer whose release does not understand `level`.
    pub(crate) fn require(&self, peer: NodeId, level: u8) -> Result<(), Refusal> {
        if self.lacks(peer, OLDEST_LEVEL) {
            Err(Refusal::Unable { reason: format!("node {peer} runs a release before 0.13.0; {OLD_RELEASE_FIX}") })
        } else if self.lacks(peer, level) {
            Err(Refusal::below_level(peer, level))
        } else {
            Ok(())
        }
    }

    /// Adds this node's announcement to a request or response.
    pub(crate) fn announce(&self, headers: &mut HeaderMap) {
        self.own().write(headers);
    }

    /// Records the announcement in a request or response of `peer`.
    pub(crate) fn record(&self, peer: NodeId, headers: &HeaderMap) {
        let announcement = Announcement::read(headers).unwrap_or(Announcement::NONE);
        let mut peers = self.peers.lock();
        if peers.len() >= PEERS_MAX && !peers.contains_key(&peer) {
            peers.pop_first();
        }
        peers.entry(peer).or_insert(PeerLevel { announcement, is_reported: false }).announcement = announcement;
    }

    /// As [`require`](Self::require), and logs the first refusal of each peer.
    pub(crate) fn require_and_log(&self, peer: NodeId, address: &str, level: u8) -> Result<(), Refusal> {
        let Err(Refusal::Unable { reason }) = self.require(peer, level) else { return Ok(()) };

        let is_reported = self.peers.lock().get_mut(&peer).map(|known| std::mem::replace(&mut known.is_reported, true));
        if is_reported == Some(false) {
            tracing::warn!(%address, "refused a node: {reason}");
        }
        Err(Refusal::Unable { reason })
    }

    /// Makes the data directory refuse releases below `level`. Durable when it returns.
    pub(crate) async fn mark(&self, level: u8) -> io::Result<()> {
        if self.identity.marked_level() >= level {
            return Ok(());
        }
        let identity = Arc::clone(&self.identity);
        blocking(move || identity.mark_level(level)).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_announcement_survives_the_header_and_may_grow() {
        let mut headers = HeaderMap::new();
        assert_eq!(Announcement::read(&headers), None);
        let announcement = Announcement { marked: 1, announced: 2, supported: 13 };
        announcement.write(&mut headers);
        assert_eq!(Announcement::read(&headers), Some(announcement));
        for (text, expected) in [("1,2,13,more", Some(announcement)), ("1,2", None), ("1,2,x", None), ("", None)] {
            headers.insert(HEADER, HeaderValue::from_static(text));
            assert_eq!(Announcement::read(&headers), expected, "{text}");
        }
    }
}
