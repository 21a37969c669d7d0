//! The headers of a check. They are those of an anonymous visitor, because an application may treat a request without them
//! differently. For example, it redirects to HTTPS without `X-Forwarded-Proto`, even while its database is down.
//!
//! Only a route check names a visitor's address. A health path often admits only the proxy's network, and an application
//! that trusts `X-Forwarded-For` would refuse the check.

use http::header::{HOST, USER_AGENT};
use http::{HeaderName, HeaderValue};
use roo_route::policy::placeholders::{Piece, pieces};
use roo_route::{HostPattern, Scheme};

use crate::router::Entry;
use crate::upstream::Upstream;

const CLIENT_IP: &str = "127.0.0.1";
const CLIENT_HEADERS: [&str; 2] = ["x-forwarded-for", "x-real-ip"];

type Headers = Vec<(HeaderName, HeaderValue)>;

pub(in crate::forward) struct CheckHeaders {
    pub(in crate::forward) host: String,
    pub(super) others: Headers,
}

impl CheckHeaders {
    /// For a route check. Has the forwarding headers and the route's `headers.request`, except that `User-Agent` is always `agent`.
    ///
    /// `public_host` is the host that a visitor asks for. Without it, the headers that would contain it are left out, and
    /// `Host` defaults to the upstream's own.
    pub(in crate::forward) fn new(
        entry: &Entry,
        upstream: &Upstream,
        public_host: Option<&str>,
        path: &str,
        agent: &'static str,
    ) -> CheckHeaders {
        Visit { entry, client_ip: Some(CLIENT_IP), host: public_host, path, agent }.headers(upstream)
    }

    /// As [`CheckHeaders::new`], for a health check. `is_other_port` says that `health.port` is not the instance's own.
    pub(in crate::forward) fn for_health(
        entry: &Entry,
        upstream: &Upstream,
        public_host: Option<&str>,
        path: &str,
        agent: &'static str,
        is_other_port: bool,
    ) -> CheckHeaders {
        let visit = Visit { entry, client_ip: None, host: public_host, path, agent };
        let mut headers = visit.headers(upstream);

        // The server at another port gets no visitors, and may refuse an edit such as `Authorization`. `Host` stays edited.
        // A forwarding header that the route removes or replaces is left out, because its default is wrong for this application.
        if is_other_port {
            let unedited = visit.forwarding_headers(&upstream.destination.authority().to_string());
            headers.others.retain(|header| unedited.contains(header));
            headers.set_agent(agent);
        }
        headers.others.retain(|(name, _)| !CLIENT_HEADERS.contains(&name.as_str()));
        headers
    }

    fn set_agent(&mut self, agent: &'static str) {
        self.set(vec![(USER_AGENT, HeaderValue::from_static(agent))]);
    }

    /// Replaces the headers of the same names.
    pub(in crate::forward) fn set(&mut self, headers: Headers) {
        self.others.retain(|(name, _)| headers.iter().all(|(new, _)| new != name));
        self.others.extend(headers);
    }
}

/// `None` for a route such as `*.example` or `*:5432:tcp`.
pub(in crate::forward) fn exact_host(entry: &Entry) -> Option<String> {
    match &entry.key.as_ref()?.origin.host {
        HostPattern::Exact(name) if !entry.has_many_hosts() => Some(name.to_string()),
        _ => None,
    }
}

pub(super) fn scheme_of(entry: &Entry) -> Scheme {
    entry.key.as_ref().map_or(Scheme::Http, |key| key.origin.scheme)
}

/// The request that a check imitates.
struct Visit<'a> {
    entry: &'a Entry,
    client_ip: Option<&'static str>,
    host: Option<&'a str>,
    path: &'a str,
    agent: &'static str,
}

impl Visit<'_> {
    fn headers(&self, upstream: &Upstream) -> CheckHeaders {
        let upstream_host = upstream.destination.authority().to_string();
        let mut others = self.forwarding_headers(&upstream_host);
        self.apply_edits(&mut others);

        let edited_host = others.iter().find(|(name, _)| name == HOST).and_then(|(_, value)| value.to_str().ok());
        let host = edited_host.filter(|host| !host.is_empty()).or(self.host).map_or(upstream_host, str::to_owned);
        others.retain(|(name, _)| name != HOST);

        let mut headers = CheckHeaders { host, others };
        headers.set_agent(self.agent);
        headers
    }

    /// A TCP or UDP route forwards no headers, and an application that expects no proxy may refuse them.
    fn forwarding_headers(&self, upstream_host: &str) -> Headers {
        let Some(key) = self.entry.key.as_ref().filter(|key| key.transport.is_none()) else { return Vec::new() };
        let scheme = key.origin.scheme;
        let port = key.origin.port.unwrap_or(scheme.default_port()).to_string();

        let mut texts =
            vec![("x-forwarded-proto", scheme.as_str()), ("x-forwarded-port", &port), ("x-origin-host", upstream_host)];
        texts.extend(self.client_ip.into_iter().flat_map(|ip| CLIENT_HEADERS.map(|name| (name, ip))));
        texts.extend(self.host.map(|host| ("x-forwarded-host", host)));
        texts.into_iter().filter_map(|(name, text)| Some((HeaderName::from_static(name), text.parse().ok()?))).collect()
    }

    fn apply_edits(&self, headers: &mut Headers) {
        let Some(edits) = &self.entry.route.settings().headers else { return };
        let rules = &edits.request;
        let is_replaced = |name: &HeaderName| rules.set.iter().any(|(own, _)| own == name);
        headers.retain(|(name, _)| !rules.remove.contains(name) && !is_replaced(name));

        for (name, value) in rules.set.iter().chain(&rules.add) {
            headers.extend(self.fill(value).map(|value| (name.clone(), value)));
        }
    }

    /// Fills in the placeholders. `None` if the value needs a user, a visitor's header, or an address or host that is not known:
    /// an application may refuse an incomplete value, such as `Bearer` without a token.
    fn fill(&self, value: &HeaderValue) -> Option<HeaderValue> {
        let Some(pieces) = pieces(value) else { return Some(value.clone()) };

        let mut text = String::new();
        for piece in pieces.iter() {
            text.push_str(match piece {
                Piece::Text(text) => text.as_str(),
                Piece::ClientIp => self.client_ip?,
                Piece::Host => without_port(self.host?),
                Piece::Scheme => scheme_of(self.entry).as_str(),
                Piece::Path => self.path.split_once('?').map_or(self.path, |(path, _)| path),
                Piece::Method => "GET",
                Piece::RequestId => self.agent,
                Piece::User | Piece::Header(_) => return None,
            });
        }
        HeaderValue::from_bytes(text.trim_ascii().as_bytes()).ok()
    }
}

fn without_port(host: &str) -> &str {
    host.rsplit_once(':').filter(|(_, port)| !port.ends_with(']')).map_or(host, |(name, _)| name)
}
