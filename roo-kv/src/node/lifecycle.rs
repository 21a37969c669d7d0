//! Whether the node is running, and how it stops.

use std::panic::AssertUnwindSafe;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures_util::FutureExt as _;
use tokio::sync::watch;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::RaftHandle;
use crate::runtime::TaskTracker;
use crate::types::error::Error;
use crate::types::status::{Phase, Status};

/// The interval of the periodic checks of a node without other members, and that of its urgent checks.
const LONE_TICK: Duration = Duration::from_secs(1);
const LONE_URGENT_TICK: Duration = Duration::from_millis(500);

/// The published status of a node, its tasks, and its shutdown signal.
pub(crate) struct Lifecycle {
    raft: RaftHandle,
    pub(crate) status: watch::Sender<Status>,
    /// Why the node must end, once it must.
    pub(crate) ending: OnceLock<Ending>,
    /// The node accepts no writes while it decides whether to yield to a rescue.
    pub(crate) holds_writes: AtomicBool,
    pub(crate) tracker: TaskTracker,
    pub(crate) stop: CancellationToken,
    started: Instant,
}

/// The end of a node that could go on, but must not.
#[derive(Debug)]
pub(crate) struct Ending {
    pub(crate) reason: String,
    /// It is to be started again at once.
    pub(crate) restart: bool,
}

impl Lifecycle {
    pub(crate) fn new(raft: RaftHandle, status: Status, tracker: TaskTracker, stop: CancellationToken) -> Self {
        Self {
            raft,
            status: watch::Sender::new(status),
            ending: OnceLock::new(),
            holds_writes: AtomicBool::new(false),
            tracker,
            stop,
            started: Instant::now(),
        }
    }

    /// When a periodic check runs next: after `interval`.
    ///
    /// A ready node without other members has no peer to react to. It rounds the interval down to whole ticks, but waits
    /// for at least the next one, so that all of its checks share one wake-up.
    pub(crate) fn next_check(&self, interval: Duration) -> Instant {
        self.next_on_ticks(interval, LONE_TICK)
    }

    /// As [`next_check`](Self::next_check) with shorter ticks, for a check that has work to do or expects some.
    pub(crate) fn next_urgent_check(&self, interval: Duration) -> Instant {
        self.next_on_ticks(interval, LONE_URGENT_TICK)
    }

    fn next_on_ticks(&self, interval: Duration, tick: Duration) -> Instant {
        let status = self.status.borrow();
        if !status.is_ready() || status.members.len() > 1 {
            return Instant::now() + interval;
        }

        let tick = tick.as_millis();
        let ticks = self.started.elapsed().as_millis() / tick + (interval.as_millis() / tick).max(1);
        self.started + Duration::from_millis((ticks * tick) as u64)
    }

    /// Sleeps until the [next check](Self::next_check).
    pub(crate) fn pause(&self, interval: Duration) -> tokio::time::Sleep {
        tokio::time::sleep_until(self.next_check(interval))
    }

    /// Nothing can be done any more, or nothing yet.
    pub(crate) fn check_running(&self) -> Result<(), Error> {
        match &self.status.borrow().phase {
            Phase::Failed { reason } => Err(Error::Failed { reason: reason.clone() }),
            _ if self.stop.is_cancelled() => Err(Error::ShuttingDown),
            _ => Ok(()),
        }
    }

    /// Why there is nobody to ask.
    pub(crate) fn no_leader(&self, since: Instant) -> Error {
        match &self.status.borrow().phase {
            Phase::Forming { waiting_for } => Error::NotReady { reason: format!("waiting for {waiting_for}") },
            _ => Error::NoLeader { waited: since.elapsed() },
        }
    }

    /// Spawns a task without which the node cannot work. If it panics, the node fails.
    pub(crate) fn spawn_essential(
        self: &Arc<Self>,
        name: &'static str,
        task: impl Future<Output = ()> + Send + 'static,
    ) {
        let lifecycle = Arc::clone(self);
        self.tracker.spawn(AssertUnwindSafe(task).catch_unwind().map(move |outcome| {
            if outcome.is_err() {
                let reason = format!("the store's {name} task panicked; restart the node");
                lifecycle.end(Ending { reason: reason.clone(), restart: false });
                // The task that publishes the status may be the one that panicked.
                lifecycle.status.send_modify(|status| status.phase = Phase::Failed { reason });
            }
        }));
    }

    /// Takes no further part in the consensus, and has the process end.
    pub(crate) fn end(&self, ending: Ending) {
        tracing::error!(reason = ending.reason, "this node must stop");
        if self.ending.set(ending).is_ok() {
            let raft = self.raft.clone();
            self.tracker.spawn(async move {
                if let Err(error) = raft.shutdown().await {
                    tracing::warn!(%error, "Raft did not shut down cleanly");
                }
            });
        }
    }
}
