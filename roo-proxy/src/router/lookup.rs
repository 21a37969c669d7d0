//! Finds the rules for the host, port and scheme of a request.

use std::sync::Arc;

use roo_route::{Access, HostName, Scheme};

use super::host_routes::{HostRoutes, PortRoutes};
use super::rules::Rules;
use super::{Entry, RouteTable};

impl RouteTable {
    /// The rules for a request: exact name before wildcard, and for each the exact port before any.
    /// `port` is the one in the client's `Host`, or none.
    ///
    /// A wildcard does not lead around a protected name: not over http if the name is protected over https, and not
    /// with a rule that is less strict than one of the name's other ports.
    pub(super) fn find_rules(&self, host: &HostName, port: Option<u16>, scheme: Scheme) -> Option<&Arc<Rules>> {
        let port = port.filter(|port| *port != scheme.default_port());
        self.find_by(host, scheme, |routes| routes.find(port))
    }

    pub(super) fn find_by(
        &self,
        host: &HostName,
        scheme: Scheme,
        of_port: impl Fn(&PortRoutes) -> Option<&Arc<Rules>>,
    ) -> Option<&Arc<Rules>> {
        let mut other_ports = None::<&PortRoutes>;
        for routes in self.for_host(host) {
            let found = of_port(routes.scheme(scheme));
            if found.is_some() || scheme == Scheme::Http && routes.https.is_protected() {
                let found = found.filter(|rules| other_ports.is_none_or(|own| self.is_as_strict_as(rules, own)));
                return found.filter(|rules| !self.bypasses_policy(host, rules));
            }
            other_ports = Some(routes.scheme(scheme)).filter(|own| own.is_protected());
        }
        None
    }

    /// A policy of both hosts does not count, since its exceptions would lift it from the wildcard too.
    #[cold]
    fn is_as_strict_as(&self, wildcard: &Rules, own: &PortRoutes) -> bool {
        own.rules().all(|rules| {
            let ([mine, theirs], all) =
                ([wildcard, rules].map(|it| &it.first().route.client_tls), rules.accesses(&self.policies));
            let covers =
                |mine: &[Access; 2]| all.iter().all(|it| mine.iter().zip(it).all(|(a, b)| a.is_as_strict_as(b)));
            (theirs.ca.is_none() || mine.ca == theirs.ca && mine.optional <= theirs.optional)
                && wildcard.accesses(&self.policies).iter().all(covers)
        })
    }

    /// The entry that stands for the origin that [`RouteTable::find_rules`] finds. Not for routing a request.
    #[cfg(test)]
    pub(super) fn find(&self, host: &HostName, port: Option<u16>, scheme: Scheme) -> Option<&Arc<Entry>> {
        self.find_rules(host, port, scheme).map(|rules| rules.first())
    }

    /// Whether any port of `host` has a route for `scheme`.
    pub(crate) fn serves(&self, host: &HostName, scheme: Scheme) -> bool {
        self.entry_of(host, scheme).is_some()
    }

    /// The port that a redirect to HTTPS names: `main_port`, unless `host` has HTTPS routes on other ports only.
    pub(crate) fn redirect_port(&self, host: &HostName, main_port: u16) -> u16 {
        if self.find_rules(host, Some(main_port), Scheme::Https).is_some() {
            return main_port;
        }

        let lowest_port = |routes: &HostRoutes| routes.https.ports.iter().map(|(port, _)| *port).min();
        self.for_host(host).find_map(lowest_port).unwrap_or(main_port)
    }

    /// The entry that stands for all ports of `host`: that of the exact name before that of the wildcard.
    pub(crate) fn entry_of(&self, host: &HostName, scheme: Scheme) -> Option<&Arc<Entry>> {
        self.for_host(host).find_map(|routes| routes.scheme(scheme).rules().next()).map(|rules| rules.first())
    }

    pub(super) fn for_host(&self, host: &HostName) -> impl Iterator<Item = &HostRoutes> {
        let wildcard = || host.parent().and_then(|parent| self.wildcard.get(parent));
        let own = self.exact.get(host).or_else(|| self.host(self.alias(host)?));
        own.into_iter().chain(std::iter::once_with(wildcard).flatten())
    }
}
