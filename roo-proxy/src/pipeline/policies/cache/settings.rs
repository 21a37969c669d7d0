//! What a route says about caching. Lifetimes are applied when a response is used, so a change covers the stored ones.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::time::Duration;

use arc_swap::ArcSwap;
use http::header::{CACHE_CONTROL, VARY};
use http::{HeaderMap, HeaderName};
use roo_route::policy::Cache;

use super::freshness::CDN_CACHE_CONTROL;
use super::request::keyed_headers;
use super::version::Running;
use crate::router::Entry;
use crate::worker::cache::Head;

/// The fields that decide which request the upstream gets. [`version`](super::version) compares the destinations.
#[rustfmt::skip]
const SHAPING: &[&str] = &[
    "match", "strip_prefix", "rewrite", "headers.request", "files.root", "files.index", "files.try", "files.lookup",
    "fastcgi", "send_proxy", "tls.server_name", "tls.client_certificate", "accel_redirect",
];

pub(super) struct Settings {
    pub(super) ttl: Option<Duration>,
    pub(super) stale: Duration,
    pub(super) body_bytes_max: usize,
    pub(super) ignored_cookies: Vec<String>,
    pub(super) ignored_parameters: Vec<String>,
    pub(super) sticky_cookie: Option<String>,
    /// Request headers by which the route itself makes requests differ.
    pub(super) keyed_headers: Vec<HeaderName>,
    pub(super) has_login: bool,
    pub(super) has_accel_redirect: bool,
    /// The headers about caching that the route gives all responses, and those that lack them.
    edited: HeaderMap,
    defaults: HeaderMap,
    /// A hash of the rule's key, of its [`SHAPING`] fields, and of those headers.
    pub(super) rule_hash: u64,
    /// Whether a destination may be a service, whose instances have versions.
    pub(super) has_services: bool,
    pub(super) running: ArcSwap<Running>,
}

impl Settings {
    pub(super) fn of(entry: &Entry, cache: &Cache) -> Settings {
        let route = &entry.route;
        let mut hasher = DefaultHasher::new();
        entry.origin.hash(&mut hasher);
        route.json_of(SHAPING.iter().copied()).hash(&mut hasher);

        let edits = route.settings().headers.as_ref().map(|all| all.response.clone()).unwrap_or_default();
        let always = edits.set.into_iter().chain(edits.add).map(|header| (true, header));
        let defaults = edits.default.iter().cloned();
        let all = always.chain(defaults.map(|header| (edits.remove.contains(&header.0), header)));
        let mut edited = HeaderMap::new();
        let mut defaults = HeaderMap::new();
        for (is_always, (name, value)) in all {
            if [CACHE_CONTROL, CDN_CACHE_CONTROL, VARY].contains(&name) {
                (is_always, &name, &value).hash(&mut hasher);
                let headers = if is_always { &mut edited } else { &mut defaults };
                headers.append(name, value);
            }
        }

        Settings {
            ttl: cache.ttl,
            stale: *cache.stale,
            body_bytes_max: (*cache.max_body).min(1 << 30) as usize,
            ignored_cookies: cache.ignore_cookies.to_vec(),
            ignored_parameters: cache.ignore_query.to_vec(),
            sticky_cookie: entry.sticky_cookie(),
            keyed_headers: keyed_headers(route),
            has_accel_redirect: route.accel_redirect.is_set(),
            has_login: route.has_login(),
            edited,
            defaults,
            rule_hash: hasher.finish(),
            has_services: entry.upstreams.list.iter().any(|upstream| upstream.service().is_some()),
            running: ArcSwap::default(),
        }
    }

    /// The map in which to look up the route's own values of `name` for a response with `headers`.
    pub(super) fn own_headers(&self, headers: &HeaderMap, name: &HeaderName) -> &HeaderMap {
        if self.edited.contains_key(name) || headers.contains_key(name) { &self.edited } else { &self.defaults }
    }

    /// Whether the response is fresh, or has been stale for less than `grace`.
    pub(super) fn is_usable(&self, head: &Head, grace: Duration) -> bool {
        let limit = if head.freshness.needs_ttl { self.ttl } else { Some(Duration::MAX) };
        limit.is_some_and(|limit| head.age() < limit.min(head.freshness.lifetime) + grace)
    }
}
