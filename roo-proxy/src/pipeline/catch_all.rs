//! Routes a request by the host `*`, after all other ways to serve its host.

use roo_route::Scheme;

use super::node_health;
use super::routing::{RouteAction, RouteMatch, action_for, check_listener, select_or_redirect};
use crate::codec::Request;
use crate::message::failure::Failure;
use crate::message::request_id::RequestId;
use crate::router::target::Target;
use crate::worker::client::Client;

/// Gives `*` a request that [`route_request`](super::route_request) has refused for its host, and passes other results on.
///
/// The connection does not remember the result, since its next request may be a health check.
#[cold]
pub(super) fn or_catch_all(
    routed: Result<RouteAction, Failure>,
    client: &Client,
    request: &Request<'_>,
    id: &RequestId,
) -> Result<RouteAction, Failure> {
    let is_health_check = || client.tls.is_none() && node_health::is_check(request);
    if !matches!(routed, Err(Failure::UnknownHost)) || client.is_dispatch() || is_health_check() {
        return routed;
    }
    let target = Target::of(request, &client.recent)?;
    action_for(route(client, &target, request)?, target, request, id)
}

fn route(client: &Client, target: &Target, request: &Request<'_>) -> Result<RouteMatch, Failure> {
    let (shared, scheme) = (&client.worker.shared, client.peer.client_scheme(&request.fields));
    let routes = shared.routes.load();
    let find = |scheme| routes.find_catch_all(client.listener(), &target.host, target.port, scheme);
    let rules = find(scheme).or_else(|| find(client.peer.scheme));
    if let Some(rules) = rules {
        // The SNI has named a known host, whose rules a different `Host` must not avoid.
        let has_other_sni = client.tls.as_ref().is_some_and(|tls| !tls.is_default);
        // A load balancer has terminated TLS, so nobody has checked what the route asks of a handshake.
        let lacks_handshake = client.tls.is_none() && rules.first().asked.is_some();
        if has_other_sni || lacks_handshake {
            return Err(Failure::Misdirected);
        }
        check_listener(client, rules)?;
    }
    let redirects = || scheme == Scheme::Http && routes.catches(Some(&target.host), Scheme::Https);
    select_or_redirect(client, target, request, rules.map(|rules| &**rules), redirects)
}
