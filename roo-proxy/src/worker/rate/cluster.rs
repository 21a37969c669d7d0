//! Rate limits with `scope: cluster`. Each node decides alone, and also counts what the other nodes report.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use roo_route::policy::LimitScope;
use serde::{Deserialize, Serialize};
use tokio::sync::Notify;

use super::{Limiter, Rate};
use crate::map::Map;

/// How often a node reports what it has admitted.
pub(super) const REPORT_INTERVAL: Duration = Duration::from_millis(100);

/// Most keys in one [`RateUsage`], which keeps it below 128 KiB.
const USAGE_KEYS_MAX: usize = 8192;

/// Identifies a limit on all nodes.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(crate) struct LimitId {
    pub(crate) rule: String,
    /// As in the route document.
    pub(crate) by: String,
    pub(crate) rate: Rate,
}

/// The `by` of the failures that lead to automatic bans.
const FAILURES: &str = "ban";

impl LimitId {
    pub(crate) fn of_failures(rule: &str, rate: Rate) -> LimitId {
        LimitId { rule: rule.to_owned(), by: FAILURES.to_owned(), rate }
    }
}

/// Requests that one node has admitted under one cluster-wide rate limit. Nodes of different releases exchange its
/// serialized form.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RateUsage {
    limit: LimitId,
    /// By key.
    requests: Vec<(u64, u32)>,
}

/// The limiters with cluster scope that this node or another one has used.
#[derive(Default)]
pub(crate) struct ClusterLimiters {
    /// A worker locks it once per route, on the first request.
    limiters: Mutex<Map<LimitId, Arc<Limiter>>>,
    added: Notify,
}

impl ClusterLimiters {
    /// The limiter of `id`, which is created if need be.
    pub(crate) fn get(&self, id: &LimitId) -> Arc<Limiter> {
        let mut limiters = self.limiters.lock();
        if let Some(limiter) = limiters.get(id) {
            return limiter.clone();
        }
        self.added.notify_one();
        let mut limiter = Limiter::new(id.rate, LimitScope::Cluster);
        // A flood of addresses must not get another client banned.
        limiter.table.resets_evicted = id.by == FAILURES;
        limiters.entry(id.clone()).insert_entry(Arc::new(limiter)).get().clone()
    }

    /// Forgets the failures of one client, on all routes.
    pub(crate) fn forget_failures(&self, key: u64) {
        self.limiters.lock().iter().filter(|(id, _)| id.by == FAILURES).for_each(|(_, limiter)| limiter.reset(key));
    }

    /// Waits until the next report is due. Without limiters, that is never.
    pub(crate) async fn report_due(&self) {
        while self.is_empty() {
            self.added.notified().await;
        }
        tokio::time::sleep(REPORT_INTERVAL).await;
    }

    fn is_empty(&self) -> bool {
        self.limiters.lock().is_empty()
    }

    /// What was admitted since the last call. Also drops the limiters that are idle and that no route uses.
    pub(crate) fn take_usage(&self) -> Vec<RateUsage> {
        let limiters: Vec<_> = self.limiters.lock().iter().map(|(id, limiter)| (id.clone(), limiter.clone())).collect();
        let mut usage = Vec::new();
        for (id, limiter) in limiters {
            let requests = limiter.take_unreported();
            let parts = requests.chunks(USAGE_KEYS_MAX);
            usage.extend(parts.map(|part| RateUsage { limit: id.clone(), requests: part.to_vec() }));
            // One reference is the map's and one is this loop's. Others are only made under the lock.
            let is_unused = || Arc::strong_count(&limiter) == 2;
            if is_unused() && limiter.is_idle() {
                let mut limiters = self.limiters.lock();
                if is_unused() {
                    limiters.remove(&id);
                }
            }
        }
        usage
    }

    /// Counts what another node has admitted.
    pub(crate) fn add_usage(&self, usage: &RateUsage) {
        let limiter = self.get(&usage.limit);
        let now = limiter.now();
        for (key, requests) in &usage.requests {
            limiter.charge_at(*key, *requests, now);
        }
    }
}
