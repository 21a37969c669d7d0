//! The purges and the usage of the response cache.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::Ordering::Release;

use roo_route::HostPattern;
use roo_route::WildcardDepth::OneLabel;

use super::Control;
use crate::router::Entry;
use crate::services::ServiceTable;
use crate::services::versions::version;
use crate::worker::cache::CachePurge;

impl Control {
    /// The memory that the response cache uses.
    pub fn cached_bytes(&self) -> u64 {
        self.0.cache.used_bytes()
    }

    /// The rules with a cache that may have responses which a purge of `host` covers.
    pub fn cache_rules(&self, host: &HostPattern) -> Vec<Arc<str>> {
        let routes = Arc::clone(&self.0.routes.load());
        let alias = if let HostPattern::Exact(name) = host { routes.alias(name) } else { None };
        let serves =
            |own: &HostPattern| own.contains(host, OneLabel) || host.contains(own, OneLabel) || alias == Some(own);
        let is_meant = |entry: &&Arc<Entry>| entry.key.as_ref().is_some_and(|key| serves(&key.origin.host));
        routes
            .entries()
            .filter(|entry| entry.route.settings().cache.is_on())
            .filter(is_meant)
            .map(|entry| entry.origin.clone())
            .collect()
    }

    /// Each rule with a cache that has had a request, with its hits and all requests that have reached the cache.
    pub fn cache_hits(&self) -> Vec<(Arc<str>, u64, u64)> {
        let routes = Arc::clone(&self.0.routes.load());
        let counts =
            |entry: &Arc<Entry>| entry.cache_counts().map(|(hits, requests)| (entry.origin.clone(), hits, requests));
        routes.entries().filter(|entry| entry.route.settings().cache.is_on()).filter_map(counts).collect()
    }

    /// A service that is stopped or scaled to zero keeps the versions that ran last, and so its cached responses.
    pub(super) fn with_last_versions(&self, mut services: ServiceTable) -> ServiceTable {
        let (routes, previous) = (Arc::clone(&self.0.routes.load()), self.0.services.load());
        let upstreams =
            routes.entries().filter(|entry| entry.route.settings().cache.is_on()).flat_map(|it| &it.upstreams.list);
        for service in upstreams.filter_map(|upstream| upstream.service()) {
            services.versions.keep_last(service, &previous.versions);
        }
        services
    }

    /// Replaces the [versions](ServiceTable::with_versions) that scaled services would start, by their names in lower case.
    /// While such a service has no instance, only the cached responses of these versions are fresh.
    pub fn set_next_versions(&self, services: impl IntoIterator<Item = (String, Vec<String>)>) {
        let known = services.into_iter().filter(|(_, texts)| !texts.is_empty());
        let next: HashMap<String, Vec<u64>> =
            known.map(|(service, texts)| (service, texts.iter().map(String::as_str).map(version).collect())).collect();
        if **self.0.cache.next_versions.load() != next {
            self.0.cache.next_versions.store(Arc::new(next));
            self.versions_changed();
        }
    }

    pub(super) fn versions_changed(&self) {
        self.0.cache.versions_generation.fetch_add(1, Release);
    }

    /// No later request gets a response that `purge` covers, if its fetch has begun before this call.
    pub fn purge_cache(&self, purge: CachePurge) {
        self.0.cache.purges.add(purge);
    }
}
