//! All settings of a route or a named policy, and their fields in the document.

use std::sync::LazyLock;
use std::time::Duration;

use ipnet::IpNet;

use super::{
    Auth, Cors, ErrorPages, HashBy, Headers, Health, Hsts, Maintenance, Match, PolicyName, RateLimit, Redirect,
    Rewrite, Sticky, StripPrefix,
};
use crate::route::stream::StreamSettings;
use crate::route::view::view;

/// Which requests a rule matches, and its policies, up to feature level 2. The default matches all and has none.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Settings {
    /// Conditions beyond the path prefix of the rule's key.
    pub matching: Option<Match>,
    /// Among the named rules of one prefix, a higher priority is tried first.
    pub priority: i64,
    /// The rule's share, 0 to 100, among the rules of its prefix that have the same conditions.
    pub weight: Option<u8>,
    /// Why the rule answers 503 `route-not-understood`.
    pub closed: Option<String>,
    /// The named policies to merge in. Empty after the merge.
    pub policies: Vec<PolicyName>,
    /// Removes the rule's prefix from the path.
    pub strip_prefix: Option<StripPrefix>,
    /// Applied in order, after `strip_prefix`.
    pub rewrites: Vec<Rewrite>,
    /// The first one that applies answers the request.
    pub redirects: Vec<Redirect>,
    /// Header edits.
    pub headers: Option<Headers>,
    /// `Strict-Transport-Security`.
    pub hsts: Option<Hsts>,
    /// Cross-origin requests.
    pub cors: Option<Cors>,
    /// Only these clients are admitted. An empty list admits nobody.
    pub allow_clients: Option<Vec<IpNet>>,
    /// These clients are refused, even if they are in `allow_clients`.
    pub deny_clients: Vec<IpNet>,
    /// Authentication.
    pub auth: Option<Auth>,
    /// A request must be within all of them.
    pub rate_limits: Vec<RateLimit>,
    /// The most requests in flight on one node.
    pub max_in_flight: Option<u32>,
    /// The largest request body.
    pub max_body_bytes: Option<u64>,
    /// Whether responses are compressed. `Some(false)` overrides a named policy.
    pub compress: Option<bool>,
    /// Sticky sessions by cookie.
    pub sticky: Option<Sticky>,
    /// The key of consistent hashing.
    pub hash_by: Option<HashBy>,
    /// How long a new or recovered instance takes to reach its full share.
    pub slow_start: Option<Duration>,
    /// Active health checks.
    pub health: Option<Health>,
    /// Maintenance mode.
    pub maintenance: Option<Maintenance>,
    /// Custom error pages.
    pub error_pages: Option<ErrorPages>,
    /// Set for a TCP or UDP route. The scheme of its destinations is then [`Scheme::Http`](crate::Scheme::Http): no TLS.
    pub stream: Option<StreamSettings>,
}

impl Settings {
    pub(crate) fn none() -> &'static Settings {
        static NONE: LazyLock<Settings> = LazyLock::new(Settings::default);
        &NONE
    }

    /// Whether some clients or requests are kept from the upstream: by authentication, a client list, or because the
    /// rule is closed. Named policies that are not merged yet count, since they may.
    pub fn restricts_access(&self) -> bool {
        self.auth.as_ref().is_some_and(|auth| !auth.is_none())
            || self.allow_clients.is_some()
            || !self.deny_clients.is_empty()
            || self.closed.is_some()
            || !self.policies.is_empty()
    }

    /// The feature level of these settings. Some values are newer than their fields.
    pub(in crate::route) fn feature_level(&self) -> u8 {
        // Earlier releases take `*` for the name of an audience, and refuse every token.
        if self.auth.iter().flat_map(|auth| &auth.jwt).any(|jwt| jwt.accepts_any_audience()) {
            return 9;
        }
        if self.headers.as_ref().is_some_and(|edits| edits.request.inserts_method() || edits.response.inserts_method())
        {
            return 6;
        }
        let has_placeholders = |edits: &Headers| edits.request.has_placeholders() || edits.response.has_placeholders();
        let is_new = self.headers.as_ref().is_some_and(has_placeholders)
            || self.rewrites.iter().any(|rewrite| rewrite.to.contains('?'))
            || self.cors.as_ref().is_some_and(Cors::has_null_or_any_port);
        if is_new { 3 } else { 2 }
    }

    /// Whether there are password hashes or keys; see [`visit_secrets`](super::visit_secrets).
    pub fn has_secrets(&self) -> bool {
        self.auth.as_ref().is_some_and(Auth::has_secrets)
    }
}

view!(Settings {
    matching = "match", priority, weight, closed, policies, strip_prefix, rewrites = "rewrite", redirects = "redirect",
    headers, hsts, cors, allow_clients, deny_clients, auth, rate_limits = "rate_limit", max_in_flight, max_body_bytes,
    compress, sticky, hash_by, slow_start, health, maintenance, error_pages,
} without { stream });
