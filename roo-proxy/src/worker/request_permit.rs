//! A request's place in `max_in_flight_per_client`.
//!
//! The place is held until the exchange ends. For HTTP/1 that is too late in two cases, so the connection gives it up earlier:
//!
//! - The client has its last byte before the exchange ends, and its next request may reach another worker first.
//! - A client that has closed its side has usually left, but Roo learns that only when it sends something.

use std::cell::RefCell;
use std::rc::{Rc, Weak};
use std::sync::Arc;

use crate::router::client_counts::{ClientCounts, ClientPermit};

/// Counts one request until it is dropped, unless its connection gives the place up.
pub(crate) struct RequestPermit {
    counts: Arc<ClientCounts>,
    client: u64,
    max: u32,
    /// `None` while the request does not count.
    place: RefCell<Option<ClientPermit>>,
}

/// A connection's reference to the permit of its latest request. Without such a permit, all methods do nothing.
#[derive(Default)]
pub(crate) struct LatestPermit(RefCell<Weak<RequestPermit>>);

impl LatestPermit {
    /// `None` if the client with this key has `max` requests in flight.
    pub(crate) fn try_acquire(&self, counts: &Arc<ClientCounts>, client: u64, max: u32) -> Option<Rc<RequestPermit>> {
        let place = counts.try_acquire(client, max)?;
        let permit = Rc::new(RequestPermit { counts: counts.clone(), client, max, place: RefCell::new(Some(place)) });
        self.0.replace(Rc::downgrade(&permit));
        Some(permit)
    }

    #[inline(always)]
    pub(crate) fn is_held(&self) -> bool {
        self.0.borrow().strong_count() > 0
    }

    /// The request stops counting, until [`resume`](Self::resume).
    #[inline(always)]
    pub(crate) fn pause(&self) {
        if let Some(permit) = self.0.borrow().upgrade() {
            permit.place.take();
        }
    }

    /// A paused request counts again. `false` if other requests have brought its client to the limit meanwhile.
    #[inline(always)]
    pub(crate) fn resume(&self) -> bool {
        let Some(permit) = self.0.borrow().upgrade() else { return true };
        let mut place = permit.place.borrow_mut();
        if place.is_none() {
            *place = permit.counts.try_acquire(permit.client, permit.max);
        }
        place.is_some()
    }

    /// The request stops counting for good.
    #[inline(always)]
    pub(crate) fn release(&self) {
        if self.is_held() {
            self.pause();
            self.0.take();
        }
    }
}
