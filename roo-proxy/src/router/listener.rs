//! How the port of a connection takes part in choosing its route.

use std::sync::Arc;

use roo_route::{HostName, Scheme};

use super::RouteTable;
use super::rules::Rules;

/// The kind of socket that accepted a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Listener {
    /// The first configured port of a scheme. Any port may be forwarded to it, so `Host` decides.
    Main,
    /// Another configured port. A route that names it wins; otherwise `Host` decides.
    Secondary(u16),
    /// Opened for the routes that name it, and serves no others.
    Additional(u16),
}

impl Listener {
    /// The port, if it takes precedence over that in `Host`.
    pub(crate) fn port(self) -> Option<u16> {
        match self {
            Listener::Main => None,
            Listener::Secondary(port) | Listener::Additional(port) => Some(port),
        }
    }
}

impl RouteTable {
    /// The rules for a request on `listener`. `port` is the one in `Host`.
    pub(crate) fn find_on(
        &self,
        listener: Listener,
        host: &HostName,
        port: Option<u16>,
        scheme: Scheme,
    ) -> Option<&Arc<Rules>> {
        match listener {
            Listener::Main => self.find_rules(host, port, scheme),
            Listener::Secondary(own) => self
                .find_rules(host, Some(own), scheme)
                .filter(|rules| rules.origin().port == Some(own))
                .or_else(|| self.find_rules(host, port, scheme)),
            Listener::Additional(own) => self.find_by(host, scheme, |routes| routes.own(Some(own))),
        }
    }
}
