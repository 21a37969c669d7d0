//! The policies that the proxy's [`Config`] adds to the routes' own. They run last, so they lift no restriction.

use http::StatusCode;
use http::header::ACCESS_CONTROL_ALLOW_ORIGIN;
use roo_route::Route;

use super::{Chain, Decision, Policy, cors, rate_limit};
use crate::config::Config;
use crate::message::failure::Refusal;
use crate::pipeline::context::RequestContext;
use crate::pipeline::explain::Explainer;
use crate::router::Entry;

/// Clients of the original Roo know the message.
const DAILY_LIMIT: Refusal =
    Refusal { status: StatusCode::TOO_MANY_REQUESTS, reason: "rate-limited", message: "API Limit Reached" };

pub(super) fn compile(entry: &Entry, config: &Config) -> Chain {
    let is_route = !entry.origin.starts_with("dispatch/");
    let limit = (is_route && config.daily_limit.is_some()).then(|| Box::new(DailyLimit) as Box<dyn Policy>);
    let default_cors = config.default_cors.as_ref().filter(|_| is_route && takes_default_cors(&entry.route));
    limit.into_iter().chain(default_cors.map(cors::of)).collect()
}

/// A route with restricted access does not: other sites could read it through the browser of a client that is admitted.
fn takes_default_cors(route: &Route) -> bool {
    let settings = route.settings();
    let edits_cors = settings.headers.as_ref().is_some_and(|headers| {
        let edits = &headers.response;
        let mut names = edits.set.iter().chain(&edits.add).map(|(name, _)| name).chain(&edits.remove);
        names.any(|name| *name == ACCESS_CONTROL_ALLOW_ORIGIN)
    });
    settings.cors.is_none() && !edits_cors && !route.restricts_access() && route.client_tls.ca.is_none()
}

/// Counts in the one limiter that all routes share.
struct DailyLimit;

impl Policy for DailyLimit {
    fn explain(&self, explainer: &mut Explainer<'_>) {
        explainer.effect("daily_limit", "429 above this node's daily limit for each client");
    }

    fn on_request<'a>(&'a self, context: &'a mut RequestContext<'_>) -> Decision<'a> {
        let Some(limiter) = &context.client.worker.shared.daily_limiter else { return Decision::Continue };
        match limiter.admit(rate_limit::address_key(context.client_ip())) {
            Ok(()) => Decision::Continue,
            Err(wait) => Decision::Reply(rate_limit::refuse(context, &DAILY_LIMIT, wait)),
        }
    }
}
