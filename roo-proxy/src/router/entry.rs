//! One rule, made ready for requests.

use std::any::Any;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU32, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, LazyLock, Mutex, OnceLock};

use roo_route::policy::Exceptions;
use roo_route::{HostPattern, PathPrefix, Route, RuleKey};

use super::admitted_by::StrangerRule;
use super::client_counts::ClientCounts;
use super::exceptions::{Derived, Lifted};
use super::identity::identity_headers;
use super::inheritance::Inherited;
use super::log_once::LogOnce;
use super::metrics::RouteMeasures;
use super::sticky::default_cookie;
use crate::tls::Asked;
use crate::upstream::options::Options;
use crate::upstream::{Upstream, Upstreams};

/// A route made ready for requests.
pub(crate) struct Entry {
    /// Tells entries of all tables apart; never reused, never zero.
    pub(crate) id: u64,
    /// The text of the rule's key: the `route` label of metrics.
    pub(crate) origin: Arc<str>,
    /// The route as it is served: with its named policies, and with the settings of its origin.
    pub(crate) route: Route,
    /// Shared with the rules that are derived from it.
    pub(crate) upstreams: Arc<Upstreams>,
    /// The same route with the destinations of `standby` as its upstreams. Only forwarding and probes use that entry.
    pub(crate) standby: Option<Arc<Entry>>,
    /// What its clients' handshakes must bring, if that is anything special.
    pub(crate) asked: Option<Arc<Asked>>,
    /// Handshakes that wait for a certificate.
    pub(crate) waiters: AtomicUsize,
    /// The compiled policies, set by the first request; `None` if there are none. Their type belongs to `pipeline`.
    pub(crate) policies: OnceLock<Option<Box<dyn Any + Send + Sync>>>,
    /// The identity headers that an application of the host may trust, and that this rule does not set.
    pub(crate) foreign_identity: Box<[http::HeaderName]>,
    /// Whether its origin has `clean_paths`.
    pub(super) cleans_paths: bool,
    /// `strip_prefix.path`.
    stripped: Option<PathPrefix>,
    /// `None` for an entry that is in no table.
    pub(crate) key: Option<RuleKey>,
    /// See [`exceptions`](super::exceptions).
    pub(super) derived: Box<[Arc<Entry>]>,
    pub(crate) lifted: Lifted,
    /// `None` if the other rules of its host change nothing about it.
    pub(super) neighbours: Option<Arc<Neighbours>>,
    pub(super) inheritance_log: LogOnce,
    /// For a version that [some requests](super::inheritance::conditional) get, the id of the entry in the table.
    made_from: Option<u64>,
    /// The state of its limits, shared with the rules that are derived from it. The types belong to `pipeline`.
    pub(crate) counters: Arc<Mutex<Vec<Box<dyn Any + Send>>>>,
    /// What `max_connections` or `max_in_flight` counts. It outlives an edit, as connections and requests do.
    pub(crate) open: Arc<AtomicU32>,
    /// The same for `max_in_flight_per_client`.
    pub(crate) open_by_client: Arc<ClientCounts>,
    measures: OnceLock<RouteMeasures>,
}

/// What the other rules of a host mean for one rule.
#[derive(PartialEq)]
pub(super) struct Neighbours {
    pub(super) inherited: Vec<Inherited>,
    /// The rules that are tried before it, and that keep strangers from it.
    pub(super) stranger_rules: Vec<Arc<StrangerRule>>,
}

impl Entry {
    /// `previous` is the rule's entry before an edit.
    pub(super) fn new(key: &RuleKey, route: Route, previous: Option<&Arc<Entry>>) -> Entry {
        let mut entry = Entry { key: Some(key.clone()), ..Entry::named(key.to_string().into(), route) };
        if let Some(previous) = previous {
            entry.upstreams_mut().inherit(&previous.upstreams);
            entry.open = previous.open.clone();
            entry.open_by_client = previous.open_by_client.clone();
        }
        let standby = Upstreams::of_standby(&entry.route, entry.origin.clone());
        entry.with_standby(standby.map(Arc::new))
    }

    fn with_standby(self, upstreams: Option<Arc<Upstreams>>) -> Entry {
        let standby = |upstreams| {
            let entry = Entry::with_shared(self.origin.clone(), self.route.clone(), upstreams, None);
            Arc::new(Entry { key: self.key.clone(), made_from: self.made_from, ..entry })
        };
        Entry { standby: upstreams.map(standby), ..self }
    }

    /// Whether it is the [`Entry::standby`] of another entry.
    pub(crate) fn is_standby(&self) -> bool {
        self.upstreams.list.first().is_some_and(|upstream| upstream.is_standby())
    }

    /// The health check of this entry's instances. A standby may be exempt from that of its route.
    pub(crate) fn health_check(&self) -> Option<&roo_route::policy::Health> {
        self.route.settings().health.as_deref().filter(|_| self.upstreams.is_checked)
    }

    /// The entry that has this destination of the route: this entry, or its standby.
    pub(crate) fn owner_of(&self, upstream: &Upstream) -> &Entry {
        self.standby.as_deref().filter(|_| upstream.is_standby()).unwrap_or(self)
    }

    /// The destination with this [`Upstream::route_place`].
    pub(crate) fn destination(&self, route_place: usize) -> Option<&Arc<Upstream>> {
        let own = &self.upstreams.list;
        own.get(route_place).or_else(|| self.standby.as_ref()?.upstreams.list.get(route_place - own.len()))
    }

    /// Whether the route's host is a pattern, such as `*.example` or `*`.
    pub(crate) fn has_many_hosts(&self) -> bool {
        let host = self.key.as_ref().map(|key| &key.origin.host);
        host.is_some_and(|host| host.is_any() || matches!(host, HostPattern::Wildcard(_)))
    }

    /// Whether it answers with a fixed error.
    pub(crate) fn is_block(&self) -> bool {
        self.route.is_block()
    }

    /// Call it last: the derived rules copy from this one.
    pub(super) fn with_derived(self, (lifted, derived): (Lifted, Derived)) -> Entry {
        let derive = |(lifted, route)| Arc::new(Entry { lifted, ..self.version(route, self.made_from) });
        let derived = derived.into_iter().map(derive).collect();
        Entry { derived, lifted, ..self }
    }

    /// This rule for the requests that inherit something else than its others do.
    pub(super) fn with_inherited(&self, route: Route, inherited: Vec<Inherited>) -> Entry {
        let stranger_rules = self.stranger_rules().to_vec();
        let neighbours = Some(Arc::new(Neighbours { inherited, stranger_rules }));
        Entry { neighbours, ..self.version(route, Some(self.id)) }
    }

    /// An entry for another `route` that shares the upstreams and the counters of this one.
    fn version(&self, route: Route, made_from: Option<u64>) -> Entry {
        // The application trusts the identity headers of the login, so a client without it must not set them.
        let own = identity_headers(&route);
        let all = identity_headers(&self.route).into_iter().chain(self.foreign_identity.iter().cloned());
        let version = Entry {
            foreign_identity: all.filter(|name| !own.contains(name)).collect(),
            key: self.key.clone(),
            made_from,
            neighbours: self.neighbours.clone(),
            counters: self.counters.clone(),
            open: self.open.clone(),
            open_by_client: self.open_by_client.clone(),
            ..Entry::with_shared(self.origin.clone(), route, self.upstreams.clone(), self.asked.clone())
        };
        version.with_standby(self.standby.as_ref().map(|standby| standby.upstreams.clone()))
    }

    /// What [`Entry::with_derived`] was given.
    pub(super) fn derived_routes(&self) -> (Lifted, Derived) {
        (self.lifted.clone(), self.derived.iter().map(|own| (own.lifted.clone(), own.route.clone())).collect())
    }

    /// This entry, and those that are derived from it.
    pub(crate) fn versions(&self) -> impl Iterator<Item = &Entry> {
        std::iter::once(self).chain(self.derived.iter().map(|entry| &**entry))
    }

    /// The exceptions of all its policies.
    pub(crate) fn exceptions(&self) -> impl Iterator<Item = &Exceptions> {
        let all = self.versions().flat_map(|version| &version.lifted).map(|own| (&own.policy, &**own));
        all.collect::<BTreeMap<_, _>>().into_values()
    }

    /// Only for an entry that is still being built.
    pub(crate) fn upstreams_mut(&mut self) -> &mut Upstreams {
        Arc::get_mut(&mut self.upstreams).expect("a new entry has no derived rules yet")
    }

    /// An entry in no table and without metrics, for requests that a policy makes itself.
    pub(crate) fn for_subrequests(origin: Arc<str>, route: Route) -> Entry {
        let mut entry = Entry { measures: RouteMeasures::none().into(), ..Entry::named(origin, route) };
        // Policies have their own fallbacks and short timeouts.
        entry.upstreams_mut().options.waits_for_restart = false;
        entry
    }

    /// The entry of a service on the dispatch listener. Only the path of `key` matters.
    pub(super) fn for_dispatch(origin: Arc<str>, key: RuleKey, route: Route) -> Entry {
        Entry { key: Some(key), ..Entry::named(origin, route) }
    }

    fn named(origin: Arc<str>, route: Route) -> Entry {
        let upstreams = Upstreams::new(&route, origin.clone()).with_options(Options::of(&route));
        let asked = Asked::new(&route);
        Entry::with_shared(origin, route, Arc::new(upstreams), asked)
    }

    fn with_shared(origin: Arc<str>, route: Route, upstreams: Arc<Upstreams>, asked: Option<Arc<Asked>>) -> Entry {
        static ID: AtomicU64 = AtomicU64::new(1);
        Entry {
            id: ID.fetch_add(1, Ordering::Relaxed),
            upstreams,
            standby: None,
            origin,
            asked,
            cleans_paths: *route.clean_paths,
            stripped: route.settings().strip_prefix.on().and_then(|strip| strip.path.clone()),
            route,
            waiters: AtomicUsize::new(0),
            policies: OnceLock::new(),
            foreign_identity: Box::default(),
            key: None,
            derived: Box::default(),
            lifted: Lifted::new(),
            neighbours: None,
            inheritance_log: LogOnce::default(),
            made_from: None,
            counters: Arc::default(),
            open: Arc::default(),
            open_by_client: Arc::default(),
            measures: OnceLock::new(),
        }
    }

    /// The path prefix of its key.
    pub(crate) fn prefix(&self) -> &PathPrefix {
        static ROOT: LazyLock<PathPrefix> = LazyLock::new(PathPrefix::root);
        self.key.as_ref().map_or_else(|| &*ROOT, |key| &key.path)
    }

    /// The prefix that `strip_prefix` removes: that of its key, or the start of it. `None` without `strip_prefix`.
    #[inline]
    pub(crate) fn stripped_prefix(&self) -> Option<&PathPrefix> {
        self.route.settings().strip_prefix.on()?;
        Some(self.stripped.as_ref().unwrap_or_else(|| self.prefix()))
    }

    /// The name of its sticky cookie, if it has one.
    pub(crate) fn sticky_cookie(&self) -> Option<String> {
        Some(self.route.settings().sticky.on()?.cookie.clone().unwrap_or_else(|| default_cookie(&self.origin)))
    }

    /// The route's metric handles, registered by its first request: most of many routes are quiet.
    pub(crate) fn measures(&self) -> &RouteMeasures {
        self.measures.get_or_init(|| {
            let measures = RouteMeasures::new(&self.origin);
            if self.is_standby() { measures.without_up() } else { measures }
        })
    }

    /// The cache's hits and requests, with those of its derived rules. `None` before the first request.
    pub(crate) fn cache_counts(&self) -> Option<(u64, u64)> {
        let used = self.versions().filter(|entry| entry.policies.get().is_some());
        used.map(|entry| entry.measures().cache_counts()).reduce(|a, b| (a.0 + b.0, a.1 + b.1))
    }
}

impl super::RouteTable {
    /// All entries that have instances of their own: each route, followed by its standby.
    pub(crate) fn entries_and_standbys(&self) -> impl Iterator<Item = &Arc<Entry>> {
        self.entries().flat_map(|entry| std::iter::once(entry).chain(&entry.standby))
    }

    /// Whether the entry's rule was neither changed nor removed.
    pub(crate) fn is_current(&self, entry: &Entry) -> bool {
        let is_same = |own: &Entry| own.id == entry.made_from.unwrap_or(entry.id);
        let has =
            |rule: &Arc<Entry>| rule.versions().any(|own| is_same(own) || own.standby.as_deref().is_some_and(is_same));
        entry.key.as_ref().is_none_or(|key| self.entry(key).is_some_and(has))
    }
}
