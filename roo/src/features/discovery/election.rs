//! The node's side of the election among agents: a lock that holds the leader's ID. Any node can renew it, so an agent
//! stays the leader when it changes its node.

use std::time::Duration;

use roo_kv::{Error, Expect, LeaseId, PutOptions, ReadLevel, Store};

use crate::store::keys;

const LOCK: &str = "agent-leader";
/// How long the leader stays after its last campaign.
pub(crate) const TERM: Duration = Duration::from_secs(10);
pub(crate) const CAMPAIGN_INTERVAL: Duration = Duration::from_secs(1);

/// The leader as far as this node knows, with its lease.
async fn holder(store: &Store) -> Result<Option<(u64, LeaseId)>, Error> {
    let entry = store.get(&keys::lock(LOCK), ReadLevel::Stale).await?;
    Ok(entry.and_then(|entry| str::from_utf8(&entry.value).ok()?.parse().ok().zip(entry.lease)))
}

/// Returns the leader. That is `member` only if it has just begun a whole term, for which it must be eligible.
pub(crate) async fn campaign(store: &Store, member: u64, is_eligible: bool) -> Result<Option<u64>, Error> {
    match holder(store).await? {
        Some((leader, _)) if leader != member => Ok(Some(leader)),
        _ if !is_eligible => Ok(None),
        Some((_, lease)) => store.lease_keep_alive(lease).await.map(|_| Some(member)),
        None => {
            let options = PutOptions { expect: Some(Expect::Absent), lease: Some(store.lease_grant(TERM).await?) };
            match store.put(keys::lock(LOCK), member.to_string().into(), options).await {
                Ok(_) => Ok(Some(member)),
                // Another agent was first. The unused lease expires.
                Err(_) => Ok(holder(store).await?.map(|(leader, _)| leader).filter(|leader| *leader != member)),
            }
        }
    }
}

/// Ends the term of `member`, if it leads.
pub(crate) async fn resign(store: &Store, member: u64) -> Result<(), Error> {
    match holder(store).await? {
        Some((leader, lease)) if leader == member => store.lease_revoke(lease).await.map(drop),
        _ => Ok(()),
    }
}
