//! Tests a client against the networks in a policy's `except`, and against the lists of a TCP or UDP route.

use roo_route::Route;
use roo_route::policy::{Exception, Exceptions};

use crate::net::client_address::{ClientAddress, Grant};

/// Whether the client is in a network of `exceptions`. Its address is looked up only if there is such a network.
pub(crate) fn excepts_client(exceptions: &Exceptions, client: &dyn Fn() -> Option<ClientAddress>) -> bool {
    let networks = exceptions.items.iter().filter_map(Exception::network);
    networks.clone().next().and_then(|_| client()).is_some_and(|client| client.is_in(Grant::Except, networks))
}

/// Why a TCP or UDP route refuses a client. The client lists are skipped if its address is not known.
pub(crate) fn stream_refusal(route: &Route, client: Option<ClientAddress>) -> Option<&'static str> {
    let settings = route.settings();
    let is_in = |grant, list: &[ipnet::IpNet]| client.is_some_and(|client| client.is_in(grant, list));
    let is_denied = client.is_some_and(|client| settings.deny_clients.iter().any(|it| it.contains(&client.ip)));
    let is_unlisted =
        client.is_some() && settings.allow_clients.as_ref().is_some_and(|allow| !is_in(Grant::AllowClients, allow));

    if settings.closed.is_some() {
        Some("route-not-understood")
    } else if is_unlisted || is_denied {
        Some("client-denied")
    } else {
        settings
            .maintenance
            .on()
            .filter(|pause| !is_in(Grant::Maintenance, &pause.allow_clients))
            .map(|_| "maintenance")
    }
}
