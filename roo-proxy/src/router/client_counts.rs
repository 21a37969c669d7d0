//! The requests in flight of each client of one rule: a bounded, lock-free table that all workers share.
//!
//! A slot is one word, with a part of the hash of a client's key and the client's count. A slot whose count is 0 is free.
//! If the client's bucket has no free slot, the table grows by a larger tier. Two workers may insert one client into two
//! slots at once, so a client's count is the sum of its slots.

use std::hash::BuildHasher;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::{Arc, OnceLock};

const BUCKET_SLOTS: usize = 8;

/// Buckets per tier, each a power of two. The last tier takes 4 MiB.
const TIER_BUCKETS: [usize; 4] = [16, 512, 8192, 65_536];

/// The low bits of a slot are the count. The same bits of a hash choose the bucket, and the others are the client's tag.
const COUNT_MASK: u64 = (1 << 24) - 1;

#[derive(Default)]
pub(crate) struct ClientCounts {
    /// Random, so that a client cannot aim at another client's bucket.
    hasher: foldhash::quality::RandomState,
    tiers: [OnceLock<Box<[AtomicU64]>>; TIER_BUCKETS.len()],
}

/// Counts one request until it is dropped.
pub(crate) struct ClientPermit {
    counts: Arc<ClientCounts>,
    /// `None` if the table had no room for the client.
    place: Option<Place>,
}

#[derive(Clone, Copy)]
struct Place {
    tier: usize,
    index: usize,
}

impl ClientCounts {
    /// `None` if the client with this key has `max` requests in flight.
    pub(crate) fn try_acquire(self: &Arc<Self>, key: u64, max: u32) -> Option<ClientPermit> {
        let hash = self.hasher.hash_one(key);
        let max = u64::from(max).min(COUNT_MASK);

        loop {
            // Only hundreds of thousands of simultaneous clients fill the table. They must not lock out further clients.
            let Some((place, word)) = self.slot_for(hash) else {
                return Some(ClientPermit { counts: self.clone(), place: None });
            };
            let count = word & COUNT_MASK;
            if count >= max {
                return None;
            }

            let next = tag(hash) | (count + 1);
            if self.slot(place).compare_exchange(word, next, SeqCst, SeqCst).is_ok() {
                let permit = ClientPermit { counts: self.clone(), place: Some(place) };
                return (self.count(hash) <= max).then_some(permit);
            }
        }
    }

    /// The client's slot, or else a free slot, with its content.
    fn slot_for(&self, hash: u64) -> Option<(Place, u64)> {
        loop {
            let own = self.slots(hash).find(|(_, word)| tag(*word) == tag(hash));
            let found = own.or_else(|| self.slots(hash).find(|(_, word)| word & COUNT_MASK == 0));
            if found.is_some() {
                return found;
            }

            let tier = self.tiers.iter().position(|tier| tier.get().is_none())?;
            // Not `get_or_init`, which would make other workers wait for the allocation.
            let _ = self.tiers[tier].set((0..TIER_BUCKETS[tier] * BUCKET_SLOTS).map(|_| AtomicU64::new(0)).collect());
        }
    }

    fn count(&self, hash: u64) -> u64 {
        self.slots(hash).filter(|(_, word)| tag(*word) == tag(hash)).map(|(_, word)| word & COUNT_MASK).sum()
    }

    /// The slots of the client's bucket in each tier, with their contents.
    fn slots(&self, hash: u64) -> impl Iterator<Item = (Place, u64)> {
        let tiers = self.tiers.iter().map_while(OnceLock::get).enumerate();
        tiers.flat_map(move |(tier, slots)| {
            let first = (hash as usize % TIER_BUCKETS[tier]) * BUCKET_SLOTS;
            (first..first + BUCKET_SLOTS).map(move |index| (Place { tier, index }, slots[index].load(SeqCst)))
        })
    }

    fn slot(&self, place: Place) -> &AtomicU64 {
        &self.tiers[place.tier].get().expect("a place is in a tier that exists")[place.index]
    }
}

fn tag(word: u64) -> u64 {
    word & !COUNT_MASK
}

impl Drop for ClientPermit {
    fn drop(&mut self) {
        if let Some(place) = self.place {
            self.counts.slot(place).fetch_sub(1, SeqCst);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::AtomicU32;

    use super::*;

    fn tiers(counts: &ClientCounts) -> usize {
        counts.tiers.iter().filter_map(OnceLock::get).count()
    }

    #[test]
    fn many_clients_each_have_their_own_count() {
        let counts = Arc::new(ClientCounts::default());
        let permits: Vec<_> = (0..5000).flat_map(|key| [key; 3]).filter_map(|key| counts.try_acquire(key, 2)).collect();
        assert_eq!(permits.len(), 2 * 5000);

        drop(permits);
        assert!((0..5000).all(|key| counts.try_acquire(key, 1).is_some()));
    }

    #[test]
    fn clients_whose_requests_have_ended_take_no_memory() {
        let counts = Arc::new(ClientCounts::default());
        assert!((0..50_000).all(|key| counts.try_acquire(key, 1).is_some()));
        assert_eq!(tiers(&counts), 1);
    }

    #[test]
    fn a_full_table_admits_further_clients_and_grows_no_more() {
        let counts = Arc::new(ClientCounts::default());
        for (tier, buckets) in counts.tiers.iter().zip(TIER_BUCKETS) {
            tier.get_or_init(|| (0..buckets * BUCKET_SLOTS).map(|_| AtomicU64::new(1)).collect());
        }
        assert!(counts.try_acquire(7, 1).is_some_and(|permit| permit.place.is_none()));
    }

    #[test]
    fn workers_together_never_exceed_the_limit() {
        let counts = Arc::new(ClientCounts::default());
        let admitted = AtomicU32::new(0);
        std::thread::scope(|scope| {
            for _ in 0..4 {
                scope.spawn(|| {
                    for _permit in (0..20_000).filter_map(|_| counts.try_acquire(7, 2)) {
                        assert!(admitted.fetch_add(1, SeqCst) < 2);
                        admitted.fetch_sub(1, SeqCst);
                    }
                });
            }
        });
        assert_eq!(counts.count(counts.hasher.hash_one(7_u64)), 0);
    }
}
