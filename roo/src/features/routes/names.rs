//! Which names need a certificate, with which keys, and from which issuer.

use std::collections::BTreeSet;

use roo_acme::{IssuerKind, Keys, wildcard_above};
use roo_kv::Key;
use roo_proxy::CATCH_ALL_CERTIFICATE;
use roo_route::{CertificateIssuer, HostPattern, Origin, Route, Scheme};

use super::Stored;
use super::table_builder::TableBuilder;

impl TableBuilder {
    /// Sets the names that have on-demand certificates. Returns whether the names to certify have changed.
    pub(super) fn set_visited(&mut self, visited: BTreeSet<String>) -> bool {
        let before = std::mem::replace(&mut self.visited, visited);
        let other: Vec<String> = before.symmetric_difference(&self.visited).cloned().collect();
        other.iter().filter(|name| self.note(name)).count() > 0
    }

    /// Brings the names up to date with the table, after a change at `origin`.
    pub(super) fn note_name(&mut self, origin: &Origin) -> bool {
        if origin.host.is_any() {
            return self.note(CATCH_ALL_CERTIFICATE);
        }
        let name = origin.host.to_string();
        let below = |visited: &&String| wildcard_above(visited).as_ref() == Some(&name);
        let below: Vec<String> = match origin.host {
            HostPattern::Exact(_) => Vec::new(),
            HostPattern::Wildcard(_) => self.visited.iter().filter(below).cloned().collect(),
        };
        let others = below.iter().filter(|name| self.note(name)).count();
        let is_changed = self.note(&name);
        // A wildcard for HTTP needs no certificate, but takes its names from the aliases.
        let affects_aliases = is_changed || origin.scheme == Scheme::Http && name.starts_with('*');
        let aliases = if affects_aliases { self.state.domains.affected_by(&origin.host) } else { Vec::new() };
        aliases.iter().filter(|name| self.note(name)).count() > 0 || is_changed || others > 0
    }

    pub(super) fn note(&mut self, name: &str) -> bool {
        let host = self.serving_host(name);
        let wanted = host.as_ref().map(|host| self.keys_of(&host.to_string()));
        // No CA is asked on behalf of unknown hosts.
        let issuer_of = |host: HostPattern| match host.is_any() {
            true => Some(CertificateIssuer::Internal),
            false => self.state.table.certificate_issuer(&host),
        };
        let is_rationed = host.as_ref().is_some_and(|host| !host.is_any() && host.to_string() != name);
        let issuer = host.and_then(issuer_of);
        let issuer = issuer.map(|issuer| match issuer {
            CertificateIssuer::Acme => IssuerKind::Acme,
            CertificateIssuer::Internal => IssuerKind::Internal,
        });
        if self.names.get(name).copied() == wanted
            && self.names.issuer(name) == issuer
            && self.names.is_rationed(name) == is_rationed
        {
            return false;
        }
        match wanted {
            Some(keys) => self.names.insert_mut(name.to_owned(), keys),
            None => drop(self.names.remove_mut(name)),
        }
        self.names.set_issuer(name, issuer);
        self.names.set_rationed(name, is_rationed);
        true
    }

    /// The host whose routes need a certificate for `name`.
    fn serving_host(&self, name: &str) -> Option<HostPattern> {
        let routed = |name: &str| name.parse().ok().filter(|host| self.state.table.wants_certificate(host));
        let aliased = || self.state.table.alias(&name.parse().ok()?).cloned();
        let above = || routed(&wildcard_above(name).filter(|_| self.visited.contains(name))?);
        let any = || (name == CATCH_ALL_CERTIFICATE).then(HostPattern::any).filter(|it| self.state.table.has_https(it));
        routed(name).or_else(aliased).or_else(above).or_else(any)
    }

    /// The keys that routes of this host ask for; if they disagree, that without a port counts.
    fn keys_of(&self, host: &str) -> Option<Keys> {
        let asked = |(key, stored): (&Key, &Stored)| {
            Some((!key.as_str().contains('/'), certificate_keys(stored.route()?).ok()??))
        };
        // The last root rule counts, and a port stands before a scheme. Labels may also ask for keys on a path.
        let asked = self.state.under(&format!("{host}:")).filter_map(asked);
        asked.max_by_key(|(is_root, _)| *is_root).map(|(_, keys)| keys)
    }
}

/// The keys that the certificate of a route's host shall have, if it says so.
///
/// # Errors
/// A sentence.
pub(crate) fn certificate_keys(route: &Route) -> Result<Option<Keys>, String> {
    let keys = route.certificate_key.as_deref().map(str::parse::<Keys>).transpose();
    keys.map_err(|error| format!("`certificate_key`: {error}"))
}
