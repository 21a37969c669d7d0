//! The queue of requests that wait for `max_in_flight` or `max_in_flight_per_instance`. Shared by all workers.

use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::SeqCst;
use std::time::Duration;

use http::StatusCode;
use tokio::sync::{Mutex, Notify};

use super::Waiting;
use crate::message::failure::{Failure, Refusal};

pub(crate) const TOO_MANY: Failure = Failure::Unavailable(&Refusal {
    status: StatusCode::SERVICE_UNAVAILABLE,
    reason: "too-many-in-flight",
    message: "too many requests in flight",
});

const FULL: Failure = Failure::Unavailable(&Refusal {
    status: StatusCode::SERVICE_UNAVAILABLE,
    reason: "queue-full",
    message: "too many requests are waiting for the service",
});

const EXPIRED: Failure = Failure::Unavailable(&Refusal {
    status: StatusCode::SERVICE_UNAVAILABLE,
    reason: "queue-timeout",
    message: "the request waited too long for the service",
});

/// How soon the first request of a line notices capacity that no request has released, such as a new instance.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The queue of one route. Requests that need not wait take no lock.
pub(crate) struct Queue {
    timeout: Duration,
    size: usize,
    /// In all lines.
    waiting: AtomicUsize,
    released: Notify,
    /// Requests that any instance can serve. Sticky and hashed ones wait in the line of their instance.
    pub(crate) any_instance: WaitList,
}

/// Requests that wait for the same limit, first in, first out.
#[derive(Default)]
pub(crate) struct WaitList {
    waiting: AtomicUsize,
    /// Held by the first request. Tokio's mutex is fair.
    front: Mutex<()>,
}

impl WaitList {
    /// A new request must not pass a line that is not empty.
    pub(crate) fn is_empty(&self) -> bool {
        self.waiting.load(SeqCst) == 0
    }
}

impl Queue {
    pub(super) fn new(timeout: Duration, size: usize) -> Queue {
        Queue {
            timeout,
            size,
            waiting: AtomicUsize::new(0),
            released: Notify::new(),
            any_instance: WaitList::default(),
        }
    }

    pub(crate) fn timeout(&self) -> Duration {
        self.timeout
    }

    pub(super) fn waiting(&self) -> usize {
        self.waiting.load(SeqCst)
    }

    /// Wakes the first request of each line. Call it after a request has ended.
    pub(crate) fn release(&self) {
        if self.waiting() > 0 {
            self.released.notify_waiters();
        }
    }

    /// Waits until the request is first in `line` and `acquire` succeeds. The time that it has `waited` before counts towards
    /// the timeout. Dropping the future gives up the place.
    ///
    /// # Errors
    ///
    /// If the queue is full or the timeout expires.
    pub(crate) async fn wait<T>(
        &self,
        line: &WaitList,
        waited: Duration,
        mut acquire: impl FnMut() -> Option<T>,
    ) -> Result<T, Failure> {
        let _in_queue = Waiting::new(&self.waiting, self.size).ok_or(FULL)?;
        let _in_line = Waiting::new(&line.waiting, usize::MAX);
        let acquired = async {
            let _front = line.front.lock().await;
            loop {
                let released = self.released.notified();
                if let Some(acquired) = acquire() {
                    return acquired;
                }
                let _ = tokio::time::timeout(POLL_INTERVAL, released).await;
            }
        };
        tokio::time::timeout(self.timeout.saturating_sub(waited), acquired).await.map_err(|_| EXPIRED)
    }
}
