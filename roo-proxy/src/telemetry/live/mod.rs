//! What one worker keeps in memory for `roo tail` and `roo top`. All of it is bounded, and none is shared.
//!
//! Without a tail, a successful request costs one random number unless it is sampled. Readers ask the worker by an inquiry.

mod failures;
mod request;
mod sample;
mod tails;

use std::cell::RefCell;

use tokio::time::Instant;

use failures::Failures;
pub use request::RequestView;
pub(crate) use request::{Finished, Outcome};
pub(crate) use sample::Reservoir;
pub use sample::{RequestSample, SampledRequest};
use tails::Tails;
pub use tails::{RequestFilter, TailBatch};

pub(crate) struct LiveRequests {
    pub(crate) reservoir: Reservoir,
    pub(crate) tails: Tails,
    /// Kept apart, so that a scan for missing pages evicts no server error.
    client_errors: RefCell<Failures>,
    server_errors: RefCell<Failures>,
}

impl LiveRequests {
    pub(crate) fn new() -> Self {
        Self {
            reservoir: Reservoir::new(Instant::now()),
            tails: Tails::default(),
            client_errors: RefCell::default(),
            server_errors: RefCell::default(),
        }
    }

    /// Records a request. `slot` is its place in the sample, if it has one.
    pub(crate) fn add(&self, request: &Finished<'_>, slot: Option<usize>) {
        if let Some(slot) = slot {
            self.reservoir.put(slot, request.sampled());
        }
        match request.outcome() {
            Outcome::Success => {}
            Outcome::ClientError => self.client_errors.borrow_mut().add(request),
            Outcome::ServerError => self.server_errors.borrow_mut().add(request),
        }
        self.tails.add(request);
    }

    /// The requests of a tail since its last call. A new tail, and a call without one, get the recent failures.
    pub(crate) fn read(&self, tail: Option<u64>, filter: &RequestFilter) -> TailBatch {
        tail.and_then(|id| self.tails.take(id, filter, Instant::now())).unwrap_or_else(|| {
            let (client, server) = (self.client_errors.borrow(), self.server_errors.borrow());
            let failures = client.iter().chain(server.iter());
            let selected =
                failures.filter(|view| filter(view.rule.as_deref(), view.client, view.status, view.duration));
            TailBatch { requests: selected.cloned().collect(), dropped: 0, is_start: true }
        })
    }

    /// To be called about once a second.
    pub(crate) fn tick(&self) {
        let now = Instant::now();
        self.reservoir.tick(now);
        self.tails.expire(now);
        self.client_errors.borrow_mut().tick();
        self.server_errors.borrow_mut().tick();
    }
}
