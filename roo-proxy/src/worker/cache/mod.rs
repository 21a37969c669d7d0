//! The storage of the response cache, which all workers share. `pipeline::policies::cache` decides what goes in.
//!
//! Each URL has a [`Resource`], whose ID starts the keys of its responses. Removing the resource therefore invalidates all
//! variants, and the fetches in flight. Responses that no key leads to any more are evicted like any unused one.
//!
//! A resource joins the stored items with its first response, so URLs that are never stored evict no response.

mod copies;
mod fetch;
mod memory;
mod purge;

use std::collections::HashMap;
use std::sync::atomic::Ordering::{Relaxed, SeqCst};
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use arc_swap::ArcSwap;
use bytes::Bytes;
use http::{HeaderMap, HeaderName, StatusCode};
use moka::policy::EvictionPolicy;
use parking_lot::Mutex;
use tokio::time::Instant;

pub(crate) use self::copies::{BodyKey, CompressedCopy, Copies, CopyKey};
pub(crate) use self::fetch::{Fetch, Fetches, Progress, Stage};
pub(crate) use self::memory::{Buffer, Charge};
pub use self::purge::CachePurge;
pub(crate) use self::purge::{Labels, Purges};
use crate::message::cache_status::CacheStatus;
use crate::upstream::instance::Instance;

/// An estimate of the structures around each item.
const ITEM_BYTES: usize = 512;

/// The same for each header and tag.
const FIELD_BYTES: usize = 160;

/// The weight of the cache's whole limit. moka cannot change its capacity, so items are weighed as parts of the limit.
const WHOLE_WEIGHT: u64 = 1 << 31;

pub(crate) type Key = Arc<[u8]>;

type Items = moka::sync::Cache<Key, Arc<Item>>;

/// One URL.
pub(crate) struct Resource {
    pub(crate) id: u64,
    /// The request headers that its responses have varied by.
    pub(crate) vary: ArcSwap<Vec<HeaderName>>,
    /// For each audience, set if its last response could not be shared. Only misses read it.
    pub(crate) hit_for_miss: Mutex<[Option<HitForMiss>; 4]>,
    is_invalidated: AtomicBool,
}

#[derive(Clone, Copy)]
pub(crate) struct HitForMiss {
    pub(crate) reason: CacheStatus,
    /// Until then, requests are not changed to fill the cache.
    pub(crate) until: Instant,
}

/// How long a response may be used.
#[derive(Clone, Copy, Default)]
pub(crate) struct Freshness {
    pub(crate) lifetime: Duration,
    /// Whether the lifetime is `cache.ttl`, of which `lifetime` is then only the limit.
    pub(crate) needs_ttl: bool,
    pub(crate) initial_age: Duration,
    /// These two count from the end of `lifetime`.
    pub(crate) stale_while_revalidate: Duration,
    /// `None` leaves it to `cache.stale`.
    pub(crate) stale_if_error: Option<Duration>,
    /// Whether personal requests may share it.
    pub(crate) is_public: bool,
}

/// An upstream's response before the response phase, without its body.
pub(crate) struct Head {
    pub(crate) key: Key,
    /// The request headers in `key`.
    pub(crate) vary: Arc<Vec<HeaderName>>,
    pub(crate) status: StatusCode,
    pub(crate) headers: HeaderMap,
    pub(crate) spellings: Option<crate::codec::Spellings>,
    pub(crate) instance: Option<Arc<Instance>>,
    /// The `source` of its route.
    pub(crate) source: Option<String>,
    /// The version of the application that made it, and PHP's resolved root.
    pub(crate) version: u64,
    pub(crate) root: Option<String>,
    pub(crate) freshness: Freshness,
    pub(crate) received: Instant,
    /// Stays the same when the response is revalidated.
    pub(crate) body_id: u64,
    pub(crate) labels: Labels,
}

impl Head {
    pub(crate) fn age(&self) -> Duration {
        self.freshness.initial_age + self.received.elapsed()
    }

    fn bytes(&self) -> usize {
        let headers: usize = self.headers.iter().map(|(name, value)| name.as_str().len() + value.len()).sum();
        let spellings = self.spellings.as_ref().map_or(0, |spellings| spellings.bytes());
        ITEM_BYTES + headers + spellings + FIELD_BYTES * self.headers.len() + self.labels.bytes()
    }
}

#[derive(Clone)]
pub(crate) struct Stored {
    pub(crate) head: Arc<Head>,
    pub(crate) body: Bytes,
}

enum Value {
    Resource(Arc<Resource>),
    Response(Stored),
    Copy(Arc<CompressedCopy>),
}

struct Item {
    value: Value,
    weight: u32,
    /// For all but the body, which has its own.
    _charge: Charge,
}

#[derive(Default)]
pub(crate) struct Cache {
    bytes_max: AtomicU64,
    used: Arc<AtomicU64>,
    /// Created by the first request.
    items: OnceLock<Items>,
    /// The resources of recent misses.
    recent: OnceLock<Items>,
    pub(crate) copies: Copies,
    next_id: AtomicU64,
    pub(crate) purges: Purges,
    pub(crate) fetches: Arc<Fetches>,
    /// By scaled service, the versions that it would start.
    pub(crate) next_versions: ArcSwap<HashMap<String, Vec<u64>>>,
    /// Rises after those or the service table have changed.
    pub(crate) versions_generation: AtomicU64,
}

impl Cache {
    pub(crate) fn new(bytes_max: u64) -> Cache {
        Cache { bytes_max: AtomicU64::new(bytes_max), ..Cache::default() }
    }

    pub(crate) fn bytes_max(&self) -> u64 {
        self.bytes_max.load(Relaxed)
    }

    /// A lower limit empties the cache, because the stored items would weigh too little. Blocks while it does.
    pub(crate) fn set_bytes_max(&self, bytes_max: u64) {
        if self.bytes_max.swap(bytes_max, Relaxed) <= bytes_max {
            return;
        }

        for items in [&self.items, &self.recent, &self.copies.items].into_iter().filter_map(OnceLock::get) {
            items.iter().for_each(|(key, _)| items.invalidate(&*key));
            // moka frees a removed item a few maintenance rounds later.
            (0..memory::COLLECTIONS_MAX).for_each(|_| items.run_pending_tasks());
        }
    }

    /// The part of [`WHOLE_WEIGHT`] that so many bytes take.
    fn weight(&self, bytes: usize) -> u32 {
        let weight = (bytes as u128 * u128::from(WHOLE_WEIGHT)).div_ceil(self.bytes_max().max(1).into());
        u32::try_from(weight).unwrap_or(u32::MAX)
    }

    pub(crate) fn used_bytes(&self) -> u64 {
        self.used.load(Relaxed)
    }

    /// The last quarter is for bodies that are arriving, and for evicted ones that clients still read. While those leave
    /// room, it also has the [copies] of repeated bodies.
    fn stored_bytes_max(&self) -> u64 {
        self.bytes_max() / 4 * 3
    }

    fn items(&self) -> &Items {
        self.items.get_or_init(|| new_items(WHOLE_WEIGHT / 32 * 23))
    }

    fn recent(&self) -> &Items {
        self.recent.get_or_init(|| new_items(WHOLE_WEIGHT / 32))
    }

    pub(crate) fn next_id(&self) -> u64 {
        self.next_id.fetch_add(1, Relaxed)
    }

    /// `None` if the URL has none yet, and there is no memory for it.
    pub(crate) fn resource(&self, host: &str, path: &str) -> Option<Arc<Resource>> {
        let key = resource_key(host, path);
        let item = match self.items().get(&key[..]).or_else(|| self.recent().get(&key[..])) {
            Some(item) => item,
            None => {
                let (id, (vary, hit_for_miss, is_invalidated)) = (self.next_id(), Default::default());
                let resource = Resource { id, vary, hit_for_miss, is_invalidated };
                let value = Value::Resource(Arc::new(resource));
                let item = self.item(value, key.len() + ITEM_BYTES / 2, 0)?;
                self.recent().get_with(key.into(), || item)
            }
        };
        if let Value::Resource(resource) = &item.value { Some(resource.clone()) } else { None }
    }

    pub(crate) fn invalidate(&self, host: &str, path: &str) {
        let key = resource_key(host, path);
        for items in [self.recent(), self.items()] {
            if let Some(Value::Resource(resource)) = items.remove(&key[..]).as_ref().map(|item| &item.value) {
                resource.is_invalidated.store(true, SeqCst);
            }
        }
    }

    pub(crate) fn remove(&self, key: &[u8]) {
        self.items().invalidate(key);
    }

    /// The response under `key`, fresh or not, unless it was purged.
    pub(crate) fn response(&self, key: &[u8]) -> Option<Stored> {
        let item = self.items().get(key)?;
        let Value::Response(stored) = &item.value else { return None };
        (!self.purges.cover(&stored.head.labels)).then(|| stored.clone())
    }

    pub(crate) fn store(&self, resource: &Arc<Resource>, stored: Stored) {
        let labels = &stored.head.labels;
        if self.purges.cover(labels) || resource.is_invalidated.load(SeqCst) {
            return;
        }
        let url = Key::from(resource_key(labels.host.as_str(), &labels.path));
        if !self.items().contains_key(&url) {
            self.insert(url.clone(), Value::Resource(resource.clone()), ITEM_BYTES / 2, 0);
            // An invalidation on another worker may have missed that.
            if resource.is_invalidated.load(SeqCst) {
                self.remove(&url);
            }
        }
        let (key, bytes, body_bytes) = (stored.head.key.clone(), stored.head.bytes(), stored.body.len());
        self.insert(key, Value::Response(stored), bytes, body_bytes);
    }

    fn insert(&self, key: Key, value: Value, bytes: usize, body_bytes: usize) {
        let Some(item) = self.item(value, key.len() + bytes, body_bytes) else { return };
        self.items().insert(key, item);
        // By itself moka evicts only after a number of writes, whatever their size.
        if self.used_bytes() > self.stored_bytes_max() {
            self.items().run_pending_tasks();
        }
    }

    fn item(&self, value: Value, bytes: usize, body_bytes: usize) -> Option<Arc<Item>> {
        let weight = self.weight(ITEM_BYTES + bytes + body_bytes);
        let mut charge = Charge::new(self);
        charge.grow(self, ITEM_BYTES + bytes).then(|| Arc::new(Item { value, weight, _charge: charge }))
    }
}

fn new_items(weight_max: u64) -> Items {
    let builder = Items::builder().max_capacity(weight_max).weigher(|_, item| item.weight);
    builder.eviction_policy(EvictionPolicy::lru()).build()
}

/// The start of the keys of a resource's responses.
pub(crate) fn response_key(resource: &Resource) -> Vec<u8> {
    let mut key = Vec::with_capacity(192);
    key.push(b'r');
    key.extend(resource.id.to_le_bytes());
    key
}

fn resource_key(host: &str, path: &str) -> Vec<u8> {
    let mut key = Vec::with_capacity(host.len() + path.len() + 2);
    key.push(b'u');
    key.extend(host.as_bytes());
    key.push(b' ');
    key.extend(path.as_bytes());
    key
}
