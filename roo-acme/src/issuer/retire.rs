//! Names that are not wanted any more: marked, kept for a while in case they come back, then forgotten.

use std::sync::Arc;
use std::time::Duration;

use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use crate::cert::Managed;
use crate::config::authority::Authority;
use crate::config::rate_limits::later;
use crate::issuer::error::IssueError;
use crate::issuer::order::dns_records::Dns01Solver;
use crate::issuer::outcome::Outcome;
use crate::issuer::store::FencedStore;
use crate::storage::{Item, Vault, record, timestamp};

/// Since when a name is not wanted. Stored, so that a restart does not begin to count anew.
#[derive(Serialize, Deserialize)]
struct Unused {
    #[serde(with = "timestamp")]
    since: Timestamp,
}

/// Removes the records of names that are no longer routed.
pub(crate) struct Retirer<V> {
    pub(crate) store: Arc<FencedStore<V>>,
    pub(crate) dns01: Arc<Dns01Solver<V>>,
    pub(crate) authority: Arc<Authority>,
}

impl<V: Vault> Retirer<V> {
    /// Marks a name that nobody wants, or removes all that is kept of it once the grace period is over.
    pub(crate) async fn retire(&self, name: &str, grace: Duration) -> Outcome {
        match self.marked_or_removed(name, grace).await {
            Ok(outcome) => outcome,
            Err(error) if error.is_claim_lost() => Outcome::ClaimLost,
            Err(error) => {
                tracing::debug!(name, %error, "cannot clean up an unused name; will retry");
                Outcome::Unused { look_at: later(self.store.now(), LOOK_AGAIN) }
            }
        }
    }

    async fn marked_or_removed(&self, name: &str, grace: Duration) -> Result<Outcome, IssueError> {
        let now = self.store.now();
        let [mark, kept @ ..] = items(name);
        let marked: Option<Unused> = self.store.read(mark.clone(), record::decode).await?;
        // A mark from a clock that was ahead is written again.
        let Some(Unused { since }) = marked.filter(|marked| marked.since <= later(now, LOOK_AGAIN)) else {
            let mut is_kept = false;
            for item in &kept {
                is_kept = is_kept || self.store.vault.load(item).await?.is_some();
            }
            if !is_kept {
                self.unmark(name).await?;
                return Ok(Outcome::Retired);
            }
            self.take_records_back(name).await?;
            self.store.save(&mark, record::encode(&Unused { since: now })).await?;
            return Ok(Outcome::Unused { look_at: later(now, grace) });
        };
        if later(since, grace) > now {
            return Ok(Outcome::Unused { look_at: later(since, grace) });
        }
        // A clock that was ahead may also have been corrected while the mark was read.
        if self.store.clock.has_skipped(later(since, grace)) || self.store.now() < later(since, grace) {
            return Ok(Outcome::Unused { look_at: later(now, LOOK_AGAIN) });
        }
        // What somebody has brought in meanwhile is theirs to remove.
        let present = self.store.certificate(name).await?;
        if present.as_ref().is_some_and(|present| present.managed == Managed::Import) {
            self.store.remove(&mark).await?;
            return Ok(Outcome::Retired);
        }
        self.take_records_back(name).await?;
        // The mark last: as long as it is there, somebody comes back to finish.
        for item in kept.into_iter().chain([mark]) {
            self.store.remove(&item).await?;
        }
        if present.is_some() {
            tracing::info!(name, %since, "removed the certificate of an unused name");
        }
        Ok(Outcome::Retired)
    }

    /// Takes back what an order that nobody will finish has left in the DNS.
    pub(crate) async fn take_records_back(&self, name: &str) -> Result<(), IssueError> {
        if let Authority::Acme(cas) = self.authority.for_name(name)
            && let Some(mut stored) = self.store.order(name).await?
        {
            self.dns01.withdraw(cas.first(), name, &mut stored).await?;
        }
        Ok(())
    }

    /// Takes the mark back from a name that is wanted.
    pub(crate) async fn unmark(&self, name: &str) -> Result<(), IssueError> {
        let [mark, ..] = items(name);
        if self.store.vault.load(&mark).await?.is_some() {
            self.store.remove(&mark).await?;
        }
        Ok(())
    }
}

/// All that is kept of a name, the mark of disuse first.
fn items(name: &str) -> [Item; 8] {
    let name = || name.to_owned();
    [
        Item::Unused { name: name() },
        Item::Wish { name: name() },
        Item::Order { name: name() },
        Item::Renewal { name: name() },
        Item::Attempts { name: name() },
        Item::Spent { name: name() },
        Item::Probe { name: name() },
        Item::Certificate { name: name() },
    ]
}

/// How long to leave a name alone that could not be looked at.
const LOOK_AGAIN: Duration = Duration::from_mins(15);

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use super::*;

    #[test]
    fn decodes_the_first_released_format() {
        let stored = b"\x01{\"since\":\"2026-01-02T03:04:05Z\"}";
        let mark: Unused = record::decode(stored).unwrap();
        assert_eq!(record::encode(&mark), stored);
    }
}
