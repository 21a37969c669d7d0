//! Memory that all workers draw from, without a lock.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

pub(crate) struct Quota {
    limit: usize,
    free: AtomicUsize,
}

/// Returns its bytes to the quota when it is dropped.
pub(crate) struct Reservation {
    quota: Arc<Quota>,
    bytes: usize,
}

impl Quota {
    pub(crate) fn new(limit: usize) -> Arc<Quota> {
        Arc::new(Quota { limit, free: AtomicUsize::new(limit) })
    }

    pub(crate) fn limit(&self) -> usize {
        self.limit
    }

    /// `None` unless `headroom` bytes would remain free.
    pub(crate) fn reserve(self: &Arc<Self>, bytes: usize, headroom: usize) -> Option<Reservation> {
        self.free.try_update(Relaxed, Relaxed, |free| free.checked_sub(bytes).filter(|left| *left >= headroom)).ok()?;
        Some(Reservation { quota: self.clone(), bytes })
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.quota.free.fetch_add(self.bytes, Relaxed);
    }
}
