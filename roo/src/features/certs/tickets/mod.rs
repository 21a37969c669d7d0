//! The keys of session tickets: the same on every node, so that a client resumes wherever it comes back to.
//!
//! They are random and changed every six hours by whichever node comes first: what was recorded can't be opened with keys that
//! are no more. Until a node has read them from the store its proxy has a key of its own.

mod ring;

use std::sync::Arc;
use std::time::{Duration, Instant};

use roo_kv::{Entry, Expect, PutOptions, Revision, Status, Store};
use roo_proxy::Control;

use self::ring::Ring;
use crate::process::essential;
use crate::store::mirror::Mirror;
use crate::store::vault::Vault;
use crate::store::{clock, keys};

/// How long to wait before trying again what has failed, and how far apart nodes that find the same thing due may be.
const PAUSE: Duration = Duration::from_secs(10);

/// One node makes no more keys than one in this time.
const TURN_EVERY: Duration = Duration::from_secs(30 * 60);

/// The longest sleep: clocks may be set, and machines suspended.
const LOOK_AGAIN: Duration = Duration::from_secs(30);

/// Until keys that can't be read are tried again, unless others are stored before.
const UNREADABLE_PAUSE: Duration = Duration::from_secs(10 * 60);

/// Keeps the proxy's keys as the store has them, and has new ones made in time. Ends when the store does.
pub(super) fn publish(store: &Store, vault: Arc<Vault>, control: Control) {
    let store = store.clone();
    essential::spawn(async move {
        // Until it is in a cluster a node may go by a secret that nobody else will have.
        if store.status_changes().wait_for(Status::is_ready).await.is_err() {
            return;
        }
        let mut mirror = Mirror::new(&store, keys::TICKETS, |name, _, entry| name.is_empty().then_some(entry));
        if !mirror.update().await {
            return;
        }
        let mut turner = Turner { store, vault, turned: None };
        loop {
            let stored = mirror.values().next().cloned();
            let pause = match &stored {
                None => turner.turn(None, Expect::Absent).await,
                Some(entry) => turner.follow(&control, entry).await,
            };
            if tokio::time::timeout(pause, mirror.update()).await == Ok(false) {
                return;
            }
        }
    });
}

/// Makes new keys.
struct Turner {
    store: Store,
    vault: Arc<Vault>,
    /// When this node has made one last.
    turned: Option<Instant>,
}

impl Turner {
    /// Hands the keys to the proxy and changes them if that is due. How long that holds.
    async fn follow(&mut self, control: &Control, entry: &Entry) -> Duration {
        let opened = self.vault.open(&keys::tickets(), &entry.value).map_err(|error| error.to_string());
        let ring = match opened.and_then(|plain| Ring::decode(&plain)) {
            Ok(ring) => ring,
            Err(error) => {
                tracing::error!(error, "cannot use the stored session ticket keys; this node keeps its current ones");
                return UNREADABLE_PAUSE;
            }
        };
        let now = clock::now().as_second();
        control.set_ticket_keys(ring.keys(now));
        let due = ring.due_at(now);
        if due <= now {
            if ring.is_from_later(now) {
                tracing::warn!(
                    "a session ticket key was created by a node whose clock is hours ahead; synchronize the clocks of all nodes"
                );
            }
            return self.turn(Some(ring), Expect::Revision(entry.mod_revision)).await;
        }
        let left = |at: i64| Duration::from_secs(at.saturating_sub(now).unsigned_abs());
        // Whoever wakes first does it for all.
        let due = left(due) + PAUSE.mul_f64(fastrand::f64());
        ring.changes_at(now).map_or(due, left).min(due).min(LOOK_AGAIN)
    }

    /// Stores the ring with another key in it, unless another node was first. How long to wait for word of that.
    async fn turn(&mut self, former: Option<Ring>, expect: Expect) -> Duration {
        // Nodes whose clocks contradict each other must not turn it by turns.
        let wait = self.turned.map(|turned| TURN_EVERY.saturating_sub(turned.elapsed()));
        if let Some(wait) = wait.filter(|wait| !wait.is_zero()) {
            return wait;
        }
        let pause = PAUSE.mul_f64(1.0 + fastrand::f64());
        let mut secret = [0; 32];
        if aws_lc_rs::rand::fill(&mut secret).is_err() {
            return LOOK_AGAIN;
        }
        let ring = Ring::turned(former, &secret, clock::now().as_second());
        let key = keys::tickets();
        let sealed = match self.vault.seal(&key, &ring.encode()) {
            Ok(sealed) => sealed,
            Err(error) => {
                tracing::warn!(%error, "cannot encrypt the session ticket keys");
                return LOOK_AGAIN;
            }
        };
        match self.store.put(key, sealed, PutOptions { expect: Some(expect), lease: None }).await {
            Ok(Revision(revision)) => {
                self.turned = Some(Instant::now());
                tracing::debug!(revision, "rotated the session ticket key");
            }
            // Somebody was first, or the store is not up yet.
            Err(error) => tracing::debug!(%error, "cannot rotate the session ticket key yet"),
        }
        pause
    }
}
