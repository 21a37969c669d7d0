//! Finds the rule that has a setting of its origin or host.
//!
//! An earlier release may have stored a setting of an origin on a path rule, which gives a warning. If that rule's
//! `client_tls` is stricter than the main route's, it applies to all paths of the host. If the two name different CAs,
//! the path rule is closed.

use std::sync::Arc;

use roo_route::policy::Domains;
use roo_route::{CertificateIssuer, HostPattern, RuleKey};

use super::rules::Rules;
use super::{Entry, HostRoutes, RouteTable};

impl RouteTable {
    /// The `certificate_issuer` of a host. All its ports share one certificate, so the origin without a port comes first.
    pub fn certificate_issuer(&self, host: &HostPattern) -> Option<CertificateIssuer> {
        let https = self.host(host).into_iter().flat_map(|routes| routes.https.rules());
        https.chain(self.streams.of_host(host)).find_map(|rules| rules.first().route.certificate_issuer)
    }

    /// The entry that stands for the origin of this rule in handshakes, also if the rule itself is gone.
    pub(crate) fn origin_entry(&self, key: &RuleKey) -> Option<&Arc<Entry>> {
        let rules = if key.transport.is_some() { self.streams.get(key) } else { self.rules_of(&key.origin) };
        rules.map(|rules| rules.first())
    }
}

impl HostRoutes {
    /// The rule whose value of a field under `domains` holds for the host, with that value. The root rule of HTTPS comes first.
    pub(super) fn domains_setting<T>(&self, value: impl Fn(&Domains) -> Option<T>) -> Option<(&Arc<Entry>, T)> {
        let mut entries = self.origins().flat_map(|rules| rules.iter().map(|rule| &rule.entry));
        entries.find_map(|entry| Some((entry, value(&entry.route.settings().domains)?)))
    }

    pub(super) fn origins(&self) -> impl Iterator<Item = &Arc<Rules>> {
        self.https.rules().chain(self.http.rules())
    }
}
