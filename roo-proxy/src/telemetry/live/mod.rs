//! What one worker keeps in memory for `roo tail` and `roo top`. All of it is bounded, and none is shared.
//!
//! Without a tail, a successful request costs one random number unless it is sampled. Readers ask the worker by an inquiry.
//! Failed and slow requests go to the node's record instead (`recorder`).

mod path_tokens;
mod recorder;
mod request;
mod sample;
mod tails;

use std::cell::RefCell;

use tokio::time::Instant;

pub(crate) use recorder::RecordQueue;
use recorder::Recorder;
pub use recorder::{LeftOut, Recorded};
pub use request::RequestView;
pub(crate) use request::{Finished, SLOW_AFTER};
pub(crate) use sample::Reservoir;
pub use sample::{RequestSample, SampledRequest};
use tails::Tails;
pub use tails::{RequestFilter, TailBatch};

use crate::config::address_mask::AddressMask;

pub(crate) struct LiveRequests {
    pub(crate) reservoir: Reservoir,
    pub(crate) tails: Tails,
    /// `None` if the record is off.
    recorder: RefCell<Option<Recorder>>,
}

impl LiveRequests {
    pub(crate) fn new() -> Self {
        Self { reservoir: Reservoir::new(Instant::now()), tails: Tails::default(), recorder: RefCell::default() }
    }

    /// Passes failed and slow requests to `queue` from now on, with their addresses masked. `None` turns that off.
    pub(crate) fn set_record(&self, queue: &RecordQueue, mask: Option<AddressMask>) {
        self.recorder.replace(mask.map(|mask| queue.recorder(mask)));
    }

    /// Records a request. `slot` is its place in the sample, if it has one.
    pub(crate) fn add(&self, request: &Finished<'_>, slot: Option<usize>) {
        if let Some(slot) = slot {
            self.reservoir.put(slot, request.sampled());
        }
        if let Some(recorder) = &*self.recorder.borrow()
            && request.belongs_in_record()
        {
            recorder.add(request);
        }
        self.tails.add(request);
    }

    /// The requests of a tail since its last call. The first call starts the tail.
    pub(crate) fn read(&self, tail: u64, filter: &RequestFilter) -> TailBatch {
        self.tails.take(tail, filter, Instant::now()).unwrap_or(TailBatch { is_start: true, ..TailBatch::default() })
    }

    /// Whether something is counted in ticks, so that they must not be suspended.
    pub(crate) fn needs_ticks(&self) -> bool {
        self.recorder.borrow().as_ref().is_some_and(Recorder::is_refilling)
    }

    /// To be called about once a second.
    pub(crate) fn tick(&self) {
        let now = Instant::now();
        self.reservoir.tick(now);
        self.tails.expire(now);
        if let Some(recorder) = &*self.recorder.borrow() {
            recorder.tick();
        }
    }
}
