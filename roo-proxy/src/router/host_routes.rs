//! The origins of one host, by scheme and port.

use std::sync::Arc;

use roo_route::Scheme;

use super::rules::Rules;

#[derive(Clone, Default)]
pub(super) struct HostRoutes {
    pub(super) http: PortRoutes,
    pub(super) https: PortRoutes,
}

/// Few names have more than one port, hence a list.
#[derive(Clone, Default)]
pub(super) struct PortRoutes {
    pub(super) any: Option<Arc<Rules>>,
    pub(super) ports: Vec<(u16, Arc<Rules>)>,
}

impl HostRoutes {
    pub(super) fn scheme(&self, scheme: Scheme) -> &PortRoutes {
        match scheme {
            Scheme::Http => &self.http,
            Scheme::Https => &self.https,
        }
    }

    pub(super) fn scheme_mut(&mut self, scheme: Scheme) -> &mut PortRoutes {
        match scheme {
            Scheme::Http => &mut self.http,
            Scheme::Https => &mut self.https,
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.http.is_empty() && self.https.is_empty()
    }
}

impl PortRoutes {
    pub(super) fn is_empty(&self) -> bool {
        self.any.is_none() && self.ports.is_empty()
    }

    pub(super) fn is_protected(&self) -> bool {
        self.rules().any(|rules| rules.restricts_access || rules.first().route.client_tls.ca.is_some())
    }

    pub(super) fn find(&self, port: Option<u16>) -> Option<&Arc<Rules>> {
        self.own(port).or(self.any.as_ref())
    }

    pub(super) fn rules(&self) -> impl Iterator<Item = &Arc<Rules>> {
        self.any.iter().chain(self.ports.iter().map(|(_, rules)| rules))
    }

    pub(super) fn renew(&mut self, previous: &PortRoutes) {
        let any = self.any.iter_mut().map(|rules| (None, rules));
        for (port, rules) in any.chain(self.ports.iter_mut().map(|(port, rules)| (Some(*port), rules))) {
            if let Some(old) = previous.own(port) {
                *rules = Arc::new(rules.renewed(old));
            }
        }
    }

    /// The rules of this very port.
    pub(super) fn own(&self, port: Option<u16>) -> Option<&Arc<Rules>> {
        let Some(port) = port else { return self.any.as_ref() };
        self.ports.iter().find(|(own, _)| *own == port).map(|(_, rules)| rules)
    }

    pub(super) fn replace(&mut self, port: Option<u16>, rules: Option<Arc<Rules>>) {
        match port {
            None => self.any = rules,
            Some(port) => {
                self.ports.retain(|(own, _)| *own != port);
                self.ports.extend(rules.map(|rules| (port, rules)));
            }
        }
    }
}
