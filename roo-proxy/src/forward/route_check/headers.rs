//! The headers of a route's check. An application may fail without a header that its route sets, or for an unknown host.

use http::header::{HOST, USER_AGENT};
use http::{HeaderName, HeaderValue};

use crate::route::host::HostPattern;
use crate::route::origin::Scheme;
use crate::route::policy::placeholders::{Piece, pieces};
use crate::router::Entry;

const AGENT: &str = "roo-route-check";
const FORWARDED_PROTO: HeaderName = HeaderName::from_static("x-forwarded-proto");

pub(super) struct CheckHeaders {
    pub(super) host: String,
    pub(super) others: Vec<(HeaderName, HeaderValue)>,
}

impl CheckHeaders {
    /// Applies the route's `headers.request` as for a visitor, except that `User-Agent` stays Roo's own. `None` for a route
    /// such as `*.example` on which `/` has not worked for any host yet.
    pub(super) fn new(entry: &Entry) -> Option<CheckHeaders> {
        let host = public_host(entry)?;
        let scheme = entry.key.as_ref().map_or(Scheme::Http, |key| key.origin.scheme);
        // Without it, many applications only redirect to HTTPS, which works even if their database is down.
        let mut others = vec![(FORWARDED_PROTO, HeaderValue::from_static(scheme.as_str()))];

        if let Some(headers) = &entry.route.settings().headers {
            let rules = &headers.request;
            let is_replaced = |name: &HeaderName| rules.set.iter().any(|(own, _)| own == name);
            others.retain(|(name, _)| !rules.remove.contains(name) && !is_replaced(name));

            let edits = rules.set.iter().chain(&rules.add);
            others.extend(edits.filter_map(|(name, value)| Some((name.clone(), fill(value, &host, scheme)?))));
        }

        let edited_host = others.iter().find(|(name, _)| name == HOST).and_then(|(_, value)| value.to_str().ok());
        let host = edited_host.map_or(host, str::to_owned);
        others.retain(|(name, _)| name != HOST && name != USER_AGENT);
        others.push((USER_AGENT, HeaderValue::from_static(AGENT)));
        Some(CheckHeaders { host, others })
    }
}

/// The route's host. For a route such as `*.example`, a host whose `/` has recently worked for a visitor.
fn public_host(entry: &Entry) -> Option<String> {
    match &entry.key.as_ref()?.origin.host {
        HostPattern::Exact(name) if !entry.has_many_hosts() => Some(name.to_string()),
        _ => entry.upstreams.evidence.working_host().map(|host| host.to_string()),
    }
}

/// Fills in the placeholders as for an anonymous visitor on loopback who sends no headers.
fn fill(value: &HeaderValue, host: &str, scheme: Scheme) -> Option<HeaderValue> {
    let Some(pieces) = pieces(value) else { return Some(value.clone()) };
    let without_port = host.rsplit_once(':').filter(|(_, port)| !port.ends_with(']')).map_or(host, |(name, _)| name);

    let texts = pieces.iter().map(|piece| match piece {
        Piece::Text(text) => text.as_str(),
        Piece::ClientIp => "127.0.0.1",
        Piece::Host => without_port,
        Piece::Scheme => scheme.as_str(),
        Piece::Path => "/",
        Piece::Method => "GET",
        Piece::RequestId => AGENT,
        Piece::User | Piece::Header(_) => "",
    });
    HeaderValue::from_bytes(String::from_iter(texts).trim_ascii().as_bytes()).ok()
}
