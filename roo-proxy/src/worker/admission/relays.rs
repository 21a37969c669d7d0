//! Notices visitors that arrive through a relay, which replaces their address with its own.

use std::net::IpAddr;
use std::sync::atomic::{AtomicBool, Ordering};

use super::networks::Networks;
use crate::worker::versioned::Snapshot;

#[derive(Default)]
pub(crate) struct WatchedRelays {
    pub(crate) sources: Snapshot<Networks>,
    pub(crate) has_visitor: AtomicBool,
}

impl WatchedRelays {
    /// Whether a request on a new connection from `peer` would be the first from a relay.
    pub(crate) fn awaits(&self, peer: IpAddr) -> bool {
        self.sources.version() > 0
            && !self.has_visitor.load(Ordering::Relaxed)
            && self.sources.load().contains(peer.to_canonical())
    }

    /// Only a request for a route counts. Roo's probes of its own public address pass the relay too.
    #[cold]
    pub(crate) fn record_visitor(&self) {
        self.has_visitor.store(true, Ordering::Relaxed);
    }
}
