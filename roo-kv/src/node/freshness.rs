//! Whether this node's state is current, and from which revision on it may be served.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use tokio::time::Instant;

use crate::peer::AppendForm;
use crate::raft::LogStore;
use crate::runtime::watch;
use crate::types::id::Revision;
use crate::view::View;

/// A node that takes longer to apply a committed entry is not current.
pub(crate) const LAG_MAX: Duration = Duration::from_secs(2);

/// After this long without a message from a leader, no lag is tolerated for the same time.
const SILENCE_MAX: Duration = Duration::from_secs(1);

/// `tasks::catch_up` makes a node current. It stays so until it lags or loses its leader.
pub(crate) struct Freshness {
    log: LogStore,
    view: Arc<View>,
    pub(crate) is_current: watch::Sender<bool>,
    /// See [`Store::serving_revision`](crate::Store::serving_revision).
    pub(crate) serving_revision: tokio::sync::watch::Sender<Option<Revision>>,
    /// The last entry that an earlier run may have served.
    served_before: Option<u64>,
    lag: Mutex<Lag>,
}

struct Lag {
    last_message: Instant,
    strict_until: Instant,
    /// A commit index of the leader, and when it arrived.
    awaited: (Option<u64>, Instant),
}

impl Freshness {
    pub(crate) fn new(log: LogStore, view: Arc<View>) -> Self {
        let now = Instant::now();
        Self {
            served_before: log.watermark().get().committed.map(|id| id.index),
            log,
            view,
            is_current: watch::Sender::new(false),
            serving_revision: tokio::sync::watch::Sender::new(None),
            lag: Mutex::new(Lag { last_message: now, strict_until: now, awaited: (None, now) }),
        }
    }

    /// Compares the leader's commit index with this node's progress.
    pub(crate) fn observe(&self, append: &AppendForm) {
        let (mut lag, now) = (self.lag.lock().unwrap_or_else(PoisonError::into_inner), Instant::now());
        if now - std::mem::replace(&mut lag.last_message, now) > SILENCE_MAX {
            lag.strict_until = now + SILENCE_MAX;
        }
        if self.applied() >= lag.awaited.0 {
            lag.awaited = (append.committed.map(|id| id.index), now);
        }
        let received = || self.log.bounds().1.max(append.entries.last().map(|entry| entry.log_id));
        if now - lag.awaited.1 > LAG_MAX || (now < lag.strict_until && received() < append.committed) {
            self.set_stale();
        }
    }

    pub(crate) fn set_stale(&self) {
        if *self.is_current.borrow() {
            self.is_current.send_replace(false);
        }
    }

    pub(crate) fn set_current(&self) {
        self.log.watermark().update(|watermark| watermark.is_joining = false);
        self.serving_revision.send_replace(Some(self.view.state().meta.revision));
        self.is_current.send_replace(true);
    }

    /// Allows serving the state without a leader, unless it is older than a state that the node has served, or was never
    /// complete. Returns whether it may be served.
    pub(crate) fn serve_own_state(&self) -> bool {
        let is_complete =
            !self.log.is_damaged() && !self.log.watermark().get().is_joining && self.applied() >= self.served_before;
        let revision = self.view.state().meta.revision;
        self.serving_revision.send_if_modified(|serving| {
            let begins = is_complete && serving.is_none();
            if begins {
                *serving = Some(revision);
            }
            begins
        });
        self.serving_revision.borrow().is_some()
    }

    pub(crate) fn applied(&self) -> Option<u64> {
        self.view.state().meta.applied.map(|id| id.index)
    }
}
