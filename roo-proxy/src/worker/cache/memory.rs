//! Counts the cache's memory until it is freed, which for a body is when its last reader has finished.

use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

use bytes::Bytes;

use super::Cache;

/// moka frees an evicted item a few maintenance rounds later.
const COLLECTIONS_MAX: usize = 4;

/// A part of the cache's limit, returned when it is dropped.
pub(crate) struct Charge {
    used: Arc<AtomicU64>,
    bytes: u64,
}

impl Charge {
    pub(super) fn new(cache: &Cache) -> Charge {
        Charge { used: cache.used.clone(), bytes: 0 }
    }

    /// False if the limit does not allow it.
    pub(super) fn grow(&mut self, cache: &Cache, bytes: usize) -> bool {
        let bytes = bytes as u64;
        let limit = cache.bytes_max;
        for _ in 0..COLLECTIONS_MAX {
            if self.used.fetch_add(bytes, Relaxed) + bytes <= limit {
                self.bytes += bytes;
                return true;
            }
            self.used.fetch_sub(bytes, Relaxed);
            cache.items().run_pending_tasks();
            cache.recent().run_pending_tasks();
        }
        false
    }

    fn shrink_to(&mut self, bytes: u64) {
        let returned = self.bytes.saturating_sub(bytes);
        self.used.fetch_sub(returned, Relaxed);
        self.bytes -= returned;
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        self.shrink_to(0);
    }
}

/// A body that is being collected.
pub(crate) struct Buffer {
    bytes: Vec<u8>,
    bytes_max: usize,
    charge: Charge,
}

impl Buffer {
    /// `None` if there is no memory for `capacity` bytes.
    pub(crate) fn new(cache: &Cache, capacity: usize, bytes_max: usize) -> Option<Buffer> {
        let mut charge = Charge::new(cache);
        charge.grow(cache, capacity).then(|| Buffer { bytes: Vec::with_capacity(capacity), bytes_max, charge })
    }

    /// False, and nothing is added, if the body would be too large or there is no memory.
    pub(crate) fn push(&mut self, cache: &Cache, piece: &[u8]) -> bool {
        let (length, capacity) = (self.bytes.len() + piece.len(), self.bytes.capacity());
        if length > capacity {
            let wanted = length.max(2 * capacity).min(self.bytes_max);
            if length > wanted || !self.charge.grow(cache, wanted - capacity) {
                return false;
            }
            self.bytes.reserve_exact(wanted - self.bytes.len());
        }
        self.bytes.extend_from_slice(piece);
        true
    }

    pub(crate) fn freeze(mut self) -> Bytes {
        self.bytes.shrink_to_fit();
        self.charge.shrink_to(self.bytes.len() as u64);
        Bytes::from_owner(self)
    }
}

impl AsRef<[u8]> for Buffer {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}
