//! TCP and UDP for the proxy's owner: port status, explanations and the handover of sockets.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use roo_route::{HostPattern, RuleKey, Transport};

use super::Control;
use super::explain::{Forwarding, forwarding};
use super::proxy::Proxy;
use crate::router::client_lists::stream_refusal;
use crate::worker::admission::rules::ClientRule;
use crate::worker::stream_ports::{StreamPortView, StreamSocket};

/// What would happen to a TCP connection or a UDP datagram.
#[derive(Clone, Debug)]
pub struct StreamExplanation {
    /// The rule that takes it, and its instances.
    pub forwarding: Forwarding,
    /// Why the rule refuses it, as in the access log.
    pub refusal: Option<&'static str>,
    /// Whether Roo ends the client's TLS.
    pub terminates_tls: bool,
}

impl Control {
    /// The ports of the HTTPS listeners, which TCP routes with host names share.
    pub fn https_ports(&self) -> &[u16] {
        &self.0.stream_ports.https
    }

    /// The open TCP and UDP ports, and those that routes need but that cannot be opened.
    pub fn stream_ports(&self) -> Vec<StreamPortView> {
        let ports = &self.0.stream_ports;
        let view = |&(transport, address): &(Transport, SocketAddr)| StreamPortView { transport, address, error: None };
        ports.addresses.load().iter().map(view).chain(ports.failed.load().iter().cloned()).collect()
    }

    /// Opens a free port on `ip` that forwards to the instances of `service`, or returns the one that already does. The
    /// port closes after 10 minutes without a connection.
    ///
    /// # Errors
    ///
    /// If `service` is not a valid name, 1,024 such ports are open, or the system has no free port.
    pub fn open_stream_port(&self, transport: Transport, ip: IpAddr, service: &str) -> io::Result<u16> {
        self.0.stream_ports.open_for_service(transport, ip, service)
    }

    /// Explains a connection to the port of `asked` with its host as the SNI. `None` if no TCP or UDP rule takes it.
    pub async fn explain_stream(&self, asked: &RuleKey, client: Option<IpAddr>) -> Option<StreamExplanation> {
        let (transport, port) = asked.stream_port()?;
        let name = match &asked.origin.host {
            host if host.is_any() => None,
            HostPattern::Exact(name) => Some(name.clone()),
            HostPattern::Wildcard(parent) => format!("_any.{parent}").parse().ok(),
        };
        let routes = Arc::clone(&self.0.routes.load());
        let entry = if transport == Transport::Tcp && routes.is_https_port(port, self.https_ports()) {
            routes.find_shared_stream(port, name.as_ref()?)?
        } else {
            routes.find_stream((transport, port), name.as_ref())?
        };
        let client = client.map(|ip| self.0.admission.client(ip));
        let rules = ClientRule::all_of(&entry.route);
        let by_rules = rules.iter().find_map(|rule| rule.explain(&self.0.admission, client).1);
        Some(StreamExplanation {
            forwarding: forwarding(&self.0, entry).await,
            refusal: stream_refusal(&entry.route, client).or(by_rules.map(|refusal| refusal.reason)),
            terminates_tls: entry.route.terminates_tls(),
        })
    }

    /// Takes the sockets of the previous process. Call it before the proxy [opens](Proxy::open); those that no route needs
    /// by then are closed.
    pub fn inherit_stream_sockets(&self, sockets: Vec<StreamSocket>) {
        self.0.stream_ports.inherited.lock().extend(sockets);
    }
}

impl Proxy {
    /// As [`Proxy::sockets`], for the ports of TCP and UDP routes.
    ///
    /// # Errors
    ///
    /// If the system has no more file descriptors.
    pub fn stream_sockets(&self) -> io::Result<Vec<StreamSocket>> {
        let control = self.control();
        let open = control.0.stream_ports.open.borrow();
        let of_routes = open.iter().filter(|own| own.port.service.is_none());
        let sockets = of_routes.flat_map(|own| own.sockets.iter().map(|socket| (own.port.transport, socket)));
        sockets.map(|(transport, socket)| Ok(StreamSocket { transport, socket: socket.try_clone()?.into() })).collect()
    }
}
