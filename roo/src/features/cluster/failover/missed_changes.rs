//! Lets a node that cannot store entries find out from its peers whether it misses route changes.
//!
//! Its own state cannot tell: without entries, it does not even learn of a new leader.

use std::time::Duration;

use bytes::Bytes;
use roo_kv::Store;
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::features::routes::{RouteCache, Version};

/// The request is `null`, and the response a [`PeerState`] in JSON.
const TOPIC: &str = "route-version/1";
const CALL_TIMEOUT: Duration = Duration::from_secs(1);

#[derive(Serialize, Deserialize)]
struct PeerState {
    /// Whether the peer is current, so that there is a leader.
    is_current: bool,
    /// Whether its disk takes writes. Otherwise all disks may be full.
    has_space: bool,
    is_caller_member: bool,
    version: Version,
}

/// What a node that cannot store entries has learned from its peers. The worse cases are greater.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Missed {
    /// No other node takes writes either, or none is reachable.
    #[default]
    Nothing,
    /// The others take writes, but have the same routes and policies.
    Entries,
    RouteChange,
    Removal,
}

impl PeerState {
    fn missed_by(&self, own: Version) -> Missed {
        match self {
            Self { is_current: false, .. } => Missed::Nothing,
            Self { is_caller_member: false, .. } => Missed::Removal,
            Self { version, .. } if version.has_changed_since(own) => Missed::RouteChange,
            Self { has_space: true, .. } => Missed::Entries,
            Self { has_space: false, .. } => Missed::Nothing,
        }
    }
}

pub(super) fn serve(store: &Store, routes: &RouteCache) {
    let own = store.clone();
    let routes = routes.clone();
    // The store drops its handlers when it shuts down.
    store.serve_calls(TOPIC, move |caller, _| {
        let status = own.status();
        let state = PeerState {
            is_current: status.is_ready(),
            has_space: !status.disk_full,
            is_caller_member: status.members.iter().any(|member| member.id == caller),
            version: routes.state().version(),
        };
        std::future::ready(Ok(Bytes::from(json!(state).to_string())))
    });
}

pub(super) async fn ask(store: &Store, routes: &RouteCache) -> Missed {
    let responses = store.call_others(TOPIC, Bytes::from_static(b"null"), CALL_TIMEOUT).await;
    let peers = responses.into_iter().filter_map(|(_, response)| serde_json::from_slice(&response.ok()?).ok());
    let own = routes.state().version();
    peers.map(|peer: PeerState| peer.missed_by(own)).max().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_match_their_samples() {
        crate::store::topic_samples::check_json::<(), PeerState>(TOPIC);
    }

    #[test]
    fn only_a_current_peer_with_later_routes_shows_a_change() {
        let version = |revision, count, newest| Version { revision, count, newest };
        let own = version(10, 2, 10);
        for (is_current, has_space, theirs, expected) in [
            (true, true, own, Missed::Entries),
            (true, false, own, Missed::Nothing),
            (false, true, version(11, 2, 11), Missed::Nothing),
            (true, false, version(11, 2, 11), Missed::RouteChange),
            // A route was deleted.
            (true, true, version(11, 1, 9), Missed::RouteChange),
            // The peer has not loaded this node's last route yet.
            (true, true, version(9, 1, 9), Missed::Entries),
            // The peer has restarted, and has loaded the same routes at a later revision.
            (true, true, version(50, 2, 10), Missed::Entries),
        ] {
            let peer = PeerState { is_current, has_space, is_caller_member: true, version: theirs };
            assert_eq!(peer.missed_by(own), expected, "{is_current} {has_space} {theirs:?}");
        }
    }
}
