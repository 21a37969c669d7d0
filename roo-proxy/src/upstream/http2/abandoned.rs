//! Streams that were given up too soon to be reset at once.

use std::cell::RefCell;
use std::time::Duration;

use h2::client::ResponseFuture;
use tokio::sync::Notify;

/// The least time between a request's head and its reset. Upstreams take resets of streams that they have yet to look at
/// for an attack (CVE-2023-44487) and end the connection, those built on h2 at twenty.
pub(super) const RESET_AFTER: Duration = Duration::from_millis(100);

/// Those of one connection. They count as its exchanges until they are reset.
#[derive(Default)]
pub(super) struct Abandoned {
    streams: RefCell<Vec<ResponseFuture>>,
    added: Notify,
}

impl Abandoned {
    /// Has a stream reset in a moment, of which this is the last handle.
    pub(super) fn add(&self, response: ResponseFuture) {
        self.streams.borrow_mut().push(response);
        self.added.notify_one();
    }

    pub(super) fn len(&self) -> usize {
        self.streams.borrow().len()
    }

    /// Resets each in its time. Never ends.
    pub(super) async fn reset(&self) {
        loop {
            self.added.notified().await;
            let due = self.len();
            tokio::time::sleep(RESET_AFTER).await;
            self.streams.borrow_mut().drain(..due);
        }
    }
}
