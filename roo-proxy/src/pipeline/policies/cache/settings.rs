//! What a route says about caching. Lifetimes are applied when a response is used, so a change covers the stored ones.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::time::Duration;

use arc_swap::ArcSwap;
use http::header::{CACHE_CONTROL, VARY};
use http::{HeaderMap, HeaderName};

use super::freshness::CDN_CACHE_CONTROL;
use super::request::keyed_headers;
use super::version::Running;
use crate::fields::{self, keys};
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
    pub(super) fn of(entry: &Entry) -> Settings {
        let route = &entry.route;
        let mut hasher = DefaultHasher::new();
        entry.origin.hash(&mut hasher);
        for field in SHAPING.iter().map(|path| fields::get(path).expect("the table has the row")) {
            route.value_of(field).map(|value| value.to_json(field)).hash(&mut hasher);
        }

        let edits = route.settings().headers.as_ref().map(|all| all.response.clone()).unwrap_or_default();
        let always = edits.set.into_iter().chain(edits.add).map(|header| (true, header));
        let defaults = route.get(keys::RESPONSE_HEADER_DEFAULTS).into_iter();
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

        let has_auth = route.settings().auth.as_ref().is_some_and(|auth| !auth.is_none());
        Settings {
            ttl: route.get(keys::CACHE_TTL),
            stale: route.get(keys::CACHE_STALE),
            body_bytes_max: route.get(keys::CACHE_MAX_BODY).min(1 << 30) as usize,
            ignored_cookies: route.get(keys::CACHE_IGNORE_COOKIES),
            ignored_parameters: route.get(keys::CACHE_IGNORE_QUERY),
            sticky_cookie: entry.sticky_cookie(),
            keyed_headers: keyed_headers(route),
            has_accel_redirect: route.has(keys::ACCEL_REDIRECT),
            has_login: has_auth || route.has(keys::OIDC) || !route.auth_services().is_empty(),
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
