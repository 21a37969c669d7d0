//! Redirects.
//!
//! On a route with a login, the target of a redirect may be a secret, such as a share link. So that redirect follows the
//! login. A redirect that only moves the requested path, as from `www.` to the bare name, precedes the login.

use bytes::Bytes;
use http::header::LOCATION;
use http::{HeaderValue, Response, StatusCode};

use super::{Decision, Policy};
use crate::message::failure::Failure;
use crate::pipeline::context::{LocalReply, RequestContext};
use crate::pipeline::explain::Explainer;
use crate::router::Entry;
use crate::router::index::UNKNOWN_PATH;
use crate::router::log_once::LogOnce;
use crate::router::rewrite::{Url, redirected};

const AFTER_LOGIN: &str = "the redirect follows the login, because its target does not keep {path}; \
    if the target is public, move the redirect to a route with \"auth\": \"none\"";

pub(super) fn compile(entry: &Entry) -> Option<Box<dyn Policy>> {
    let stage = if entry.route.has_login() { Stage::BeforeLogin } else { Stage::Only };
    (!entry.route.settings().redirects.is_empty()).then(|| Box::new(Redirects { stage, log: LogOnce::default() }) as _)
}

pub(super) fn compile_after_login(entry: &Entry) -> Option<Box<dyn Policy>> {
    let is_needed = entry.route.has_login() && !entry.route.settings().redirects.is_empty();
    is_needed.then(|| Box::new(Redirects { stage: Stage::AfterLogin, log: LogOnce::default() }) as _)
}

struct Redirects {
    stage: Stage,
    log: LogOnce,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Stage {
    /// The route has no login.
    Only,
    BeforeLogin,
    AfterLogin,
}

/// A redirect that applies to a request.
struct Found {
    status: StatusCode,
    location: String,
    keeps_path: bool,
}

impl Policy for Redirects {
    fn explain(&self, explainer: &mut Explainer<'_>) {
        match decide(explainer.entry, explainer.url) {
            Ok(Some(found)) if self.answers(&found) => {
                let Found { status, location, .. } = found;
                let why = if self.stage == Stage::AfterLogin { format!("; {AFTER_LOGIN}") } else { String::new() };
                explainer.effect("redirect", format!("answers {} with the location {location}{why}", status.as_u16()));
                explainer.end(Ok(status));
            }
            Ok(Some(_)) => {}
            _ if self.stage == Stage::AfterLogin => {}
            other => {
                explainer.effect("redirect", "does not apply to this URL");
                if let Err(failure) = other {
                    explainer.end(Err(failure));
                }
            }
        }
    }

    fn on_request<'a>(&'a self, context: &'a mut RequestContext<'_>) -> Decision<'a> {
        let url = Url {
            scheme: context.client.peer.client_scheme(&context.request.fields),
            host: context.target.host.as_str(),
            port: context.target.port,
            target: context.path_and_query(),
        };
        match decide(context.entry, &url) {
            Ok(Some(found)) if self.answers(&found) => Decision::Reply(reply(context, found.status, found.location)),
            Ok(Some(_)) => {
                if self.log.is_first() {
                    tracing::info!(route = %context.entry.origin, "{AFTER_LOGIN}");
                }
                Decision::Continue
            }
            Ok(None) => Decision::Continue,
            Err(failure) => Decision::Reply(context.fail(failure)),
        }
    }
}

impl Redirects {
    fn answers(&self, found: &Found) -> bool {
        match self.stage {
            Stage::Only => true,
            Stage::BeforeLogin => found.keeps_path,
            Stage::AfterLogin => !found.keeps_path,
        }
    }
}

/// `None` if the request goes on to a destination.
fn decide(entry: &Entry, url: &Url<'_>) -> Result<Option<Found>, Failure> {
    match redirected(entry, url) {
        None if !entry.route.has_content() => Err(Failure::Policy(&UNKNOWN_PATH)),
        None => Ok(None),
        Some((redirect, location)) => {
            let keeps_path = keeps_path(&redirect.to, &location, url.target);
            Ok(Some(Found { status: redirect.status, location, keeps_path }))
        }
    }
}

/// Whether `to` has `{path}`, or has groups that give the same result, as `https://shop.example/$1` may.
fn keeps_path(to: &str, location: &str, requested: &str) -> bool {
    let after_scheme = location.split_once("://").map_or("", |(_, rest)| rest);
    let target = after_scheme.find('/').map(|start| &after_scheme[start..]);
    to.contains("{path}") || to.contains('$') && target == Some(requested)
}

pub(super) fn reply(context: &RequestContext<'_>, status: StatusCode, location: String) -> LocalReply {
    let Ok(location) = HeaderValue::from_bytes(location.as_bytes()) else {
        return context.fail(Failure::BadRequest { why: "the request target is not valid" });
    };
    let mut response = Box::new(Response::new(Bytes::new()));
    *response.status_mut() = status;
    response.headers_mut().insert(LOCATION, location);
    LocalReply { response, reason: None }
}
