//! The relays in front of the proxy, such as Docker's userland proxy. `Engine::relays` in `roo-docker` finds them.

use std::net::IpAddr;

use ipnet::IpNet;

use super::Control;
use crate::net::client_address::recently_refused_proxies;
use crate::worker::admission::relays::Relays;

impl Control {
    /// Swaps the addresses from which relays connect. Such an address matches a list that grants something only if the list
    /// names exactly that address, or everybody. `direct_ports` are the ports that are published without a relay.
    pub fn set_relays(&self, sources: Vec<IpNet>, direct_ports: Vec<u16>) {
        self.0.admission.relays.known.store(Relays { sources, direct_ports });
    }

    /// Whether a connection from `peer` to the local port `port` may be that of a stranger behind a relay.
    pub fn is_relayed(&self, peer: IpAddr, port: u16) -> bool {
        self.0.admission.relays.may_forward(peer, port)
    }

    /// If `client` is a relay, a sentence that says which lists it matches.
    pub fn explain_relay(&self, client: IpAddr) -> Option<String> {
        self.0.admission.client(client).rule("an allow list")
    }

    /// Whether an HTTP route has had a request in the last hour from a relay with one address that is not a trusted proxy.
    pub fn has_relayed_visitor(&self) -> bool {
        self.0.admission.relays.has_recent_visitor()
    }

    /// Proxies at private addresses that are not trusted, and that a list has therefore refused in the last hour.
    pub fn refused_proxies(&self) -> Vec<IpAddr> {
        recently_refused_proxies().into_iter().filter(|proxy| !self.0.is_trusted_proxy(*proxy)).collect()
    }
}
