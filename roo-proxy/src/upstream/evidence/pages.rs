//! The pages that have failed last, and have not worked since. They tell a page that stays broken from a new outage.

use std::hash::BuildHasher;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

use foldhash::fast::FixedState;

use super::Millis;

/// The hash of a path without its query. Never zero.
#[derive(Clone, Copy)]
pub(super) struct Page(pub(super) u64);

impl Page {
    pub(super) fn of(target: &str) -> Page {
        let path = target.split_once('?').map_or(target, |(path, _)| path);
        Page(FixedState::default().hash_one(path) | 1)
    }
}

#[derive(Default)]
pub(super) struct BrokenPages([Slot; 4]);

#[derive(Default)]
struct Slot {
    page: AtomicU64,
    first_failure: AtomicU64,
    last_failure: AtomicU64,
}

impl BrokenPages {
    /// Returns since when the page has failed.
    pub(super) fn insert(&self, page: Page, now: Millis) -> Millis {
        let slot = self.find(page).unwrap_or_else(|| self.least_recent());
        if slot.page.swap(page.0, Relaxed) != page.0 {
            slot.first_failure.store(now, Relaxed);
        }
        slot.last_failure.store(now, Relaxed);
        slot.first_failure.load(Relaxed)
    }

    pub(super) fn remove(&self, page: Page) {
        // Two workers may have inserted it at once.
        for slot in self.0.iter().filter(|slot| slot.page.load(Relaxed) == page.0) {
            slot.page.store(0, Relaxed);
            slot.last_failure.store(0, Relaxed);
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.iter().all(|slot| slot.page.load(Relaxed) == 0)
    }

    pub(super) fn contains(&self, page: Page) -> bool {
        self.find(page).is_some()
    }

    fn find(&self, page: Page) -> Option<&Slot> {
        self.0.iter().find(|slot| slot.page.load(Relaxed) == page.0)
    }

    fn least_recent(&self) -> &Slot {
        self.0.iter().min_by_key(|slot| slot.last_failure.load(Relaxed)).unwrap_or(&self.0[0])
    }
}
