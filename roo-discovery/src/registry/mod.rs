//! The registry of hosts and instances that all discovery APIs share, on a node and on an agent.
//!
//! It is in memory. On a node it follows a [`Store`]; on an agent, a [`Link`] to a node. A change or a
//! renewal costs O(log n), and a renewal writes nothing to the Raft log.

mod addresses;
mod election;
mod events;
mod guards;
mod link;
mod loopback;
mod snapshot;
mod store;
mod subscribers;
mod table;
mod writer;

use std::collections::BTreeSet;
use std::mem;
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering::Acquire;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::{Notify, watch};
use tokio::time::Instant;

pub(crate) use self::addresses::{Addresses, Group};
use self::election::Election;
pub use self::events::Outgoing;
pub use self::guards::{Held, Subscription};
use self::link::LinkState;
pub use self::link::{Link, Scopes};
pub use self::snapshot::{Instances, Snapshot, Unstored};
use self::store::Cluster;
pub use self::store::{Feed, Store, StoreError, StoreFuture};
use self::subscribers::Subscribers;
pub use self::subscribers::{Event, Interest, Notice, Shared};
pub use self::table::{Cause, Change};
use self::table::{HEARD_BYTES_MAX, RECORDS_MAX, Table, Write};
use crate::{Instance, Record, RecordId};

/// The bounds of the TTL of a registered record. Records with the same TTL in seconds share a lease.
const TTL_SECONDS_MIN: u64 = 1;
const TTL_SECONDS_MAX: u64 = 24 * 3600;

/// A handle of the registry. Cheap to clone.
#[derive(Clone)]
pub struct Registry(Arc<Inner>);

struct Inner {
    state: Mutex<State>,
    snapshots: watch::Sender<Snapshot>,
    unstored: watch::Sender<Unstored>,
    /// Notified when there are pending writes.
    writes: Notify,
    /// Notified when the next deadline has moved closer.
    deadline: Notify,
    election: watch::Sender<Election>,
    /// `None` on an agent.
    cluster: Option<Cluster>,
}

#[derive(Default)]
struct State {
    table: Table,
    subscribers: Subscribers,
    /// How many [`Held`] exist.
    guards: usize,
    /// Set on an agent that joins a cluster.
    link: Option<LinkState>,
}

/// The id of a node, and that of the leader that it knows.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct Leadership {
    /// The node.
    pub node: u64,
    /// Its leader.
    pub leader: u64,
}

impl Leadership {
    /// `node` knows `leader`.
    pub fn new(node: u64, leader: u64) -> Self {
        Self { node, leader }
    }
}

/// Why a record was not registered.
#[derive(Debug, thiserror::Error)]
pub enum RegistryError {
    /// The process has too many records.
    #[error("this process already has {RECORDS_MAX} registrations, which is the limit")]
    TooMany,
    /// Labels give too many instances.
    #[error("the `service:` labels of all hosts would give more than {RECORDS_MAX} instances, which is the limit")]
    TooManyLabels,
    /// The heard records take too much memory.
    #[error("the records from NATS and gossip would take more than {} MiB, which is the limit", HEARD_BYTES_MAX >> 20)]
    HeardTooLarge,
    /// The store has reached its quota.
    #[error("the store has {bytes} bytes, and the limit for API writes is {max}; delete keys or raise --store-bytes")]
    StoreFull {
        /// Its size.
        bytes: usize,
        /// The quota.
        max: usize,
    },
    /// The store has failed.
    #[error(transparent)]
    Store(#[from] StoreError),
}

impl Registry {
    /// A registry without a store.
    pub fn for_agent(joins_cluster: bool) -> Self {
        let registry = Self::new(None);
        registry.0.state.lock().link = joins_cluster.then(LinkState::default);
        registry
    }

    fn new(cluster: Option<Cluster>) -> Self {
        let (state, snapshots, unstored, writes, deadline, election) = Default::default();
        Self(Arc::new(Inner { state, snapshots, unstored, writes, deadline, election, cluster }))
    }

    pub(crate) fn is_node(&self) -> bool {
        self.0.cluster.is_some()
    }

    /// Waits until the cluster's records were read at least once.
    pub(crate) async fn wait_loaded(&self) {
        while !self.is_loaded() {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    }

    /// All records, as of now.
    pub fn snapshot(&self) -> Snapshot {
        self.0.snapshots.borrow().clone()
    }

    /// Whether the cluster's records were read at least once.
    pub fn is_loaded(&self) -> bool {
        match &self.0.cluster {
            Some(cluster) => cluster.is_loaded.load(Acquire),
            None => self.0.state.lock().link.as_ref().is_none_or(|link| link.last_contact.is_some()),
        }
    }

    /// Whether the registry follows a cluster that has a leader.
    pub fn is_current(&self) -> bool {
        self.is_loaded() && self.leadership().is_some()
    }

    /// `None` without a leader, or on an agent that is not connected.
    pub fn leadership(&self) -> Option<Leadership> {
        let Some(cluster) = &self.0.cluster else { return self.0.state.lock().link.as_ref()?.leadership };
        cluster.store.leadership()
    }

    /// A new snapshot after every change. A renewal is no change.
    pub fn changes(&self) -> watch::Receiver<Snapshot> {
        self.0.snapshots.subscribe()
    }

    /// The instances that the proxy cannot learn from the store.
    pub fn unstored(&self) -> watch::Receiver<Unstored> {
        self.0.unstored.subscribe()
    }

    /// When the record was last known to be alive, in Unix seconds. Renewals on other nodes are not replicated, so for
    /// their records this is the last contact with the cluster.
    pub fn last_seen(&self, id: &RecordId) -> i64 {
        let (state, now) = (self.0.state.lock(), unix_now());
        state.table.last_seen(id, now).or_else(|| state.link.as_ref()?.last_contact).unwrap_or(now)
    }

    /// The records that this process can vouch for, by id, and the ids of all records that are not merely heard.
    ///
    /// An agent does not vouch for its cache, which includes what its node has heard.
    pub(crate) fn registered(&self) -> (Vec<Record>, BTreeSet<RecordId>) {
        self.0.state.lock().table.registered(self.0.cluster.is_some())
    }

    /// The records that this process has registered itself.
    pub fn own_records(&self) -> Vec<Record> {
        self.0.state.lock().table.registered(false).0
    }

    /// All versions of a record that a registration under its id would replace or hide.
    pub fn versions(&self, id: &RecordId) -> Vec<Record> {
        self.0.state.lock().table.versions(id)
    }

    /// Adds or renews a record that stays in this process, and that was alive at `seen` (Unix seconds).
    pub(crate) fn put_heard(&self, record: impl Into<Record>, ttl: Duration, seen: i64) -> Result<(), RegistryError> {
        self.change(|table| table.put_heard(record.into(), Instant::now().checked_add(ttl), seen))
    }

    /// Gives a host an address in this process, for as long as it has no other.
    pub(crate) fn set_fallback_address(&self, host: &RecordId, address: IpAddr) {
        self.change(|table| table.set_fallback_address(host, address));
    }

    /// Deletes a record that was [heard](Self::put_heard).
    pub(crate) fn forget(&self, id: &RecordId) {
        self.change(|table| table.forget(id, Cause::Deleted));
    }

    /// Registers a record in the cluster for as long as the guard lives. If this process dies, it expires after `ttl`.
    ///
    /// The record is visible here at once. It is written in the background, and again whenever the cluster has lost it.
    pub fn hold(&self, record: impl Into<Record>, ttl: Duration) -> Result<Held, RegistryError> {
        let record = record.into();
        let id = record.id();
        let ttl = self.change(|table| {
            self.check_capacity(table, &record)?;
            let ttl = whole_seconds(table.shared_ttl(whole_seconds(ttl)));
            table.hold(record.clone(), ttl).map(|()| ttl)
        })?;
        self.0.state.lock().guards += 1;
        Ok(Held { registry: self.clone(), id, record, ttl, expiry: None })
    }

    /// Registers a record in the cluster for `ttl`, or renews it.
    pub async fn register(&self, record: impl Into<Record>, ttl: Duration) -> Result<(), RegistryError> {
        let (record, ttl) = (record.into(), whole_seconds(ttl));
        self.check_capacity(&self.0.state.lock().table, &record)?;
        match (&self.0.cluster, record) {
            // A lease of its own, because the next renewal may reach another node.
            (Some(cluster), Record::Instance(instance)) => {
                Ok(cluster.store.register(Instance { ttl: Some(ttl), ..Instance::clone(&instance) }).await?)
            }
            (_, record) => self.change(|table| table.renew(record, ttl, Instant::now() + ttl, unix_now())),
        }
    }

    /// Subscribes to everything that happens after the returned snapshot.
    pub fn subscribe(&self, interest: Interest) -> (Subscription, Snapshot) {
        let mut state = self.0.state.lock();
        let (id, notices, overflow) = state.subscribers.add(interest);
        (Subscription { registry: self.clone(), id, notices, overflow }, state.table.snapshot.clone())
    }

    /// Sends an event to the subscribers of this process, which include a node's agents.
    pub fn deliver(&self, event: Arc<Event>) {
        self.0.state.lock().subscribers.deliver(event);
    }

    /// Whether no record is [held](Self::hold) any more and no write is pending, so that the process may stop.
    pub fn is_released(&self) -> bool {
        let state = self.0.state.lock();
        state.guards == 0 && !state.table.has_writes()
    }

    /// Applies the store's quota to what adds to it. Records that are yet to be written count.
    fn check_capacity(&self, table: &Table, record: &Record) -> Result<(), RegistryError> {
        match &self.0.cluster {
            Some(cluster) if table.is_growth(record) => {
                let (stored, max) = cluster.store.quota();
                let bytes = stored + table.growth;
                if bytes < max { Ok(()) } else { Err(RegistryError::StoreFull { bytes, max }) }
            }
            _ => Ok(()),
        }
    }

    /// Changes the table and publishes the result.
    fn change<T>(&self, change: impl FnOnce(&mut Table) -> T) -> T {
        let mut state = self.0.state.lock();
        let State { table, subscribers, .. } = &mut *state;
        let deadline = table.next_deadline();
        let result = change(table);
        if !table.changes.is_empty() {
            self.0.snapshots.send_replace(table.snapshot.clone());
            subscribers.changed(mem::take(&mut table.changes), &table.snapshot);
        }
        if !self.0.unstored.borrow().0.ptr_eq(&table.unstored) {
            self.0.unstored.send_replace(Unstored(table.unstored.clone()));
        }
        if table.has_writes() {
            self.0.writes.notify_one();
        }
        if table.next_deadline().is_some_and(|next| deadline.is_none_or(|before| next < before)) {
            self.0.deadline.notify_one();
        }
        result
    }

    /// Waits until there are pending writes. Cancel safe.
    async fn wait_for_writes(&self) {
        while !self.0.state.lock().table.has_writes() {
            self.0.writes.notified().await;
        }
    }

    /// Removes records when their time is up. Never returns; the owner of the registry runs it.
    pub async fn expire_records(self) {
        loop {
            let deadline = self.0.state.lock().table.next_deadline();
            tokio::select! {
                () = self.0.deadline.notified() => {}
                () = tokio::time::sleep_until(deadline.unwrap_or_else(Instant::now)), if deadline.is_some() => {
                    self.change(|table| table.expire(Instant::now()));
                }
            }
        }
    }
}

/// Rounds a TTL up, within its bounds.
fn whole_seconds(ttl: Duration) -> Duration {
    let seconds = ttl.as_secs().saturating_add(u64::from(ttl.subsec_nanos() > 0));
    Duration::from_secs(seconds.clamp(TTL_SECONDS_MIN, TTL_SECONDS_MAX))
}

fn unix_now() -> i64 {
    jiff::Timestamp::now().as_second()
}
