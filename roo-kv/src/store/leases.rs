//! Leases as callers of the store see them. When they end is decided by [`LeaseClock`](crate::node::lease_clock::LeaseClock).

use std::time::Duration;

use futures_util::future::BoxFuture;

use crate::store::Store;
use crate::types::command::{Command, Reply};
use crate::types::error::Error;
use crate::types::id::{LeaseId, Revision};
use crate::types::key::Key;
use crate::types::lease::{Lease, LeasePage};
use crate::types::txn::{PAGE_ENTRIES_MAX, ReadLevel};

const TTL_MIN: Duration = Duration::from_secs(1);
const TTL_MAX: Duration = Duration::from_secs(365 * 24 * 3600);

impl Store {
    /// Makes a lease that ends `ttl` after its last keep-alive.
    ///
    /// # Errors
    /// [`Error::BadTtl`]; otherwise as [`put`](Self::put).
    pub async fn lease_grant(&self, ttl: Duration) -> Result<LeaseId, Error> {
        if ttl < TTL_MIN || ttl > TTL_MAX {
            return Err(Error::BadTtl { ttl });
        }
        let ttl_ms = u64::try_from(ttl.as_millis()).map_err(|_| Error::BadTtl { ttl })?;
        let cluster = self.node.lifecycle.status.borrow().cluster_id;
        let command = match cluster {
            Some(cluster) => Command::LeaseGrantIn { ttl_ms, cluster },
            None => Command::LeaseGrant { ttl_ms },
        };

        match self.node.proposer.write(command).await? {
            Reply::LeaseGranted { id, .. } => Ok(id),
            _ => Err(Error::OutcomeUnknown),
        }
    }

    /// Lets the lease live for another whole TTL from now, and returns that TTL. Not written to the log.
    ///
    /// # Errors
    /// [`Error::LeaseNotFound`] if it has ended.
    pub async fn lease_keep_alive(&self, id: LeaseId) -> Result<Duration, Error> {
        Ok(self.ask_for_lease(id, true).await?.0)
    }

    fn ask_for_lease(&self, id: LeaseId, renew: bool) -> BoxFuture<'_, Result<(Duration, Duration), Error>> {
        Box::pin(self.node.lessor.ask_for_lease(id, renew))
    }

    /// A lease, how long it lives yet, and its keys.
    ///
    /// # Errors
    /// [`Error::LeaseNotFound`] if it has ended; otherwise as [`get`](Self::get).
    pub async fn lease(&self, id: LeaseId) -> Result<Lease, Error> {
        let (ttl, left) = self.ask_for_lease(id, false).await?;
        self.catch_up(ReadLevel::Linearizable).await?;
        let (keys, revision) = self.node.reader.look(|view| view.keys_of_lease(id, ""))?;
        Ok(Lease { ttl, left, keys, revision })
    }

    /// The keys of a lease under a prefix, as this node knows them; none if it does not know the lease. Never waits.
    ///
    /// # Errors
    /// Only if the node has failed.
    pub async fn lease_keys(&self, id: LeaseId, prefix: &str) -> Result<Vec<Key>, Error> {
        Ok(self.node.reader.look(|view| view.keys_of_lease(id, prefix))?.0)
    }

    /// The leases after one (`None`: from the first), at most `limit`.
    ///
    /// # Errors
    /// As [`get`](Self::get).
    pub async fn leases(&self, after: Option<LeaseId>, limit: usize, level: ReadLevel) -> Result<LeasePage, Error> {
        self.catch_up(level).await?;
        let limit = limit.min(PAGE_ENTRIES_MAX);
        self.node.reader.look(|view| view.leases(after, limit))
    }

    /// Ends the lease, deletes its keys, and returns the store's revision after that.
    ///
    /// # Errors
    /// [`Error::LeaseNotFound`] if it has ended already; otherwise as [`put`](Self::put).
    pub async fn lease_revoke(&self, id: LeaseId) -> Result<Revision, Error> {
        match self.node.proposer.write(Command::LeaseRevoke { id }).await? {
            Reply::LeaseEndedAt { revision } => Ok(revision),
            Reply::LeaseNotFound { id } => Err(Error::LeaseNotFound { id }),
            _ => Err(Error::OutcomeUnknown),
        }
    }
}
