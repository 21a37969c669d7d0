//! Whether a rule admits a request because of who the visitor is. Client certificates, deny lists, countries and excepted
//! paths do not count.

use http::header::CACHE_CONTROL;

use super::Entry;
use super::conditions::{MatchInput, client_lists};
use crate::fields::keys;
use crate::message::cache_control::{is_named, split_outside_quotes};
use crate::route::RouteDocument;

/// What tells the admitted visitors of a rule from strangers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum AdmittedBy {
    /// A password, a token, a session or forward auth.
    Login,
    /// The addresses in this field.
    Address(&'static str),
    /// The networks in the `except` of a policy that refuses strangers.
    ExceptedNetwork,
}

impl AdmittedBy {
    /// `None` if the rule admits strangers too.
    pub(crate) fn of(entry: &Entry) -> Option<AdmittedBy> {
        if entry.route.has_login() {
            return Some(AdmittedBy::Login);
        }

        let settings = entry.route.settings();
        let lists = [
            ("allow_clients", settings.allow_clients.is_some()),
            ("allow_lists", entry.route.has(keys::ALLOW_LISTS)),
            ("match.clients", settings.matching.iter().any(|it| !client_lists(it, false).is_empty())),
            ("maintenance.allow_clients", settings.maintenance.iter().any(|it| !it.allow_clients.is_empty())),
        ];
        if let Some((field, _)) = lists.into_iter().find(|(_, is_set)| *is_set) {
            return Some(AdmittedBy::Address(field));
        }

        let mut lifted = entry.lifted.iter().filter(|exceptions| exceptions.refuses_strangers);
        let has_network = lifted.any(|exceptions| exceptions.items.iter().any(|item| item.network().is_some()));
        has_network.then_some(AdmittedBy::ExceptedNetwork)
    }

    /// A policy may except both a network and a path. A stranger is admitted to that path too.
    pub(crate) fn applies_to(self, entry: &Entry, request: &MatchInput<'_>) -> bool {
        let mut lifted = entry.lifted.iter().filter(|exceptions| exceptions.refuses_strangers);
        self != AdmittedBy::ExceptedNetwork || lifted.any(|exceptions| request.is_excepted_by_client_only(exceptions))
    }
}

/// Whether a route lets caches in front of Roo keep its responses, whoever the visitor is: by `cdn_cache`, or by a
/// `Cache-Control` with `public` or `s-maxage`.
///
/// `written` is the route without its policies: a policy that makes all sites cacheable must not publish the protected ones.
pub(super) fn allows_cdn_cache(written: &RouteDocument) -> bool {
    let rules = written.settings().headers.iter().map(|headers| &headers.response);
    let defaults = written.get(keys::RESPONSE_HEADER_DEFAULTS);
    let headers = rules.flat_map(|rules| rules.set.iter().chain(&rules.add)).chain(&defaults);

    let values = headers.filter(|(name, _)| *name == CACHE_CONTROL).map(|(_, value)| value.as_bytes());
    let mut directives = values.flat_map(split_outside_quotes);
    written.get(keys::CDN_CACHE) || directives.any(|it| is_named(it, "public") || is_named(it, "s-maxage"))
}
