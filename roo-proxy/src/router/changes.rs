//! Sets and removes the rules of a table.

use std::collections::btree_map;
use std::sync::Arc;

use roo_route::{HostName, HostPattern, Origin, Route, RuleKey, Scheme};

use super::change_log::ChangeLog;
use super::host_index::Listing;
use super::rules::{Changes, Rule, Rules};
use super::surroundings::Surroundings;
use super::{HostRoutes, RouteTable, port_of};
use crate::map::{Shared, shared};

impl RouteTable {
    /// Gives `origin` this route. If it has the same one already, that goes on where it was: its rotation does not
    /// start anew.
    ///
    /// Reads the system's trusted roots from disk the first time that a destination is `https`: call it
    /// off the request path.
    pub fn set(&mut self, origin: &Origin, route: Route) {
        self.set_rule(&origin.clone().into(), route);
    }

    /// Takes the route of `origin` away, if it has one. Its rules for other paths stay.
    pub fn remove(&mut self, origin: &Origin) {
        self.remove_rule(&origin.clone().into());
    }

    /// As [`RouteTable::set`], for any rule. Its named policies are merged in; if that fails, the rule is closed.
    pub fn set_rule(&mut self, key: &RuleKey, route: Route) {
        self.change_rules([(key.clone(), Some(route))]);
    }

    /// Removes a rule, if it exists.
    pub fn remove_rule(&mut self, key: &RuleKey) {
        self.change_rules([(key.clone(), None)]);
    }

    /// Sets each rule to its route, or removes it for `None`; the last change of a key wins. A change rebuilds all rules of
    /// its origin, and consecutive changes of one origin share that work.
    pub fn change_rules(&mut self, changes: impl IntoIterator<Item = (RuleKey, Option<Route>)>) {
        let mut changes = changes.into_iter().peekable();
        while let Some((key, route)) = changes.next() {
            if key.transport.is_some() {
                self.change_stream(&key, route);
                continue;
            }
            let origin = key.origin.clone();
            let mut batch = Changes::from([(key, route)]);
            batch.extend(std::iter::from_fn(|| {
                changes.next_if(|(key, _)| key.origin == origin && key.transport.is_none())
            }));
            self.change_origin(&origin, batch);
        }
    }

    fn change_origin(&mut self, origin: &Origin, mut changes: Changes) {
        let before = self.rules_of(origin).cloned();
        changes
            .retain(|key, route| before.as_ref().and_then(|rules| rules.get(key)).map(Rule::written) != route.as_ref());
        if changes.is_empty() {
            return;
        }
        let after = Rules::changed(before.as_deref(), changes, self.surroundings(origin));
        let count = |rules: Option<&Rules>| rules.map_or(0, |rules| rules.iter().count());
        self.len = self.len + count(after.as_ref()) - count(before.as_deref());
        match (&before, &after, port_of(origin)) {
            (None, _, Some(port)) => *Arc::make_mut(&mut self.ports).entry((origin.scheme, port)).or_default() += 1,
            (_, None, _) => self.forget_port(origin),
            _ => {}
        }
        self.replace(origin, after);
    }

    pub(super) fn surroundings(&self, origin: &Origin) -> Surroundings<'_> {
        let above = match &origin.host {
            // The dashboard has its own login.
            HostPattern::Exact(_) if self.policies.exempt.as_ref() == Some(&origin.host) => None,
            HostPattern::Exact(name) => name.parent().and_then(|parent| self.wildcard.get(parent)),
            HostPattern::Wildcard(_) => None,
        };
        let wildcard = above.and_then(|routes| routes.scheme(origin.scheme).own(port_of(origin)));

        let hosts = [self.host(&origin.host), above];
        let https = (origin.scheme == Scheme::Http).then(|| self.redirect_target(hosts)).flatten();
        let own_https = https.and(hosts[0]).into_iter().flat_map(|routes| routes.https.rules());
        let is_other = |rules: &&Arc<Rules>| https.is_some_and(|main| !Arc::ptr_eq(main, rules));
        let other_https = Vec::from_iter(own_https.filter(is_other).filter(|rules| rules.protects_or_hides()).cloned());

        Surroundings {
            policies: &self.policies,
            wildcard: wildcard.filter(|rules| rules.passes_on()),
            https: https.filter(|rules| rules.protects_or_hides() || !other_https.is_empty()),
            other_https,
            client_ca: wildcard.filter(|rules| rules.first().route.client_tls.ca.is_some()),
        }
    }

    /// The HTTPS origin of a host or of its wildcard that [a redirect](RouteTable::redirect_port) leads to.
    fn redirect_target<'a>(&self, hosts: [Option<&'a HostRoutes>; 2]) -> Option<&'a Arc<Rules>> {
        let https = || hosts.into_iter().flatten().map(|routes| &routes.https);
        let main_port = self.policies.https_ports.first().copied();
        let on_main_port = https().find_map(|routes| routes.find(main_port));
        on_main_port.or_else(|| https().find_map(|routes| routes.rules().min_by_key(|rules| rules.origin().port)))
    }

    /// Serves the same routes again, after a change of something that they depend on.
    pub(super) fn rebuild(&mut self, rules: &Rules) {
        let rebuilt = rules.merged_again(self.surroundings(rules.origin()));
        self.replace(rules.origin(), Some(rebuilt));
    }

    /// Also rebuilds the origins that inherit from this one: the host's HTTP origins, and those of the hosts below a wildcard.
    fn replace(&mut self, origin: &Origin, rules: Option<Rules>) {
        let before = self.rules_of(origin).cloned();
        self.replace_one(origin, rules);
        let after = self.rules_of(origin).cloned();

        let versions = [before.as_deref(), after.as_deref()];
        let is_protected = versions.into_iter().flatten().any(Rules::protects_or_hides);
        let mut heirs = Vec::new();

        if origin.scheme == Scheme::Https {
            // Even an open origin may end the redirects to a protected wildcard.
            let http = self.host(&origin.host).into_iter().flat_map(|routes| routes.http.rules());
            heirs.extend(http.filter(|rules| is_protected || rules.depends_on_other_origins()).cloned());
        }

        if is_protected {
            let [old_tls, new_tls] = versions.map(|rules| rules.map(|rules| &rules.first().route.client_tls));
            let passes_on_same = old_tls == new_tls
                && !versions.into_iter().flatten().any(Rules::passes_on_by_request)
                && before.as_deref().and_then(Rules::sources) == after.as_deref().and_then(Rules::sources);
            for (_, routes) in self.hosts_below(&origin.host) {
                heirs.extend(routes.scheme(origin.scheme).own(port_of(origin)).filter(|_| !passes_on_same).cloned());
                let redirects_here = origin.scheme == Scheme::Https && routes.https.any.is_none();
                heirs.extend(routes.http.rules().filter(|_| redirects_here).cloned());
            }
        }

        heirs.iter().for_each(|rules| self.rebuild(rules));
    }

    fn replace_one(&mut self, origin: &Origin, rules: Option<Rules>) {
        let before = self.rules_of(origin).cloned();
        self.log.record(&origin.host, self.len);
        self.backends.replace(before.as_deref(), rules.as_ref());
        self.copied_headers.replace(before.as_deref(), rules.as_ref());
        if let Some(before) = &before {
            self.accel_directories.remove(before);
        }
        if let Some(after) = &rules {
            self.accel_directories.add(after);
        }

        let mut routes = self.host(&origin.host).cloned().unwrap_or_default();
        routes.scheme_mut(origin.scheme).replace(port_of(origin), rules.map(Arc::new));
        set_member(&mut self.login_hosts, &origin.host, routes.share_identity_headers());
        self.index.update(Listing { host: origin.host.clone(), stream_port: None }, routes.origins().map(Arc::as_ref));
        let may_inherit = routes.origins().any(|rules| rules.depends_on_other_origins());
        let is_protected = routes.http.is_protected() || routes.https.is_protected() || may_inherit;
        set_member(&mut self.protected_hosts, &origin.host, is_protected);
        let (hosts, name) = self.hosts_mut(&origin.host);
        if routes.is_empty() {
            hosts.remove_mut(name);
        } else {
            hosts.insert_mut(name.clone(), routes);
        }
        self.update_asking(&origin.host);
    }

    fn forget_port(&mut self, origin: &Origin) {
        let Some(port) = port_of(origin) else { return };
        let ports = Arc::make_mut(&mut self.ports);
        if let btree_map::Entry::Occupied(mut count) = ports.entry((origin.scheme, port)) {
            *count.get_mut() -= 1;
            if *count.get() == 0 {
                count.remove();
            }
        }
    }

    /// Takes over from `previous` what requests have made of each route that is the same in both: its
    /// turn in the rotation, its metric handles, its waiting handshakes. Where one came from the other by changes,
    /// that is so already.
    pub(crate) fn renew(mut self, previous: &RouteTable) -> RouteTable {
        if self.lineage != previous.lineage {
            self.exact = renewed(&self.exact, &previous.exact);
            self.wildcard = renewed(&self.wildcard, &previous.wildcard);
            // These are other entries than the log stands for.
            self.log = ChangeLog::default();
        }
        self
    }

    fn hosts_mut<'a>(&mut self, host: &'a HostPattern) -> (&mut Shared<HostName, HostRoutes>, &'a HostName) {
        match host {
            HostPattern::Exact(name) => (&mut self.exact, name),
            HostPattern::Wildcard(suffix) => (&mut self.wildcard, suffix),
        }
    }
}

/// A write copies nodes that other tables share, even if it changes nothing.
fn set_member(hosts: &mut Shared<HostPattern, ()>, host: &HostPattern, is_member: bool) {
    match (hosts.contains_key(host), is_member) {
        (false, true) => hosts.insert_mut(host.clone(), ()),
        (true, false) => drop(hosts.remove_mut(host)),
        _ => {}
    }
}

fn renewed(
    hosts: &Shared<HostName, HostRoutes>,
    previous: &Shared<HostName, HostRoutes>,
) -> Shared<HostName, HostRoutes> {
    let mut renewed = shared();
    for (name, routes) in hosts {
        let mut routes = routes.clone();
        if let Some(previous) = previous.get(name) {
            routes.http.renew(&previous.http);
            routes.https.renew(&previous.https);
        }
        renewed.insert_mut(name.clone(), routes);
    }
    renewed
}
