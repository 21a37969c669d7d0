//! Routes a request again after it has waited.

use std::cell::Cell;

use tokio::sync::oneshot;
use tokio::time::Instant;

use super::catch_all::or_catch_all;
use super::routing::{RouteAction, route_request};
use crate::codec::Request;
use crate::message::failure::Failure;
use crate::message::request_id::RequestId;
use crate::router::Entry;
use crate::router::target::Target;
use crate::worker::client::Client;

/// Whether the request no longer leads to `entry`. `version` is a version of the route table in which it did.
pub(crate) fn has_route_changed(
    client: &Client,
    request: &Request<'_>,
    id: &RequestId,
    entry: &Entry,
    version: &Cell<u64>,
) -> bool {
    let current = client.worker.shared.routes.version();
    // A derived rule may have passed the request on to another version of its rule.
    let is_version = |found: &Entry| {
        found.id == entry.id
            || !found.lifted.is_empty()
                && found.key == entry.key
                && client.worker.shared.routes.load().is_current(entry)
    };
    let is_same = current == version.get()
        || matches!(reroute_request(client, request, id, entry), Ok(RouteAction::Forward { entry, .. }) if is_version(&entry));
    if is_same {
        version.set(current);
    }
    !is_same
}

/// As [`route_request`]. `*` may take the request only if it had it before: any other request is for a host that was
/// known when it arrived.
pub(super) fn reroute_request(
    client: &Client,
    request: &Request<'_>,
    id: &RequestId,
    previous: &Entry,
) -> Result<RouteAction, Failure> {
    let routed = route_request(client, request, id);
    match previous.key.as_ref().is_some_and(|key| key.origin.host.is_any()) {
        true => or_catch_all(routed, client, request, id),
        false => routed,
    }
}

/// As [`route_request`], for a request that has waited on the route `previous`.
#[cold]
pub(crate) fn route_again(
    client: &Client,
    request: &Request<'_>,
    id: &RequestId,
    previous: &Entry,
    version: &Cell<u64>,
) -> Result<RouteAction, Failure> {
    version.set(client.worker.shared.routes.version());
    let action = reroute_request(client, request, id, previous);
    match &action {
        // The host existed when the request arrived.
        Err(Failure::UnknownHost) => return Err(Failure::NoUpstream),
        Ok(RouteAction::Forward { entry, .. }) if entry.key == previous.key => {
            entry.upstreams.inherit_outage(&previous.upstreams, Instant::now());
        }
        _ => {}
    }
    action
}

/// For a request that [`route_request`] has refused for its host: waits for `domains.ask`, and then tries `*`.
pub(crate) async fn route_unknown_host(
    client: &Client,
    request: &Request<'_>,
    id: &RequestId,
) -> Result<RouteAction, Failure> {
    let mut routed = Err(Failure::UnknownHost);
    if let Some(decided) = request_domain(client, request) {
        let _waiting = client.activity.wait();
        let decided = tokio::time::timeout(client.worker.shared.config.certificate_wait, decided);
        client.worker.stop.drain.run_until_cancelled(decided).await;
        routed = route_request(client, request, id);
    }
    or_catch_all(routed, client, request, id)
}

/// Starts `domains.ask` for the unknown host of a plain HTTP request. With TLS, the handshake does that.
fn request_domain(client: &Client, request: &Request<'_>) -> Option<oneshot::Receiver<()>> {
    if client.tls.is_some() || client.is_dispatch() || super::node_health::is_check(request) {
        return None;
    }
    client.worker.shared.request_domain(Some(Target::of(request, &client.recent).ok()?.host.as_str()))
}
