//! Keeps translated routes as open as they are in the other proxy.
//!
//! In Roo, a route for `/api` keeps the protection of the route for `/`. A Traefik router has only its own middlewares, so
//! its route gets `no-inherit`. A protection that Roo's own labels or routes give the host is still inherited.
//!
//! Labels and Traefik's file are translated separately. So a route from labels also gets the field `translated`, by which the
//! router keeps it from inheriting from that file, or from a wildcard.

use std::collections::{BTreeMap, BTreeSet};

use super::{DraftRoute, Fields, Protocol, Translation};
use crate::labels::guards;
use crate::snapshot::{Service, Setting, SettingValue};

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

    for route in routes.into_iter().filter(|route| !route.fields.contains_key("closed")) {
        let would_inherit = route.origins.iter().any(|origin| {
            let own =
                by_host.get(host(origin)).into_iter().flatten().filter(|other| takes_requests(route, origin, other));
            let of_wildcard = wildcard(host(origin)).and_then(|wildcard| by_host.get(&wildcard)).into_iter().flatten();
            own.chain(of_wildcard).any(|other| lacks_protection(route, other))
        });
        if would_inherit {
            route.fields.insert("no-inherit".to_owned(), "true".to_owned());
        }
    }
}

/// Adds `translated` to the HTTP routes that come from the labels of `translation`.
pub(super) fn mark_translated(services: &mut [Service], translation: &Translation) {
    for service in services {
        let translated = service.routes.iter_mut().filter(|route| translation.has_added(&service.name, route));

        for route in translated.filter(|route| matches!(route.scheme.as_str(), "http" | "https")) {
            let label = route.label.clone();
            route.settings.push(Setting { label, field: "translated".to_owned(), value: SettingValue::Flag(true) });
        }
    }
}

/// `*.example` for `shop.example`.
fn wildcard(host: &str) -> Option<String> {
    let (first, parent) = host.split_once('.')?;
    (first != "*").then(|| format!("*.{parent}"))
}

fn prefix(route: &DraftRoute) -> &str {
    route.path.as_deref().unwrap_or("/")
}

/// `shop.example` for `https://shop.example:8443`.
fn host(origin: &str) -> &str {
    let authority = origin.split_once("://").map_or(origin, |(_, authority)| authority);
    authority.rsplit_once(':').filter(|(_, port)| port.parse::<u16>().is_ok()).map_or(authority, |(host, _)| host)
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
