//! Keeps the responses of protected routes out of shared caches in front of Roo, such as a CDN's.
//!
//! Such a cache knows nothing of Roo's logins and allow lists, and would serve one member's response to everybody. This
//! policy runs last, and after Roo's own cache has stored the response.

use http::header::CACHE_CONTROL;
use http::{HeaderName, HeaderValue};

use super::Policy;
use super::cache::split_outside_quotes;
use crate::config::Config;
use crate::fields::keys;
use crate::pipeline::context::RequestContext;
use crate::pipeline::explain::Explainer;
use crate::pipeline::response::ResponseHead;
use crate::router::Entry;
use crate::router::conditions::{MatchInput, client_lists};

const SURROGATE_CONTROL: HeaderName = HeaderName::from_static("surrogate-control");

struct PrivateResponse {
    /// Otherwise only some requests are private: those with an optional certificate, or from an excepted network.
    is_always_private: bool,
    /// Whether the route's own `headers.response` sets or adds `Cache-Control`.
    sets_cache_control: bool,
    /// The `Cache-Control` in the route's own `headers.response.default`.
    own_default: Option<HeaderValue>,
    has_configured_proxies: bool,
}

pub(super) fn compile(entry: &Entry, config: &Config) -> Option<Box<dyn Policy>> {
    let route = &entry.route;
    let selects_clients = route.settings().matching.iter().any(|it| !client_lists(it, false).is_empty());
    let is_always_private = route.is_private() || selects_clients;
    let may_be_private = is_always_private || entry.has_private_base || route.client_tls.ca.is_some();
    if !may_be_private {
        return None;
    }

    let default = route.get(keys::RESPONSE_HEADER_DEFAULTS).into_iter().find(|(name, _)| *name == CACHE_CONTROL);
    Some(Box::new(PrivateResponse {
        is_always_private,
        sets_cache_control: entry.own_cache_control.is_set,
        own_default: default.filter(|_| entry.own_cache_control.has_default).map(|(_, value)| value),
        has_configured_proxies: !config.trusted_proxies.is_empty(),
    }))
}

impl Policy for PrivateResponse {
    fn explain(&self, explainer: &mut Explainer<'_>) {
        let has_proxies = self.has_configured_proxies || !explainer.admission.listed_proxies.load().is_empty();
        if self.is_always_private && !self.sets_cache_control && has_proxies {
            explainer.response_effect("headers.response", "adds Cache-Control: private behind a trusted proxy");
        }
    }

    fn on_response(&self, context: &RequestContext<'_>, response: &mut ResponseHead<'_>) {
        if !context.client.peer.trusted || response.status == 101 || !self.is_private(context) {
            return;
        }

        let has_own_default =
            self.own_default.as_ref().is_some_and(|own| response.header(&CACHE_CONTROL).eq([own.as_bytes()]));
        if !self.sets_cache_control && !has_own_default {
            let private = private_cache_control(response);
            response.headers.set(CACHE_CONTROL, private);
        } else if !forbids_sharing(response) {
            return;
        }

        let original = response.original;
        let names = original.iter().filter(|field| overrides_cache_control(field.name));
        let names = names.filter_map(|field| HeaderName::from_bytes(field.name).ok());
        for name in names.filter(|name| !sets_header(context.entry, name)) {
            if name == SURROGATE_CONTROL {
                let no_store = surrogate_no_store(response);
                response.headers.set(name, no_store);
            } else {
                response.headers.remove(name);
            }
        }
    }
}

impl PrivateResponse {
    fn is_private(&self, context: &RequestContext<'_>) -> bool {
        if self.is_always_private || context.client.peer.certificate.is_some() {
            return true;
        }

        let client = || Some(context.client_ip());
        let request = MatchInput::new(context.request, &client);
        let mut lifted = context.entry.lifted.iter();
        context.entry.has_private_base && lifted.any(|it| it.is_guard && request.is_excepted_by_client_only(it))
    }
}

/// Whether the route's `headers.response` sets or adds this header.
fn sets_header(entry: &Entry, name: &HeaderName) -> bool {
    let rules = entry.route.settings().headers.iter().map(|headers| &headers.response);
    rules.flat_map(|rules| rules.set.iter().chain(&rules.add)).any(|(own, _)| own == name)
}

/// Whether `Cache-Control` forbids a shared cache to reuse the response without asking Roo.
fn forbids_sharing(response: &ResponseHead<'_>) -> bool {
    let forbids = |directive: &[u8]| ["private", "no-store", "no-cache"].iter().any(|name| is_named(directive, name));
    response.header(&CACHE_CONTROL).flat_map(split_outside_quotes).any(forbids)
}

/// The headers that some shared cache prefers to `Cache-Control`, such as `CDN-Cache-Control` (RFC 9213).
fn overrides_cache_control(name: &[u8]) -> bool {
    const TARGETED_SUFFIX: &[u8] = b"-cache-control";
    const OTHERS: [&str; 3] = ["surrogate-control", "edge-control", "x-accel-expires"];

    let suffix = &name[name.len().saturating_sub(TARGETED_SUFFIX.len())..];
    suffix.eq_ignore_ascii_case(TARGETED_SUFFIX) || OTHERS.iter().any(|it| name.eq_ignore_ascii_case(it.as_bytes()))
}

/// `public, max-age=60, s-maxage=600` becomes `private, max-age=60`. `private="NAME"` would cover only that header.
fn private_cache_control(response: &ResponseHead<'_>) -> HeaderValue {
    let is_kept = |directive: &[u8]| !["public", "private", "s-maxage"].iter().any(|name| is_named(directive, name));
    rewritten(response, &CACHE_CONTROL, "private", is_kept)
}

/// Keeps `content`, by which an application turns on Edge Side Includes.
fn surrogate_no_store(response: &ResponseHead<'_>) -> HeaderValue {
    rewritten(response, &SURROGATE_CONTROL, "no-store", |directive| is_named(directive, "content"))
}

/// The directive `first`, followed by the kept directives of the header `name`.
fn rewritten(
    response: &ResponseHead<'_>,
    name: &HeaderName,
    first: &'static str,
    is_kept: impl Fn(&[u8]) -> bool,
) -> HeaderValue {
    let mut value = first.as_bytes().to_vec();
    for directive in response.header(name).flat_map(split_outside_quotes).filter(|directive| is_kept(directive)) {
        value.extend_from_slice(b", ");
        value.extend_from_slice(directive);
    }
    HeaderValue::from_bytes(&value).unwrap_or_else(|_| HeaderValue::from_static(first))
}

fn is_named(directive: &[u8], name: &str) -> bool {
    let own = directive.split(|byte| *byte == b'=').next().unwrap_or_default();
    own.trim_ascii().eq_ignore_ascii_case(name.as_bytes())
}
