//! Keeps translated routes as open as they are in the other proxy.
//!
//! In Roo, a route for `/api` keeps the protection of the route for `/`. A Traefik router has only its own middlewares, so
//! its route gets `no-inherit`. A protection that comes from Roo's own labels or routes is still inherited.

use std::collections::{BTreeMap, BTreeSet};

use super::{DraftRoute, Fields, Protocol};
use crate::labels::guards;

/// A protected route's origin, path prefix and protecting labels.
type Protected = (String, String, Fields);

/// Adds `no-inherit` to each of `routes` that may take requests from another one with a protection that it lacks.
pub(super) fn opt_out<'a>(routes: impl Iterator<Item = &'a mut DraftRoute>) {
    let routes: Vec<&mut DraftRoute> = routes.filter(|route| route.protocol == Some(Protocol::Http)).collect();

    let mut by_host = BTreeMap::<String, BTreeSet<Protected>>::new();
    for route in &routes {
        let mut protection = route.fields.clone();
        protection.retain(|name, _| guards::protects(&format!("roo.{name}")));
        for origin in route.origins.iter().filter(|_| !protection.is_empty()) {
            let protected = (origin.clone(), prefix(route).to_owned(), protection.clone());
            by_host.entry(host(origin).to_owned()).or_default().insert(protected);
        }
    }

    for route in routes.into_iter().filter(|route| forwards(route)) {
        let would_inherit = route.origins.iter().any(|origin| {
            let mut protected = by_host.get(host(origin)).into_iter().flatten();
            protected.any(|other| takes_requests(route, origin, other) && lacks_protection(route, other))
        });
        if would_inherit {
            route.fields.insert("no-inherit".to_owned(), "true".to_owned());
        }
    }
}

fn prefix(route: &DraftRoute) -> &str {
    route.path.as_deref().unwrap_or("/")
}

/// `shop.example` for `https://shop.example:8443`.
fn host(origin: &str) -> &str {
    let authority = origin.split_once("://").map_or(origin, |(_, authority)| authority);
    authority.rsplit_once(':').filter(|(_, port)| port.parse::<u16>().is_ok()).map_or(authority, |(host, _)| host)
}

fn forwards(route: &DraftRoute) -> bool {
    let redirects_all = route.fields.get("redirect").is_some_and(|to| !to.starts_with('['))
        && !route.fields.contains_key("redirect.from");
    !redirects_all && !route.fields.contains_key("closed")
}

fn takes_requests(route: &DraftRoute, origin: &str, (their_origin, their_prefix, _): &Protected) -> bool {
    if origin != their_origin {
        return origin.starts_with("http://") && their_origin.starts_with("https://");
    }
    let has_conditions = route.fields.keys().any(|name| name.starts_with("match"));
    prefix(route).starts_with(their_prefix) && (prefix(route) != their_prefix || has_conditions)
}

fn lacks_protection(route: &DraftRoute, (.., protection): &Protected) -> bool {
    protection.iter().any(|(name, value)| route.fields.get(name) != Some(value))
}
