//! The worker's one clock: deadlines, the date, stale pool entries, handles of former routes.
//!
//! A worker suspends its ticks while the node has no client and the worker has no connection to an upstream. It then sweeps
//! when the control side asks it something, which wakes it anyway. Whatever opens a connection or a session first calls
//! [`Worker::resume_sweeps`].

use std::cell::Cell;
use std::rc::Rc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use tokio::sync::Notify;
use tokio::time::{Instant, sleep_until, timeout};

use super::{Worker, date};
use crate::net::wake_queue::Due;
use crate::net::{budget, deadline};
use crate::telemetry::metrics::BufferGauges;

/// The ticks end after so many idle sweeps in a row. Reserved memory takes two sweeps to expire.
const IDLE_SWEEPS: u8 = 3;
/// The longest time between two sweeps while the ticks are suspended.
const SUSPENDED_INTERVAL_MAX: Duration = Duration::from_secs(10);

/// Whether a worker's ticks are suspended.
#[derive(Default)]
pub(super) struct Suspension {
    idle_sweeps: Cell<u8>,
    interrupted: Notify,
}

impl Suspension {
    fn is_active(&self) -> bool {
        self.idle_sweeps.get() >= IDLE_SWEEPS
    }

    fn count_sweep(&self, is_idle: bool) {
        self.idle_sweeps.update(|sweeps| if is_idle { sweeps.saturating_add(1) } else { 0 });
    }

    /// Has a suspended worker sweep once.
    pub(super) fn request_sweep(&self) {
        if self.is_active() {
            self.interrupted.notify_one();
        }
    }
}

/// Runs until it is dropped.
pub(crate) async fn run(worker: Rc<Worker>) {
    let gauges = (worker.index == 0).then(BufferGauges::new);
    let suspension = &worker.suspension;
    loop {
        let due = worker.sweep_once();
        if let Some(gauges) = &gauges {
            gauges.set(&worker.shared.budget, &worker.shared.spools);
        }

        suspension.count_sweep(worker.is_idle());
        if suspension.is_active() {
            let _ = timeout(SUSPENDED_INTERVAL_MAX, suspension.interrupted.notified()).await;
            // Otherwise `resume_sweeps` has just swept.
            if suspension.is_active() {
                continue;
            }
        }

        // No interval: ticks that are a little closer than that would have deadlines wait for one more.
        let next = Instant::now() + deadline::tick_interval(&worker.timeouts());
        due.wake_in_turns(next).await;
        sleep_until(next).await;
    }
}

impl Worker {
    /// If the ticks are suspended, brings the date, the clocks and the settings up to date, and starts the ticks again.
    #[inline]
    pub(crate) fn resume_sweeps(&self) {
        if self.suspension.idle_sweeps.replace(0) >= IDLE_SWEEPS {
            drop(self.sweep_once());
            self.suspension.interrupted.notify_one();
        }
    }

    /// Returns the tasks whose deadlines need a look.
    #[cold]
    fn sweep_once(&self) -> Due {
        self.refresh_settings();
        let timeouts = &self.timeouts();
        let due = self.sweep.tick(timeouts);
        self.date.replace(date());

        budget::sweep();
        self.pool.sweep(timeouts.idle_upstream);
        self.links.sweep(timeouts.idle_upstream, timeouts.connect);
        self.names.sweep();

        self.measures.sweep();
        self.measures.tasks(tokio::runtime::Handle::current().metrics().num_alive_tasks());
        if let Some(journal) = &*self.journal.borrow() {
            journal.tick();
        }
        self.spans.enqueue();
        self.live.tick();
        due
    }

    /// The clients of all workers count, because the first worker keeps their gauges.
    fn is_idle(&self) -> bool {
        let counts = &self.shared.counts;
        let sessions = self.shared.stream_ports.sessions.load(Relaxed);
        let clients = counts.connections.load(Relaxed) + counts.tunnels.load(Relaxed) + sessions;
        clients == 0 && self.sweep.is_empty() && !self.live.needs_ticks()
    }
}
