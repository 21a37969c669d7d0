//! The paths that Roo answers itself on a host that has a rule with `auth.oidc`.

use std::sync::Arc;

use http::StatusCode;
use roo_route::Restrictions;

use super::{parameter, query};
use crate::codec::Request;
use crate::pipeline::explain::Explainer;
use crate::router::Entry;
use crate::router::rules::Rules;
use crate::worker::sessions::digest;

pub(super) const PREFIX: &str = "/.roo/oidc/";
pub(super) const LOGIN: &str = "/.roo/oidc/login";
pub(super) const CALLBACK: &str = "/.roo/oidc/callback";
pub(super) const LOGOUT: &str = "/.roo/oidc/logout";
const BACKCHANNEL_LOGOUT: &str = "/.roo/oidc/backchannel-logout";

pub(super) enum Endpoint {
    Login,
    Callback,
    Logout,
    BackchannelLogout,
    Unknown,
}

impl Endpoint {
    #[inline]
    pub(super) fn of(request: &Request<'_>) -> Option<Endpoint> {
        if !request.path.starts_with(PREFIX) {
            return None;
        }
        Some(match (request.method, request.path.split('?').next().unwrap_or_default()) {
            ("GET", LOGIN) => Endpoint::Login,
            ("GET", CALLBACK) => Endpoint::Callback,
            ("GET" | "POST", LOGOUT) => Endpoint::Logout,
            ("POST", BACKCHANNEL_LOGOUT) => Endpoint::BackchannelLogout,
            _ => Endpoint::Unknown,
        })
    }

    pub(super) fn explain(explainer: &mut Explainer<'_>, what: &str, status: StatusCode) {
        explainer.effect("auth.oidc", format!("Roo answers this path itself: {what}"));
        explainer.end(Ok(status));
    }
}

/// The rule that answers a request for one of Roo's own paths: the one that `state` or `client_id` names, or else the
/// first with `auth.oidc`. The rule whose prefix matches may belong to another service.
#[inline]
pub(crate) fn endpoint_rule(rules: &Rules, request: &Request<'_>) -> Option<Arc<Entry>> {
    if !request.path.starts_with(PREFIX) {
        return None;
    }
    let query = query(request);
    let (state, client) = (parameter(query, "state"), parameter(query, "client_id"));
    let client_of = |entry: &Entry| entry.route.settings().oidc().map(|oidc| oidc.client_id.clone());
    let all = || rules.with_wildcard().map(|rule| &rule.entry).filter(|entry| client_of(entry).is_some());
    let is_named = |entry: &&Arc<Entry>| match &state {
        Some(state) => state.starts_with(&rule_id(entry)),
        None => client_of(entry) == client,
    };
    all().find(is_named).or_else(|| all().next()).cloned()
}

/// A rule that inherits its login for some requests only leaves the callback to the rule that has the login.
pub(super) fn rule_id(entry: &Entry) -> String {
    let mut inherited = entry.inherited().iter();
    match inherited.find(|one| one.is_conditional && one.restrictions.contains(Restrictions::AUTH)) {
        Some(login) => digest(&[&login.source.key.to_string()]),
        None => digest(&[&entry.origin]),
    }
}
