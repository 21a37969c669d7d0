//! The relays that replace the addresses of visitors with their own, and whether a visitor has come through one.
//!
//! [`client_address`](crate::net::client_address) says what the address of a relay matches.

use std::net::IpAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use ipnet::IpNet;
use tokio::time::Instant;

use crate::worker::versioned::Snapshot;

/// How long a visitor is remembered.
const VISITOR_TTL: Duration = Duration::from_hours(1);

/// The relays in front of this process.
#[derive(Clone, Debug, Default)]
pub struct Relays {
    /// Each is one address, or the network of a routing mesh.
    pub sources: Vec<IpNet>,
    /// The ports that are published, but to which no relay forwards.
    pub direct_ports: Vec<u16>,
}

impl Relays {
    /// Whether a connection from `peer` to the local port `port` may be that of a stranger behind a relay.
    pub fn may_forward(&self, peer: IpAddr, port: u16) -> bool {
        self.contains(peer.to_canonical()) && !self.direct_ports.contains(&port)
    }

    fn contains(&self, address: IpAddr) -> bool {
        self.sources.iter().any(|source| source.contains(&address))
    }
}

pub(crate) struct WatchedRelays {
    pub(crate) known: Snapshot<Relays>,
    created: Instant,
    /// When the last visitor is forgotten, in seconds since `created`.
    visitor_expiry: AtomicU64,
}

impl Default for WatchedRelays {
    fn default() -> Self {
        Self { known: Snapshot::default(), created: Instant::now(), visitor_expiry: AtomicU64::new(0) }
    }
}

impl WatchedRelays {
    /// `address` is canonical.
    pub(super) fn contains(&self, address: IpAddr) -> bool {
        self.known.version() > 0 && self.known.load().contains(address)
    }

    /// Whether the requests of `peer` count as visitors. Those of a routing mesh do not: its finding needs no request.
    pub(crate) fn is_watched(&self, peer: IpAddr) -> bool {
        self.known.version() > 0 && self.known.load().sources.contains(&peer.to_canonical().into())
    }

    /// See [`Relays::may_forward`].
    pub(crate) fn may_forward(&self, peer: IpAddr, port: u16) -> bool {
        self.known.version() > 0 && self.known.load().may_forward(peer, port)
    }

    /// Only a request for a route counts. Roo's probes of its own public address pass the relay too.
    #[cold]
    pub(crate) fn record_visitor(&self) {
        let expiry = (self.created.elapsed() + VISITOR_TTL).as_secs();
        // All workers share the value, so it is written at most once a second.
        if self.visitor_expiry.load(Ordering::Relaxed) < expiry {
            self.visitor_expiry.store(expiry, Ordering::Relaxed);
        }
    }

    pub(crate) fn has_recent_visitor(&self) -> bool {
        self.created.elapsed().as_secs() < self.visitor_expiry.load(Ordering::Relaxed)
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_visitor_is_forgotten_an_hour_after_the_last_request() {
        let relays = WatchedRelays::default();
        assert!(!relays.has_recent_visitor());

        for _ in 0..2 {
            relays.record_visitor();
            advance(Duration::from_mins(59)).await;
            assert!(relays.has_recent_visitor());
        }
        advance(Duration::from_mins(1)).await;
        assert!(!relays.has_recent_visitor());
    }
}
