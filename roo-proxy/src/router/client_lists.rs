//! Tests a client against the networks in a policy's `except` and the lists of a TCP or UDP route, and keeps it from leaving a
//! `match.clients` by a header.

use roo_route::policy::{Exception, Exceptions};
use roo_route::{Access, Route};

use super::choice::Choice;
use super::conditions::MatchInput;
use super::index::Index;
use crate::net::client_address::{ClientAddress, Grant};

/// Whether the client is in a network of `exceptions`. Its address is looked up only if there is such a network.
pub(crate) fn excepts_client(exceptions: &Exceptions, client: &dyn Fn() -> Option<ClientAddress>) -> bool {
    let networks = exceptions.items.iter().filter_map(Exception::network);
    networks.clone().next().and_then(|_| client()).is_some_and(|client| client.is_in(Grant::Except, networks))
}

impl Index {
    /// The choice whose guard a private client would escape by its own `X-Forwarded-For`, which takes it out of a
    /// `match.clients`. `serving` is the choice that the request has found with that header.
    ///
    /// A rule for the guests' network has a login, and the main rule has none:
    /// - Refused: a guest who sends `X-Forwarded-For: 192.0.2.7`.
    /// - Admitted: the same request, if the main rule has the login and the guests' rule has none.
    pub(super) fn escaped_by_header<'a>(&'a self, serving: &'a Choice, facts: &MatchInput<'_>) -> Option<&'a Choice> {
        let client = (facts.client)().filter(|client| client.visitor.is_some() && !serving.denies)?;
        let without_header = || Some(ClientAddress { visitor: None, ..client });
        let facts = facts.with_client(&without_header);

        // Without the header, no rule would serve this client.
        let Some(place) = self.find(&facts) else { return Some(serving) };
        let own = self.serving(place, &facts);
        let is_weaker = |access: &Access| own.members.iter().any(|member| !access.is_as_strict_as(&member.access));
        let escapes = own.denies || serving.members.iter().any(|member| is_weaker(&member.access));
        (escapes && !std::ptr::eq(own, serving)).then_some(own)
    }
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
