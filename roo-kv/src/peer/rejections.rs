//! Who was refused, so that each is logged once for each reason and not at every try.

use std::collections::{HashMap, HashSet};
use std::net::IpAddr;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use tokio::time::Instant;

/// How long an address counts as having another secret. A node dials its peers several times within this time.
const OTHER_SECRET_TTL: Duration = Duration::from_secs(5);

/// Refusals that are remembered. Beyond these nothing more is logged: somebody tries from everywhere.
const REFUSALS_MAX: usize = 1024;

/// Refusals so far.
#[derive(Default)]
pub(crate) struct Strangers {
    logged: Mutex<HashSet<(IpAddr, String)>>,
    /// When each dialed address was last found to have another secret.
    other_secrets: Mutex<HashMap<String, Instant>>,
}

impl Strangers {
    /// The node at `address` and this node do not accept each other's secret.
    pub(super) fn record_other_secret(&self, address: &str) {
        let mut addresses = self.other_secrets.lock().unwrap_or_else(PoisonError::into_inner);
        addresses.retain(|_, at| at.elapsed() < OTHER_SECRET_TTL);
        addresses.insert(address.to_owned(), Instant::now());
    }

    /// Whether [`record_other_secret`](Self::record_other_secret) was recently called for `address`.
    pub(super) fn has_other_secret(&self, address: &str) -> bool {
        let addresses = self.other_secrets.lock().unwrap_or_else(PoisonError::into_inner);
        addresses.get(address).is_some_and(|at| at.elapsed() < OTHER_SECRET_TTL)
    }

    /// Whether this is to be logged.
    fn is_news(&self, address: IpAddr, reason: &str) -> bool {
        let mut seen = self.logged.lock().unwrap_or_else(PoisonError::into_inner);
        if seen.len() >= REFUSALS_MAX {
            return false;
        }
        let news = seen.insert((address, reason.to_owned()));
        if seen.len() == REFUSALS_MAX {
            tracing::warn!(refusals = REFUSALS_MAX, "further refusals of peers are not logged");
        }
        news
    }

    /// Somebody who came was not let in.
    pub(crate) fn refused(&self, address: IpAddr, reason: &str) {
        if self.is_news(address, reason) {
            tracing::warn!(%address, reason, "refused a peer: it did not prove that it knows the cluster's secret");
        }
    }

    /// Somebody who was dialed is not one of us.
    pub(crate) fn shunned(&self, address: IpAddr, reason: &str) {
        if self.is_news(address, reason) {
            tracing::warn!(
                %address, reason,
                "a peer did not prove that it knows this node's secret. That is normal while a new node on Swarm waits \
                 for the secret; otherwise the peer belongs to another cluster, or one of the two has an outdated secret"
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_address_is_news_once_for_each_reason_and_their_number_is_bounded() {
        let strangers = Strangers::default();
        let at = |n: u32| IpAddr::from(n.to_be_bytes());
        assert!(strangers.is_news(at(1), "a") && !strangers.is_news(at(1), "a"));
        assert!(strangers.is_news(at(1), "b") && strangers.is_news(at(2), "a"));
        let news = (3..3000).filter(|n| strangers.is_news(at(*n), "a")).count();
        assert_eq!(news, REFUSALS_MAX - 3);
    }
}
