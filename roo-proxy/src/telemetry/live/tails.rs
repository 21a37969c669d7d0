//! The readers that follow requests. Each has a bounded queue, which it empties by polling.

use std::cell::{Cell, RefCell};
use std::mem::take;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use super::{Finished, RequestView};

/// A further tail replaces the one that was polled least recently.
const TAILS_MAX: usize = 16;
const QUEUE_MAX: usize = 512;
/// A tail that is not polled for this long ends.
const IDLE_TIMEOUT: Duration = Duration::from_secs(60);

/// Selects requests by their rule, client, status and duration. It runs on the request path, so it must not block.
pub type RequestFilter = Arc<dyn Fn(Option<&str>, IpAddr, u16, Duration) -> bool + Send + Sync>;

/// What one poll of a tail returns.
#[derive(Debug, Default)]
pub struct TailBatch {
    /// In no particular order.
    pub requests: Vec<RequestView>,
    /// Selected requests that did not fit into the queue.
    pub dropped: u64,
    /// Whether the tail is new or had ended, so that earlier requests are missing.
    pub is_start: bool,
}

#[derive(Default)]
pub(crate) struct Tails {
    all: RefCell<Vec<Tail>>,
    is_any: Cell<bool>,
}

struct Tail {
    id: u64,
    filter: RequestFilter,
    pending: TailBatch,
    polled: Instant,
}

impl Tails {
    #[inline(always)]
    pub(crate) fn is_any(&self) -> bool {
        self.is_any.get()
    }

    pub(super) fn add(&self, request: &Finished<'_>) {
        if !self.is_any() {
            return;
        }
        let rule = request.rule().map(|rule| &**rule);
        let client = (request.client)();

        let is_selected = |tail: &&mut Tail| (tail.filter)(rule, client, request.status, request.duration);
        for tail in self.all.borrow_mut().iter_mut().filter(is_selected) {
            if tail.pending.requests.len() < QUEUE_MAX {
                tail.pending.requests.push(request.view());
            } else {
                tail.pending.dropped += 1;
            }
        }
    }

    /// Empties the queue of a tail. If there is no such tail, starts it and returns `None`.
    pub(super) fn take(&self, id: u64, filter: &RequestFilter, now: Instant) -> Option<TailBatch> {
        let mut all = self.all.borrow_mut();
        if let Some(tail) = all.iter_mut().find(|tail| tail.id == id) {
            tail.polled = now;
            return Some(take(&mut tail.pending));
        }
        all.sort_by_key(|tail| std::cmp::Reverse(tail.polled));
        all.truncate(TAILS_MAX - 1);
        all.push(Tail { id, filter: filter.clone(), pending: TailBatch::default(), polled: now });
        self.is_any.set(true);
        None
    }

    pub(super) fn expire(&self, now: Instant) {
        let mut all = self.all.borrow_mut();
        all.retain(|tail| now.duration_since(tail.polled) < IDLE_TIMEOUT);
        self.is_any.set(!all.is_empty());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn idle_tails_end_and_their_number_is_bounded() {
        let (tails, start) = (Tails::default(), Instant::now());
        let filter: RequestFilter = Arc::new(|_, _, _, _| true);
        let at = |seconds| start + Duration::from_secs(seconds);
        for id in 0..=TAILS_MAX as u64 {
            assert!(tails.take(id, &filter, at(id)).is_none());
        }
        assert!(tails.take(1, &filter, at(30)).is_some());
        assert!(tails.all.borrow().iter().all(|tail| tail.id != 0));
        tails.expire(at(89));
        assert!(tails.is_any() && tails.all.borrow().len() == 1);
        tails.expire(at(90));
        assert!(!tails.is_any());
    }
}
