//! Aliases: names without a route that are served by all rules of another host.

use std::sync::Arc;

use roo_route::{HostName, HostPattern};

use super::{Entry, RouteTable};

impl RouteTable {
    /// Serves `name` with the rules of `host`, unless an exact or a wildcard route has the name.
    pub fn set_alias(&mut self, name: HostName, host: HostPattern) {
        self.aliases.insert_mut(name, host);
    }

    /// Removes an alias, if it exists.
    pub fn remove_alias(&mut self, name: &HostName) {
        self.aliases.remove_mut(name);
    }

    /// Whether an exact or a wildcard route has this name. It takes precedence over an alias.
    pub fn has_own_route(&self, name: &HostName) -> bool {
        self.exact.contains_key(name)
            || name.parent().is_some_and(|parent| self.wildcard.contains_key(parent))
            || self.has_named_stream(name)
    }

    /// Whether any HTTP or TCP rule has exactly this host.
    pub fn has_host(&self, host: &HostPattern) -> bool {
        self.host(host).is_some() || self.streams.has_host(host)
    }

    /// Whether the rule of `host` that has `domains.ask` is [scoped](roo_route::Route::scoped).
    pub fn is_asking_scoped(&self, host: &HostPattern) -> bool {
        self.asking_entry(host).is_some_and(|entry| *entry.route.scoped)
    }

    /// The host whose HTTPS rules serve `name` as an alias.
    pub fn alias(&self, name: &HostName) -> Option<&HostPattern> {
        if self.aliases.is_empty() {
            return None;
        }
        self.aliases.get(name).filter(|host| self.has_https(host) && !self.has_own_route(name))
    }

    /// The hosts that have `domains.ask`.
    pub fn asking_hosts(&self) -> impl Iterator<Item = &HostPattern> {
        self.asking.keys()
    }

    /// Whether the `domains.ask` of two hosts is the same URL, or the same path of the same destinations.
    pub fn asks_same_endpoint(&self, a: &HostPattern, b: &HostPattern) -> bool {
        let (Some(a), Some(b)) = (self.asking_entry(a), self.asking_entry(b)) else { return false };
        let ask = a.route.settings().domains.ask.as_deref();
        ask == b.route.settings().domains.ask.as_deref()
            && (a.route.to == b.route.to || ask.is_some_and(|ask| !ask.starts_with('/')))
    }

    /// Whether either host can serve a name that both approve. A scoped route must not take another's customers.
    pub fn asks_for_same_application(&self, a: &HostPattern, b: &HostPattern) -> bool {
        let application = |host| {
            let route = &self.asking_entry(host)?.route;
            (!*route.scoped).then(|| (&route.to, &route.client_tls.ca, route.access()))
        };
        let (Some(own), Some(other)) = (application(a), application(b)) else { return false };
        let is_same = (own.0, own.1) == (other.0, other.1);
        self.asks_same_endpoint(a, b) && is_same && own.2.compare(&other.2) == roo_route::Strictness::Equal
    }

    /// The `domains.max` of a host, if one of its rules sets it.
    pub fn domains_max(&self, host: &HostPattern) -> Option<u32> {
        self.host(host)?.domains_setting(|domains| domains.max.if_set().copied()).map(|(_, max)| max)
    }

    /// The rule of `host` that has `domains.ask`.
    pub(crate) fn asking_entry(&self, host: &HostPattern) -> Option<&Arc<Entry>> {
        self.asking.get(host)
    }

    /// Call it after each change of the rules of `host`.
    pub(super) fn update_asking(&mut self, host: &HostPattern) {
        let routes = self.host(host).filter(|routes| !routes.https.is_empty() && !host.is_any());
        let asking = routes.and_then(|routes| routes.domains_setting(|domains| domains.ask.clone()));
        match asking.map(|(entry, _)| entry.clone()) {
            Some(entry) => self.asking.insert_mut(host.clone(), entry),
            None => drop(self.asking.remove_mut(host)),
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use roo_route::Scheme;

    use super::*;

    #[test]
    fn an_alias_gives_way_to_every_route_and_ends_with_its_host() {
        let origins = ["app.example:https", "own.example:http", "*.wild.example:https"];
        let mut table = RouteTable::new(origins.map(|origin| (origin.parse().unwrap(), "http://a".parse().unwrap())));
        let names = ["shop.example", "own.example", "a.wild.example"];
        for name in names {
            table.set_alias(name.parse().unwrap(), "app.example".parse().unwrap());
        }
        let found = |table: &RouteTable, name: &str| {
            table.find(&name.parse().unwrap(), None, Scheme::Https).map(|entry| entry.origin.to_string())
        };
        assert_eq!(names.map(|name| found(&table, name)), [Some(origins[0].into()), None, Some(origins[2].into())]);
        assert_eq!(found(&table, "www.shop.example"), None);
        table.remove(&origins[0].parse().unwrap());
        assert_eq!(found(&table, "shop.example"), None);
    }
}
