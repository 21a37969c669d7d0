//! What a browser's headers say about the page that caused a request. No page can set or remove `Origin` or `Sec-Fetch-*`.

use std::net::IpAddr;

use axum::http::header::{ACCEPT_LANGUAGE, HOST, ORIGIN, UPGRADE, USER_AGENT};
use axum::http::{HeaderMap, HeaderName};

/// The dashboard sends this header. Another origin would need a CORS preflight for it, which the API never grants.
pub(super) const CSRF: HeaderName = HeaderName::from_static("x-roo-csrf");
const FETCH_MODE: HeaderName = HeaderName::from_static("sec-fetch-mode");
const FETCH_SITE: HeaderName = HeaderName::from_static("sec-fetch-site");
const FETCH_USER: HeaderName = HeaderName::from_static("sec-fetch-user");

pub(crate) fn is_browser(headers: &HeaderMap) -> bool {
    has_browser_headers(headers) || text(headers, &USER_AGENT).starts_with("Mozilla/")
}

/// Browsers always send `Accept-Language`. So does Node's `fetch`, but with `Sec-Fetch-Mode` and no `Sec-Fetch-Site`; a
/// browser sends both or neither.
fn has_browser_headers(headers: &HeaderMap) -> bool {
    let is_node = || headers.contains_key(FETCH_MODE) && !headers.contains_key(FETCH_SITE);
    headers.contains_key(ACCEPT_LANGUAGE) && !is_node()
}

pub(crate) fn has_csrf_header(headers: &HeaderMap) -> bool {
    headers.contains_key(CSRF)
}

/// Whether a page of another origin caused the request. A link that the user clicked does not count.
pub(crate) fn is_cross_origin(headers: &HeaderMap) -> bool {
    let has_origin = headers.contains_key(ORIGIN);
    match text(headers, &FETCH_SITE) {
        "same-origin" | "none" => false,
        // Browsers omit it for WebSockets, and for plain HTTP except to loopback.
        "" => {
            let authority = text(headers, &ORIGIN).split_once("://").map(|(_, authority)| authority);
            has_origin && !authority.is_some_and(|authority| authority.eq_ignore_ascii_case(text(headers, &HOST)))
        }
        _ => has_origin || !headers.contains_key(FETCH_USER),
    }
}

/// Whether the request may come from a web page other than this node's own dashboard.
pub(super) fn is_from_foreign_page(headers: &HeaderMap) -> bool {
    let is_other_page = if has_csrf_header(headers) { !is_fixed_host(headers) } else { headers.contains_key(ORIGIN) };
    is_other_page || is_cross_origin(headers)
}

/// CORS does not apply to WebSockets, so any page could read from one. Some client libraries send `Origin` too.
pub(super) fn is_websocket_of_page(headers: &HeaderMap) -> bool {
    headers.contains_key(UPGRADE) && headers.contains_key(ORIGIN) && is_browser(headers)
}

/// Whether a browser uses a host name that anybody could have pointed at this address (DNS rebinding).
pub(super) fn is_rebound(headers: &HeaderMap) -> bool {
    has_browser_headers(headers) && !is_fixed_host(headers) && !is_local_host(headers)
}

/// Whether `Host` is a name that the public DNS cannot have.
fn is_local_host(headers: &HeaderMap) -> bool {
    let domain = host_name(headers).rsplit_once('.').map_or("", |(_, domain)| domain);
    ["", "local", "internal", "test"].iter().any(|local| domain.eq_ignore_ascii_case(local))
}

/// Whether `Host` is an IP address or under `localhost`, which not even mDNS or a local DNS server can rebind.
fn is_fixed_host(headers: &HeaderMap) -> bool {
    let name = host_name(headers);
    let is_localhost = name.rsplit('.').next().is_some_and(|domain| domain.eq_ignore_ascii_case("localhost"));
    name.starts_with('[') || name.parse::<IpAddr>().is_ok() || is_localhost
}

fn host_name(headers: &HeaderMap) -> &str {
    let host = text(headers, &HOST);
    host.rsplit_once(':').map_or(host, |(name, _)| name).trim_end_matches('.')
}

fn text<'a>(headers: &'a HeaderMap, name: &HeaderName) -> &'a str {
    headers.get(name).and_then(|value| value.to_str().ok()).unwrap_or_default()
}
