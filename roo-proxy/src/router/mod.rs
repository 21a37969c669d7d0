//! The route snapshot: from host, port and scheme to the rules of an origin, and from the request to one of them.

mod accel_directories;
pub(crate) mod admitted_by;
mod aliases;
mod catch_all;
pub(crate) mod choice;
pub(crate) mod client_counts;
mod client_findings;
pub(crate) mod client_lists;
pub(crate) mod conditions;
pub(crate) mod dispatch;
mod entry;
mod exceptions;
mod findings;
pub(crate) mod guard;
pub(crate) mod identity;
pub(crate) mod index;
pub(crate) mod inheritance;
pub(crate) mod listener;
pub(crate) mod log_once;
pub(crate) mod metrics;
mod openings;
mod origin_settings;
mod origin_warnings;
mod overlap;
mod policies;
mod policy_findings;
mod probe;
pub(crate) mod rewrite;
pub(crate) mod rules;
pub(crate) mod spelling;
mod streams;
pub(crate) mod target;
mod upstream_guard;
mod warnings;

use std::collections::{BTreeMap, btree_map};
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use roo_route::{Access, HostName, HostPattern, Origin, Route, RuleKey, Scheme};

use crate::map::{Shared, shared};
use accel_directories::AccelDirectories;
pub(crate) use accel_directories::DownloadPaths;
pub use catch_all::CATCH_ALL_CERTIFICATE;
pub(crate) use catch_all::catch_all_certificate;
pub(crate) use entry::Entry;
pub use findings::{RuleFinding, RuleWarning};
use policies::NamedPolicies;
pub use policy_findings::PolicyFinding;
use rules::{Changes, Rule, Rules};

/// A set of routes. A copy costs nothing and shares what is the same in both, so that a change of one among many is
/// cheap: keep one, change it, and give a copy to [`Control::set_routes`](crate::Control::set_routes).
#[derive(Clone)]
pub struct RouteTable {
    exact: Shared<HostName, HostRoutes>,
    wildcard: Shared<HostName, HostRoutes>,
    aliases: Shared<HostName, HostPattern>,
    /// The rule with `domains.ask` of each host that has one.
    asking: Shared<HostPattern, Arc<Entry>>,
    /// The hosts with a rule that restricts access or asks for client certificates.
    protected_hosts: Shared<HostPattern, ()>,
    accel_directories: AccelDirectories,
    policies: NamedPolicies,
    streams: streams::Streams,
    len: usize,
    ports: Arc<NamedPorts>,
    /// The same in all that came from one by changes; never reused.
    lineage: u64,
}

/// The ports that origins name although they are not their scheme's own, and in how many origins.
pub(crate) type NamedPorts = BTreeMap<(Scheme, u16), usize>;

#[derive(Clone, Default)]
struct HostRoutes {
    http: PortRoutes,
    https: PortRoutes,
}

/// Few names have more than one port, hence a list.
#[derive(Clone, Default)]
struct PortRoutes {
    any: Option<Arc<Rules>>,
    ports: Vec<(u16, Arc<Rules>)>,
}

impl RouteTable {
    /// Builds a table; for an origin given twice the later route wins. As [`RouteTable::set`] for each.
    pub fn new(routes: impl IntoIterator<Item = (Origin, Route)>) -> RouteTable {
        static LINEAGE: AtomicU64 = AtomicU64::new(1);
        let lineage = LINEAGE.fetch_add(1, Ordering::Relaxed);
        let mut table = RouteTable {
            exact: shared(),
            wildcard: shared(),
            aliases: shared(),
            asking: shared(),
            protected_hosts: shared(),
            accel_directories: AccelDirectories::default(),
            policies: NamedPolicies::new(),
            streams: streams::Streams::default(),
            len: 0,
            ports: Arc::default(),
            lineage,
        };
        for (origin, route) in routes {
            table.set(&origin, route);
        }
        table
    }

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

    /// A rule as it is served: with its named policies merged in, or closed with the reason.
    pub fn rule(&self, key: &RuleKey) -> Option<&Route> {
        self.entry(key).map(|entry| &entry.route)
    }

    pub(crate) fn entry(&self, key: &RuleKey) -> Option<&Arc<Entry>> {
        let rules = if key.transport.is_some() { self.streams.get(key) } else { self.rules_of(&key.origin) };
        Some(&rules?.get(key)?.entry)
    }

    fn change_origin(&mut self, origin: &Origin, mut changes: Changes) {
        let before = self.rules_of(origin).cloned();
        changes
            .retain(|key, route| before.as_ref().and_then(|rules| rules.get(key)).map(Rule::written) != route.as_ref());
        if changes.is_empty() {
            return;
        }
        let after = Rules::changed(before.as_deref(), changes, &self.protected_https(origin), &self.policies);
        let count = |rules: Option<&Rules>| rules.map_or(0, |rules| rules.iter().count());
        self.len = self.len + count(after.as_ref()) - count(before.as_deref());
        match (&before, &after, port_of(origin)) {
            (None, _, Some(port)) => *Arc::make_mut(&mut self.ports).entry((origin.scheme, port)).or_default() += 1,
            (_, None, _) => self.forget_port(origin),
            _ => {}
        }
        self.replace(origin, after);
    }

    /// For an HTTP origin, the HTTPS origins of its host that restrict access.
    fn protected_https(&self, origin: &Origin) -> Vec<Arc<Rules>> {
        let routes = self.host(&origin.host).filter(|_| origin.scheme == Scheme::Http);
        let https = routes.into_iter().flat_map(|routes| routes.https.rules());
        https.filter(|rules| rules.restricts_access).cloned().collect()
    }

    /// Serves the same routes again, after a change of something that they depend on.
    fn rebuild(&mut self, rules: &Rules) {
        let rebuilt = rules.merged_again(&self.protected_https(rules.origin()), &self.policies);
        self.replace(rules.origin(), Some(rebuilt));
    }

    /// Also rebuilds the host's HTTP origins, which may have to begin or to stop redirecting to a protected HTTPS origin.
    fn replace(&mut self, origin: &Origin, rules: Option<Rules>) {
        let before = self.rules_of(origin).map(Arc::as_ref);
        let is_protected = before.into_iter().chain(&rules).any(|rules| rules.restricts_access);
        self.replace_one(origin, rules);

        if is_protected && origin.scheme == Scheme::Https {
            let http = self.host(&origin.host).into_iter().flat_map(|routes| routes.http.rules());
            let http: Vec<Arc<Rules>> = http.cloned().collect();
            http.iter().for_each(|rules| self.rebuild(rules));
        }
    }

    fn replace_one(&mut self, origin: &Origin, rules: Option<Rules>) {
        if let Some(before) = self.rules_of(origin).cloned() {
            self.accel_directories.remove(&before);
        }
        if let Some(after) = &rules {
            self.accel_directories.add(after);
        }

        let mut routes = self.host(&origin.host).cloned().unwrap_or_default();
        routes.scheme_mut(origin.scheme).replace(port_of(origin), rules.map(Arc::new));
        routes.share_identity_headers();
        if routes.http.is_protected() || routes.https.is_protected() {
            self.protected_hosts.insert_mut(origin.host.clone(), ());
        } else {
            self.protected_hosts.remove_mut(&origin.host);
        }
        let (hosts, name) = self.hosts_mut(&origin.host);
        if routes.is_empty() {
            hosts.remove_mut(name);
        } else {
            hosts.insert_mut(name.clone(), routes);
        }
        self.update_asking(&origin.host);
    }

    pub(crate) fn rules_of(&self, origin: &Origin) -> Option<&Arc<Rules>> {
        self.host(&origin.host)?.scheme(origin.scheme).own(port_of(origin))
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
        }
        self
    }

    /// Whether there is an https origin with this host, on any port: it wants a certificate.
    pub fn has_https(&self, host: &HostPattern) -> bool {
        self.host(host).is_some_and(|routes| !routes.https.is_empty())
    }

    /// All routes.
    pub(crate) fn entries(&self) -> impl Iterator<Item = &Arc<Entry>> {
        self.all_rules().chain(self.streams.rules()).flat_map(|rules| rules.iter().map(|rule| &rule.entry))
    }

    fn all_rules(&self) -> impl Iterator<Item = &Arc<Rules>> {
        let hosts = self.exact.values().chain(self.wildcard.values());
        hosts.flat_map(|routes| routes.http.rules().chain(routes.https.rules()))
    }

    /// The ports that origins name.
    pub(crate) fn ports(&self) -> &Arc<NamedPorts> {
        &self.ports
    }

    pub(crate) fn accel_directories(&self) -> &AccelDirectories {
        &self.accel_directories
    }

    /// How many rules there are.
    pub fn len(&self) -> usize {
        self.len
    }

    /// Whether there is none.
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// The rules for a request: exact name before wildcard, and for each the exact port before any.
    /// `port` is the one in the client's `Host`, or none.
    ///
    /// A wildcard does not lead around a protected name: not over http if the name is protected over https, and not
    /// with a rule that is less strict than one of the name's other ports.
    fn find_rules(&self, host: &HostName, port: Option<u16>, scheme: Scheme) -> Option<&Arc<Rules>> {
        let port = port.filter(|port| *port != scheme.default_port());
        self.find_by(host, scheme, |routes| routes.find(port))
    }

    fn find_by(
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
    fn find(&self, host: &HostName, port: Option<u16>, scheme: Scheme) -> Option<&Arc<Entry>> {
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

    fn for_host(&self, host: &HostName) -> impl Iterator<Item = &HostRoutes> {
        let wildcard = || host.parent().and_then(|parent| self.wildcard.get(parent));
        let own = self.exact.get(host).or_else(|| self.host(self.alias(host)?));
        own.into_iter().chain(std::iter::once_with(wildcard).flatten())
    }

    fn host(&self, host: &HostPattern) -> Option<&HostRoutes> {
        match host {
            HostPattern::Exact(name) => self.exact.get(name),
            HostPattern::Wildcard(suffix) => self.wildcard.get(suffix),
        }
    }

    fn hosts_mut<'a>(&mut self, host: &'a HostPattern) -> (&mut Shared<HostName, HostRoutes>, &'a HostName) {
        match host {
            HostPattern::Exact(name) => (&mut self.exact, name),
            HostPattern::Wildcard(suffix) => (&mut self.wildcard, suffix),
        }
    }
}

/// The port that tells an origin from others of its host.
fn port_of(origin: &Origin) -> Option<u16> {
    origin.port.filter(|port| *port != origin.scheme.default_port())
}

impl Default for RouteTable {
    fn default() -> RouteTable {
        RouteTable::new([])
    }
}

impl fmt::Debug for RouteTable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RouteTable").field("len", &self.len).field("lineage", &self.lineage).finish()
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

impl HostRoutes {
    fn scheme(&self, scheme: Scheme) -> &PortRoutes {
        match scheme {
            Scheme::Http => &self.http,
            Scheme::Https => &self.https,
        }
    }

    fn scheme_mut(&mut self, scheme: Scheme) -> &mut PortRoutes {
        match scheme {
            Scheme::Http => &mut self.http,
            Scheme::Https => &mut self.https,
        }
    }

    fn is_empty(&self) -> bool {
        self.http.is_empty() && self.https.is_empty()
    }
}

impl PortRoutes {
    fn is_empty(&self) -> bool {
        self.any.is_none() && self.ports.is_empty()
    }

    fn is_protected(&self) -> bool {
        self.rules().any(|rules| rules.restricts_access || rules.first().route.client_tls.ca.is_some())
    }

    fn find(&self, port: Option<u16>) -> Option<&Arc<Rules>> {
        self.own(port).or(self.any.as_ref())
    }

    fn rules(&self) -> impl Iterator<Item = &Arc<Rules>> {
        self.any.iter().chain(self.ports.iter().map(|(_, rules)| rules))
    }

    fn renew(&mut self, previous: &PortRoutes) {
        let any = self.any.iter_mut().map(|rules| (None, rules));
        for (port, rules) in any.chain(self.ports.iter_mut().map(|(port, rules)| (Some(*port), rules))) {
            if let Some(old) = previous.own(port) {
                *rules = Arc::new(rules.renewed(old));
            }
        }
    }

    /// The rules of this very port.
    fn own(&self, port: Option<u16>) -> Option<&Arc<Rules>> {
        let Some(port) = port else { return self.any.as_ref() };
        self.ports.iter().find(|(own, _)| *own == port).map(|(_, rules)| rules)
    }

    fn replace(&mut self, port: Option<u16>, rules: Option<Arc<Rules>>) {
        match port {
            None => self.any = rules,
            Some(port) => {
                self.ports.retain(|(own, _)| *own != port);
                self.ports.extend(rules.map(|rules| (port, rules)));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use proptest::prelude::*;

    use super::*;

    fn table(routes: &[(&str, &str)]) -> RouteTable {
        RouteTable::new(routes.iter().map(|(o, r)| (o.parse().unwrap(), r.parse().unwrap())))
    }

    fn found(table: &RouteTable, host: &str, port: Option<u16>, scheme: Scheme) -> Option<String> {
        let entry = table.find(&host.parse().unwrap(), port, scheme)?;
        Some(entry.origin.to_string())
    }

    #[test]
    fn the_most_specific_origin_wins() {
        let table = table(&[
            ("shop.example:https", "http://a"),
            ("shop.example:8443:https", "http://b"),
            ("*.example:https", "http://c"),
            ("*.example:9443:https", "http://d"),
            ("plain.example:http", "http://e"),
        ]);
        let https = |host, port| found(&table, host, port, Scheme::Https);
        assert_eq!(https("shop.example", None).as_deref(), Some("shop.example:https"));
        assert_eq!(https("shop.example", Some(443)).as_deref(), Some("shop.example:https"));
        assert_eq!(https("shop.example", Some(8443)).as_deref(), Some("shop.example:8443:https"));
        assert_eq!(https("shop.example", Some(1)).as_deref(), Some("shop.example:https"));
        assert_eq!(https("api.example", None).as_deref(), Some("*.example:https"));
        assert_eq!(https("api.example", Some(9443)).as_deref(), Some("*.example:9443:https"));
        assert_eq!(https("a.api.example", None), None);
        assert_eq!(https("example", None), None);
        // An exact name that has no https route falls through to the wildcard above it.
        assert_eq!(https("plain.example", None).as_deref(), Some("*.example:https"));
        assert_eq!(found(&table, "shop.example", None, Scheme::Http), None);
    }

    #[test]
    fn a_wildcard_leads_nobody_around_a_certificate() {
        let mut guarded: Route = "http://a".parse().unwrap();
        guarded.client_tls.ca = Some("a CA".to_owned());
        let mut table = table(&[("*.example:https", "http://b"), ("*.example:http", "http://b")]);
        table.set(&"admin.example:https".parse().unwrap(), guarded);
        assert_eq!(found(&table, "shop.example", None, Scheme::Http).as_deref(), Some("*.example:http"));
        assert_eq!(found(&table, "admin.example", None, Scheme::Http), None);
        table.set(&"admin.example:http".parse().unwrap(), "http://c".parse().unwrap());
        assert_eq!(found(&table, "admin.example", None, Scheme::Http).as_deref(), Some("admin.example:http"));
    }

    #[test]
    fn an_origin_given_twice_counts_once() {
        let table = table(&[
            ("a.example:https", "http://a"),
            ("a.example:443:https", "http://b"),
            ("a.example:1:https", "http://a"),
            ("a.example:1:https", "http://b"),
        ]);
        assert_eq!(table.len(), 2);
    }

    #[test]
    fn equal_routes_keep_their_entries() {
        let before = table(&[
            ("a.example:https", "http://a"),
            ("a.example:http", "http://a"),
            ("a.example:8443:https", "http://a"),
            ("*.example:https", "http://a"),
            ("gone.example:https", "http://a"),
        ]);
        let after = table(&[
            ("a.example:https", "http://a"),
            ("a.example:http", "http://b"),
            ("a.example:8443:https", "http://a"),
            ("*.example:https", "http://a"),
            ("new.example:https", "http://a"),
        ])
        .renew(&before);
        let id = |table: &RouteTable, host: &str, port, scheme| {
            table.find(&host.parse().unwrap(), port, scheme).map(|entry| entry.id).unwrap()
        };
        for (host, port, scheme, is_kept) in [
            ("a.example", None, Scheme::Https, true),
            ("a.example", None, Scheme::Http, false),
            ("a.example", Some(8443), Scheme::Https, true),
            ("b.example", None, Scheme::Https, true),
            ("new.example", None, Scheme::Https, false),
        ] {
            assert_eq!(id(&before, host, port, scheme) == id(&after, host, port, scheme), is_kept, "{host}");
        }
        assert_eq!(
            after.find(&"a.example".parse().unwrap(), None, Scheme::Http).unwrap().route,
            "http://b".parse().unwrap()
        );
        assert_eq!(after.len(), 5);
    }

    #[test]
    fn a_host_with_an_https_origin_is_known() {
        let table = table(&[
            ("a.example:8443:https", "http://a"),
            ("b.example:http", "http://a"),
            ("*.c.example:https", "http://a"),
        ]);
        let has = |host: &str| table.has_https(&host.parse().unwrap());
        assert_eq!(
            ["a.example", "b.example", "*.c.example", "c.example", "d.example"].map(has),
            [true, false, true, false, false]
        );
    }

    #[test]
    fn the_ports_that_origins_name_are_known() {
        let mut table = table(&[
            ("a.example:https", "http://a"),
            ("a.example:443:https", "http://a"),
            ("a.example:8443:https", "http://a"),
            ("a.example:8443:https", "http://b"),
            ("*.example:8443:https", "http://a"),
            ("a.example:443:http", "http://a"),
        ]);
        assert_eq!(**table.ports(), [((Scheme::Http, 443), 1), ((Scheme::Https, 8443), 2)].into());
        for origin in ["a.example:443:http", "a.example:8443:https", "b.example:8443:https", "a.example:https"] {
            table.remove(&origin.parse().unwrap());
        }
        assert_eq!(**table.ports(), [((Scheme::Https, 8443), 1)].into());
    }

    #[test]
    fn a_copy_does_not_see_a_change() {
        let before = table(&[("a.example:https", "http://a"), ("b.example:https", "http://b")]);
        let mut after = before.clone();
        after.set(&"a.example:https".parse().unwrap(), "http://c".parse().unwrap());
        after.remove(&"b.example:https".parse().unwrap());
        let destination = |table: &RouteTable, host: &str| {
            let entry = table.find(&host.parse().unwrap(), None, Scheme::Https)?;
            Some(entry.route.to.upstreams()[0].destination.to_string())
        };
        assert_eq!(destination(&before, "a.example").as_deref(), Some("http://a"));
        assert_eq!(destination(&after, "a.example").as_deref(), Some("http://c"));
        assert!(destination(&before, "b.example").is_some() && destination(&after, "b.example").is_none());
        assert_eq!((before.len(), after.len()), (2, 1));
    }

    proptest! {
        /// Against a plain map: whatever is set and removed in a row, the table finds what the map has.
        #[test]
        fn changes_end_where_a_new_table_begins(
            changes in proptest::collection::vec((0usize..6, 0usize..3), 0..40),
        ) {
            let origins = [
                "a.example:https", "a.example:http", "a.example:8443:https", "a.example:9443:https", "*.example:https",
                "b.example:443:https",
            ];
            let (mut table, mut model) = (RouteTable::default(), std::collections::BTreeMap::new());
            for (origin, to) in changes {
                let parsed: Origin = origins[origin].parse().unwrap();
                if to == 0 {
                    table.remove(&parsed);
                    model.remove(&origin);
                } else {
                    table.set(&parsed, format!("http://to{to}").parse().unwrap());
                    model.insert(origin, to);
                }
            }
            prop_assert_eq!(table.len(), model.len());
            for (index, origin) in origins.iter().enumerate() {
                let origin: Origin = origin.parse().unwrap();
                let routes = table.host(&origin.host);
                let entry = routes.and_then(|routes| routes.scheme(origin.scheme).own(port_of(&origin)));
                let to = entry.map(|rules| rules.first().route.to.upstreams()[0].destination.to_string());
                prop_assert_eq!(to, model.get(&index).map(|to| format!("http://to{to}")));
            }
        }
    }
}
