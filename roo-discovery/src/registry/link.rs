//! An agent's registry as its connection to a node sees it.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use tokio::sync::mpsc;

use super::events::Outgoing;
use super::{Cause, Leadership, Registry, Write, unix_now};
use crate::{Record, RecordId};

/// Events that wait to be sent to the node.
const OUTBOX_MAX: usize = 64;

/// The key prefixes that the agent's token may read and write; `None` stands for all keys.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Scopes {
    /// What it may read.
    pub read: Option<Vec<String>>,
    /// What it may write.
    pub write: Option<Vec<String>>,
}

/// What an agent with `--join` knows about the cluster.
#[derive(Default)]
pub(super) struct LinkState {
    /// Those of the last connection.
    scopes: Scopes,
    /// Whether a node has refused the token since then.
    is_refused: bool,
    /// The agent's own address on the last connection.
    pub(super) local_address: Option<IpAddr>,
    /// Set while the cache is current.
    pub(super) leadership: Option<Leadership>,
    /// Unix seconds; `None` until the first complete copy has arrived.
    pub(super) last_contact: Option<i64>,
    /// Set while there is a connection.
    pub(super) outbox: Option<mpsc::Sender<Outgoing>>,
}

/// One connection to a node. When it is dropped, the cached records stay.
pub struct Link {
    pub(super) registry: Registry,
}

impl Registry {
    /// Begins a connection: all own records become pending writes. Also returns the events to send.
    pub fn link(&self) -> (Link, mpsc::Receiver<Outgoing>) {
        let (link, (outbox, outgoing)) = (Link { registry: self.clone() }, mpsc::channel(OUTBOX_MAX));
        link.update(|state| state.outbox = Some(outbox));
        self.change(|table| table.connect());
        (link, outgoing)
    }

    /// Notes that a node has refused the agent's token, or asked for one. Nothing may be written until one accepts it.
    pub fn refuse(&self) {
        if let Some(link) = &mut self.0.state.lock().link {
            (link.is_refused, link.scopes.write) = (true, Some(Vec::new()));
        }
    }

    /// Whether the agent's token was [refused](Self::refuse).
    pub fn is_refused(&self) -> bool {
        self.0.state.lock().link.as_ref().is_some_and(|link| link.is_refused)
    }

    /// What the cluster lets this agent read and write.
    pub fn scopes(&self) -> Scopes {
        self.0.state.lock().link.as_ref().map(|link| link.scopes.clone()).unwrap_or_default()
    }
}

impl Link {
    /// Notes that the node has accepted the token.
    pub fn set_scopes(&self, scopes: Scopes) {
        self.update(|state| (state.scopes, state.is_refused) = (scopes, false));
    }

    /// Notes the agent's own address on this connection.
    pub fn set_local_address(&self, address: IpAddr) {
        self.update(|state| state.local_address = Some(address));
    }

    /// The ids of the cached records.
    pub fn cached(&self) -> BTreeSet<RecordId> {
        self.registry.0.state.lock().table.stored_ids().cloned().collect()
    }

    /// Applies changes in the cluster: the new record, or why there is none.
    pub fn apply(&self, changes: impl IntoIterator<Item = (RecordId, Result<Record, Cause>)>) {
        self.registry.change(|table| changes.into_iter().for_each(|(id, outcome)| table.set_stored(&id, outcome)));
    }

    /// Removes the cached records that the node did not send.
    pub fn expire(&self, missing: BTreeSet<RecordId>) {
        self.apply(missing.into_iter().map(|id| (id, Err(Cause::Expired))));
    }

    /// Notes that the cache is current.
    pub fn confirm(&self, leadership: Leadership) {
        self.update(|state| (state.leadership, state.last_contact) = (Some(leadership), Some(unix_now())));
    }

    /// Waits for pending writes and takes up to `limit` of them: the record and its TTL, or why it is gone. Cancel safe.
    pub async fn writes(&self, limit: usize) -> Vec<(RecordId, Result<(Record, Duration), Cause>)> {
        self.registry.wait_for_writes().await;
        let outcome = |write| match write {
            Write::Put(record, ttl) => Ok((record, ttl)),
            Write::Delete => Err(Cause::Deleted),
            Write::Expire(_) => Err(Cause::Expired),
        };
        let writes = self.registry.change(|table| table.take_writes(limit));
        writes.into_iter().map(|(id, write)| (id, outcome(write))).collect()
    }

    fn update(&self, update: impl FnOnce(&mut LinkState)) {
        update(self.registry.0.state.lock().link.get_or_insert_default());
    }
}

impl Drop for Link {
    fn drop(&mut self) {
        self.update(|state| (state.leadership, state.outbox) = (None, None));
        self.registry.change(|table| table.disconnect());
    }
}
