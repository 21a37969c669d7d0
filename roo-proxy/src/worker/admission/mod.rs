//! Decisions by a client's address that depend on more than its route: bans, address lists and countries.
//!
//! Bans are not a policy. They are checked when a worker accepts a connection, and for each request from a trusted proxy. A
//! new ban wakes the open connections that it covers, so that they close.

pub(crate) mod banned;
pub(crate) mod bans;
pub(crate) mod countries;
pub(crate) mod networks;
pub(crate) mod relays;
pub(crate) mod rules;

use std::net::IpAddr;
use std::time::Duration;

use arc_swap::{ArcSwap, ArcSwapOption};
use roo_util::LogThrottle;

use super::shared::Shared;
use super::versioned::Snapshot;
use crate::codec::Fields;
use crate::codec::proxy_protocol::Ends;
use crate::map::Map;
use crate::net::client_address::{ClientAddress, Grant, Visitor, is_private_address};
use crate::net::stands_for::{ForwardingHeaders, StandsFor};
use bans::{BanCause, Bans};
use countries::Countries;
use networks::Networks;

/// What the proxy's owner has published about addresses.
#[derive(Default)]
pub(crate) struct Admission {
    pub(crate) bans: Bans,
    /// Trusted in addition to those of the configuration.
    pub(crate) listed_proxies: Snapshot<Networks>,
    /// By name. A list that was never fetched is missing.
    pub(crate) lists: ArcSwap<Map<String, Networks>>,
    pub(crate) countries: ArcSwapOption<Countries>,
    pub(crate) relays: relays::WatchedRelays,
}

impl Admission {
    pub(crate) fn client(&self, address: IpAddr) -> ClientAddress {
        let ip = address.to_canonical();
        ClientAddress { ip, is_relay: self.relays.contains(ip), visitor: None }
    }

    /// Whether `address` is a public proxy from a downloaded list, such as a CDN's, which others use too.
    pub(crate) fn is_shared_proxy(&self, address: IpAddr) -> bool {
        self.listed_proxies.version() > 0
            && !is_private_address(address)
            && self.listed_proxies.load().contains(address)
    }

    /// Whether a connection may reach services without a route: on the dispatch listener, or on a port that it has opened.
    /// `visitor` is the address for which the peer forwards a request.
    pub(crate) fn may_dispatch(&self, ends: &Ends, visitor: Option<Visitor>) -> bool {
        static THROTTLE: LogThrottle = LogThrottle::new(Duration::from_mins(1));

        let peer = ends.source.ip();
        // A local program that calls the machine's public address connects from that address. It may pass on the headers of
        // its own visitors, as a service does that calls another one.
        let is_local = peer.to_canonical().is_loopback() || peer == ends.destination.ip();
        let is_admitted = match StandsFor::of(peer, self.relays.may_forward(peer, ends.destination.port()), []) {
            StandsFor::HiddenVisitors => false,
            StandsFor::PrivateClient => is_local || visitor.is_none_or(|it| is_private_address(it.ip) && !it.is_relay),
            StandsFor::Stranger | StandsFor::Visitor(_) => is_local,
        };
        if !is_admitted && THROTTLE.allows() {
            tracing::warn!(
                %peer,
                "--dispatch refuses public addresses, also in forwarding headers, and Docker's relays, because it bypasses the \
                 logins of routes; to serve this client, give the service a route; if Roo runs in a container and the client on \
                 its host, give the container the host's network (--network host) instead of publishing the port"
            );
        }
        is_admitted
    }
}

impl Shared {
    /// The client at `address` as lists see it in a request with these headers. `is_passed_on` is whether a trusted proxy has
    /// named that address in `X-Forwarded-For`.
    pub(crate) fn client_of_request(&self, address: IpAddr, fields: &Fields<'_>, is_passed_on: bool) -> ClientAddress {
        let client = self.admission.client(address);
        if !is_private_address(client.ip) {
            return client;
        }

        let forwarding = ForwardingHeaders::of(fields.iter().map(|field| (field.name, field.value)));
        if !forwarding.is_present() {
            return client;
        }

        let named = if is_passed_on || self.is_trusted_proxy(client.ip) {
            forwarding.visitor_beyond(client.ip, |proxy| self.is_trusted_proxy(proxy))
        } else {
            forwarding.visitor()
        };
        ClientAddress {
            visitor: named.map(|ip| Visitor { ip, is_relay: self.admission.relays.contains(ip) }),
            ..client
        }
    }

    pub(crate) fn is_trusted_proxy(&self, address: IpAddr) -> bool {
        let configured = &self.settings.load().trusted_proxies;
        let listed = &self.admission.listed_proxies;
        if configured.is_empty() && listed.version() == 0 {
            return false;
        }

        let client = self.admission.client(address);
        client.is_in(Grant::TrustedProxies, configured) || listed.load().grants(Grant::TrustedProxies, client)
    }

    /// Whether connections from `address` begin with a header of the PROXY protocol.
    pub(crate) fn sends_proxy_header(&self, address: IpAddr) -> bool {
        let senders = &self.settings.load().proxy_protocol_from;
        !senders.is_empty() && self.admission.client(address).is_in(Grant::ProxyProtocol, senders)
    }

    /// The first cause for which `address` is banned.
    pub(crate) fn ban_cause(&self, address: IpAddr) -> Option<BanCause> {
        let address = address.to_canonical();
        BanCause::ALL
            .into_iter()
            .find(|cause| self.admission.bans.lists(*cause, address) && !self.is_exempt(*cause, address))
    }

    /// Whether `address` is banned. If so, a refusal is counted.
    #[inline]
    pub(crate) fn refuses_banned(&self, address: IpAddr) -> bool {
        let bans = &self.admission.bans;
        !bans.is_empty() && self.ban_cause(address).inspect(|cause| bans.count_refusal(*cause)).is_some()
    }

    /// Whether bans of this cause leave `address` alone. A ban of a proxy or a node would hit all clients behind it.
    pub(crate) fn is_exempt(&self, cause: BanCause, address: IpAddr) -> bool {
        let exempt = self.admission.bans.exempt.load();
        let is_own = || {
            // 0.0.0.0 stands for every client that a trusted proxy cannot name.
            address.is_loopback()
                || address.is_unspecified()
                || exempt.local.contains(address)
                || self.cluster_listeners.load().iter().any(|listener| listener.ip() == address)
        };
        exempt.always.contains(address)
            || self.is_trusted_proxy(address)
            || self.sends_proxy_header(address)
            || cause != BanCause::Manual && is_own()
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn dispatch_serves_private_networks_and_the_machine_itself() {
        let may_dispatch = |peer: &str| {
            let peer: IpAddr = peer.parse().unwrap();
            Admission::default()
                .may_dispatch(&Ends::new((peer, 1000).into(), "203.0.113.1:1234".parse().unwrap()), None)
        };
        for peer in ["127.0.0.1", "10.1.2.3", "::ffff:192.168.1.7", "100.101.102.103", "fd00::1", "203.0.113.1"] {
            assert!(may_dispatch(peer), "{peer}");
        }
        for peer in ["203.0.113.9", "::ffff:203.0.113.9", "2001:db8::1"] {
            assert!(!may_dispatch(peer), "{peer}");
        }
    }

    #[test]
    fn dispatch_refuses_a_proxy_on_another_machine_that_forwards_a_stranger() {
        for (peer, visitor, expected) in [
            ("10.1.2.3:1", "203.0.113.9", false),
            ("10.1.2.3:1", "10.1.2.4", true),
            ("127.0.0.1:1", "203.0.113.9", true),
        ] {
            let ends = Ends::new(peer.parse().unwrap(), "10.0.0.1:1234".parse().unwrap());
            let visitor = Visitor { ip: visitor.parse().unwrap(), is_relay: false };
            assert_eq!(Admission::default().may_dispatch(&ends, Some(visitor)), expected, "{peer}");
        }
    }
}
