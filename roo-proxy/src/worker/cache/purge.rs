//! Purges. Each is only added to a list; a response is compared with the new ones when it is stored or used.

use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::{Acquire, Relaxed, Release};

use arc_swap::ArcSwap;
use percent_encoding::percent_decode_str;
use roo_route::{HostName, HostPattern, WildcardDepth};

use super::FIELD_BYTES;

/// A response that was not used during this many purges counts as purged.
const KEPT_MAX: usize = 1024;

/// The cached responses that meet all of its conditions. The default covers all.
#[derive(Clone, Debug, Default)]
pub struct CachePurge {
    /// The host of the request, or that of its rule.
    pub host: Option<HostPattern>,
    /// The start of the path and query that the client sent.
    pub prefix: String,
    /// Whether `prefix` is the whole path. If it has no query, it covers the path with any query.
    pub exact: bool,
    /// One of the tags in `Cache-Tag` or `Surrogate-Key`.
    pub tag: Option<String>,
    /// The keys of the rules whose responses are meant.
    pub rules: Option<Vec<String>>,
}

/// What purges select a response by.
pub(crate) struct Labels {
    pub(crate) host: HostName,
    pub(crate) rule_host: Option<HostPattern>,
    pub(crate) rule: Arc<str>,
    pub(crate) path: Box<str>,
    /// Separated by commas or spaces.
    pub(crate) tags: Box<[u8]>,
    /// The number of purges that are known not to cover it. At first, those before its fetch began.
    pub(crate) checked: AtomicU64,
}

impl Labels {
    pub(super) fn bytes(&self) -> usize {
        FIELD_BYTES + 2 * self.host.as_str().len() + self.path.len() + self.tags.len()
    }
}

impl CachePurge {
    fn covers(&self, labels: &Labels) -> bool {
        let is_host = |host: &HostPattern| {
            host.contains(&HostPattern::Exact(labels.host.clone()), WildcardDepth::OneLabel)
                || labels.rule_host.as_ref() == Some(host)
        };
        let has_tag = |tag: &String| labels.tags.split(|byte| b", \t".contains(byte)).any(|own| own == tag.as_bytes());
        let ignores_query = self.exact && !self.prefix.contains('?');
        let cut = labels.path.split_once('?').filter(|_| ignores_query);
        let mut path = percent_decode_str(cut.map_or(&labels.path, |(path, _)| path));
        self.host.as_ref().is_none_or(is_host)
            && percent_decode_str(&self.prefix).all(|byte| path.next() == Some(byte))
            && (!self.exact || path.next().is_none())
            && self.tag.as_ref().is_none_or(has_tag)
            && self.rules.as_ref().is_none_or(|rules| rules.iter().any(|rule| **rule == *labels.rule))
    }
}

#[derive(Default)]
pub(crate) struct Purges {
    count: AtomicU64,
    /// The count, and the latest purges with the newest last.
    latest: ArcSwap<(u64, Vec<Arc<CachePurge>>)>,
}

impl Purges {
    pub(crate) fn count(&self) -> u64 {
        self.count.load(Acquire)
    }

    pub(crate) fn add(&self, purge: CachePurge) {
        let purge = Arc::new(purge);
        let before = self.latest.rcu(|latest| {
            let kept = &latest.1[latest.1.len().saturating_sub(KEPT_MAX - 1)..];
            (latest.0 + 1, kept.iter().chain([&purge]).cloned().collect::<Vec<_>>())
        });
        self.count.fetch_max(before.0 + 1, Release);
    }

    pub(crate) fn cover(&self, labels: &Labels) -> bool {
        let checked = labels.checked.load(Relaxed);
        if checked >= self.count() {
            return false;
        }
        let latest = self.latest.load();
        let (count, purges) = (latest.0, &latest.1);
        let Some(first) = purges.len().checked_sub((count - checked) as usize) else { return true };
        let is_covered = purges[first..].iter().any(|purge| purge.covers(labels));
        if !is_covered {
            labels.checked.store(count, Relaxed);
        }
        is_covered
    }
}
