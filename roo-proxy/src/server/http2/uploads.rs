//! Large uploads where many are connected: only who sends one gets much room for it, and only so many at a time.

use std::cell::Cell;
use std::rc::Rc;

use super::connection::CROWDED_WINDOW_BYTES;

/// By this the exchanges of a connection tell it that a large body moves.
#[derive(Debug, Default)]
pub(super) struct Uploads(Cell<bool>);

impl Uploads {
    /// So many bytes of one body were taken so far. It is large if its client could not send as much at first.
    pub(super) fn took(&self, bytes: u64) {
        if bytes > u64::from(CROWDED_WINDOW_BYTES.0) {
            self.0.set(true);
        }
    }

    /// Whether any of a large body was taken since this was asked last.
    pub(super) fn have_moved(&self) -> bool {
        self.0.take()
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
