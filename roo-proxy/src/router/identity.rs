//! The request headers by which rules name the user to their services.
//!
//! The headers that a rule's login sets are removed on the other rules of its host. Another host may lead to the same
//! application, so the [known](KNOWN_HEADERS) ones are removed on all hosts once any rule has a login service.

use std::sync::Arc;

use http::HeaderName;
use roo_route::Route;
use roo_route::policy::placeholders::{Piece, pieces};

use super::{HostRoutes, RouteTable};
use crate::codec::{Claim, Field, Kind};

/// The subject, address, groups and name of a user of `auth.oidc`.
pub(crate) const OIDC_HEADERS: [&str; 4] =
    ["x-forwarded-user", "x-forwarded-email", "x-forwarded-groups", "x-forwarded-preferred-username"];

/// The headers by which Authelia, Authentik and oauth2-proxy name a user. An application behind forward auth may trust any of
/// them, whether or not `copy_headers` lists it. They include [`OIDC_HEADERS`].
pub(crate) const KNOWN_HEADERS: [&str; 26] = [
    "remote-email",
    "remote-groups",
    "remote-name",
    "remote-user",
    "x-auth-request-access-token",
    "x-auth-request-email",
    "x-auth-request-groups",
    "x-auth-request-preferred-username",
    "x-auth-request-user",
    "x-authentik-email",
    "x-authentik-entitlements",
    "x-authentik-groups",
    "x-authentik-jwt",
    "x-authentik-meta-app",
    "x-authentik-meta-jwks",
    "x-authentik-meta-outpost",
    "x-authentik-meta-provider",
    "x-authentik-meta-version",
    "x-authentik-name",
    "x-authentik-uid",
    "x-authentik-username",
    "x-forwarded-access-token",
    "x-forwarded-email",
    "x-forwarded-groups",
    "x-forwarded-preferred-username",
    "x-forwarded-user",
];

/// The certificate of a client of `client_tls.ca` (RFC 9440).
pub(crate) const CLIENT_CERT_HEADERS: [&str; 2] = ["client-cert", "client-cert-chain"];

impl HostRoutes {
    /// Tells each rule which identity headers an application of the host may trust, and the rule does not set. Returns
    /// whether a rule has a login service.
    pub(super) fn share_identity_headers(&mut self) -> bool {
        let origins = self.http.rules().chain(self.https.rules());
        let rules = origins.flat_map(|rules| rules.with_wildcard());
        // A closed rule has them only as it was written.
        // A rule whose whole path is excepted has them only in its other versions.
        let routes = rules.flat_map(|rule| rule.entry.versions().map(|version| &version.route).chain([rule.written()]));
        let routes: Vec<&Route> = routes.collect();
        let has_login_service =
            routes.iter().any(|route| route.auth_services().next().is_some() || route.settings().oidc().is_some());
        let mut all: Vec<_> = routes.into_iter().flat_map(identity_headers).collect();
        all.sort_by(|a, b| a.as_str().cmp(b.as_str()));
        all.dedup();
        let foreign = |route: &Route| {
            let own = identity_headers(route);
            all.iter().filter(|name| !own.contains(name)).cloned().collect()
        };
        for routes in [&mut self.http, &mut self.https] {
            for rules in routes.any.iter_mut().chain(routes.ports.iter_mut().map(|(_, rules)| rules)) {
                if let Some(changed) = rules.with_foreign_identity(foreign) {
                    *rules = Arc::new(changed);
                }
            }
        }
        has_login_service
    }
}

impl RouteTable {
    /// Whether any rule has forward auth or `auth.oidc`.
    pub(crate) fn has_login_service(&self) -> bool {
        !self.login_hosts.is_empty()
    }
}

/// A route passes on the header of a login proxy in front of Roo by setting it to `{header.NAME}`.
pub(crate) fn sets(route: &Route, name: &HeaderName) -> bool {
    route.settings().headers.iter().flat_map(|headers| &headers.request.set).any(|(own, _)| own == name)
}

pub(super) fn identity_headers(route: &Route) -> Vec<HeaderName> {
    let (settings, mut names) = (route.settings(), Vec::new());
    if let Some(oidc) = route.settings().oidc() {
        names.extend(OIDC_HEADERS.map(HeaderName::from_static));
        names.extend(oidc.claims_to_headers.iter().map(|(_, name)| name.clone()));
    }
    if let Some(auth) = &settings.auth {
        names.extend(auth.jwt.iter().flat_map(|jwt| &jwt.claims_to_headers).map(|(_, name)| name.clone()));
        names.extend(auth.services().flat_map(|service| service.copy_headers.clone()));
    }
    for (name, value) in settings.headers.iter().flat_map(|headers| &headers.request.set) {
        names.extend(pieces(value).filter(|pieces| pieces.contains(&Piece::User)).map(|_| name.clone()));
    }
    // A service verifies `Authorization` and `Cookie` itself, and every rule needs the headers that Roo adds.
    names.retain(|name| matches!(Field::new(name.as_ref(), b"").kind, Kind::EndToEnd | Kind::Claim(Claim::Other)));
    if route.client_tls.ca.is_some() {
        names.extend(CLIENT_CERT_HEADERS.map(HeaderName::from_static));
    }
    names
}
