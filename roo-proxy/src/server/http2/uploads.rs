//! Large uploads. Among many clients only a few connections get the usual window, and a distant client gets a larger one.

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use tokio::sync::Notify;

use super::connection::{BODY_WINDOW_BYTES, CROWDED_WINDOW_BYTES};
use crate::net::h2_window::ReadRate;

/// By this the exchanges of a connection tell it that a large body moves.
#[derive(Debug, Default)]
pub(super) struct Uploads {
    have_moved: Cell<bool>,
    /// Asks for the ping that measures the round trip.
    pub(super) ping_wanted: Notify,
    /// `None` until the first large body, and zero until the ping is acknowledged.
    pub(super) round_trip: Cell<Option<Duration>>,
    read_rate: ReadRate,
    should_grow: Cell<bool>,
    doublings: Cell<u32>,
}

impl Uploads {
    /// So many bytes of one body were taken so far. It is large if its client could not send as much at first.
    pub(super) fn took(&self, bytes: u64) {
        if bytes > u64::from(CROWDED_WINDOW_BYTES.0) {
            self.have_moved.set(true);
            if self.round_trip.get().is_none() {
                self.round_trip.set(Some(Duration::ZERO));
                self.ping_wanted.notify_one();
            }
        }
    }

    /// A reader has taken `bytes` of any body.
    pub(super) fn record_read(&self, bytes: usize) {
        if self.round_trip.get().is_some_and(|round_trip| self.read_rate.record(bytes, self.window(), round_trip)) {
            self.should_grow.set(true);
        }
    }

    /// Whether the window has limited an upload since this was asked last.
    pub(super) fn should_grow(&self) -> bool {
        self.should_grow.take()
    }

    /// The window of each body, unless many clients are connected.
    pub(super) fn window(&self) -> u32 {
        BODY_WINDOW_BYTES << self.doublings.get()
    }

    pub(super) fn double_window(&self) {
        self.doublings.update(|doublings| doublings + 1);
    }

    /// Whether any of a large body was taken since this was asked last.
    pub(super) fn have_moved(&self) -> bool {
        self.have_moved.take()
    }
}

/// Places of all workers together. With 6 MiB each they stand for 384 MiB.
const PLACES_MAX: usize = 64;

/// Held by a connection that has much room although many are connected.
pub(crate) struct Place {
    _held: Rc<()>,
}

impl Place {
    /// One of a worker's `places`, if any is free. Each of the `workers` has as many.
    pub(crate) fn take(places: &Rc<()>, workers: usize) -> Option<Place> {
        let taken = Rc::strong_count(places) - 1;
        (taken < PLACES_MAX.div_ceil(workers)).then(|| Place { _held: places.clone() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn places_are_bounded_and_given_back() {
        let places = Rc::new(());
        for _ in 0..2 {
            let taken: Vec<Place> = (0..1_000).filter_map(|_| Place::take(&places, 4)).collect();
            assert_eq!(taken.len(), 16);
        }
    }
}
