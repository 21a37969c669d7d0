//! Notices visitors that arrive through a relay, which replaces their address with its own.

use std::net::IpAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use tokio::time::Instant;

use super::networks::Networks;
use crate::worker::versioned::Snapshot;

/// How long a visitor is remembered.
const VISITOR_TTL: Duration = Duration::from_hours(1);

pub(crate) struct WatchedRelays {
    pub(crate) sources: Snapshot<Networks>,
    created: Instant,
    /// When the last visitor is forgotten, in seconds since `created`.
    visitor_expiry: AtomicU64,
}

impl Default for WatchedRelays {
    fn default() -> Self {
        Self { sources: Snapshot::default(), created: Instant::now(), visitor_expiry: AtomicU64::new(0) }
    }
}

impl WatchedRelays {
    pub(crate) fn contains(&self, peer: IpAddr) -> bool {
        self.sources.version() > 0 && self.sources.load().contains(peer.to_canonical())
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
