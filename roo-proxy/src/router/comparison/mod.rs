//! Finds the requests that one table refuses and another table serves.
//!
//! It asks both tables about one request of each class, so it has no rule of its own for order or inheritance.
//!
//! | module | job |
//! |---|---|
//! | [`rules`] | the hosts and rules that differ in more than a destination |
//! | [`requests`] | one request for each class that those rules tell apart |
//! | [`samples`] | the paths and values for that |
//! | [`answer`] | what a table does with such a request |
//! | [`tightening`] | whether a change is harmless, where there are too many classes |
//! | [`changed_paths`] | public rules that newly lead into a protected application |
//! | [`copy`] | the same comparison for a rule and its copy |

mod answer;
mod changed_paths;
#[cfg(test)]
mod comparison_test;
mod copy;
mod requests;
mod rules;
mod samples;
mod tightening;

use std::collections::{BTreeSet, HashSet};
use std::net::IpAddr;

use roo_route::policy::Exception;
use roo_route::{HostName, HostPattern, Route, RuleKey, Scheme, TlsPolicy, Transport};

use self::answer::{Answer, Site};
use self::requests::{Sampler, Tests, Variant, is_listed};
use self::rules::{HostRules, is_guard, may_match, tests_clients};
use super::spelling::below;
use super::{Entry, RouteTable};

/// The most requests that are asked about for one host.
const REQUESTS_MAX: usize = 200_000;

/// Whether the second route admits a client that the first one refuses.
pub type Weakens<'a> = &'a dyn Fn(&Route, &Route) -> bool;

/// The result of [`RouteTable::compare`].
#[derive(Default)]
pub struct Comparison {
    /// One for each pair of rules between which requests lose a protection.
    pub admissions: Vec<Admission>,
    /// Whether the result of comparing another change could depend on this one.
    pub changes_guards: bool,
}

/// Requests that were refused, and are served afterwards.
pub struct Admission {
    /// The rule that refused them, or whose address condition did.
    pub rule: RuleKey,
    /// The rule that serves them.
    pub successor: RuleKey,
    /// The path of one such request. TCP and UDP have none.
    pub example: Option<String>,
    /// Why they were refused.
    pub cause: AdmissionCause,
}

/// See [`Admission`].
pub enum AdmissionCause {
    /// By a protection that the successor lacks.
    Protection {
        /// The routes before and after, each with what it inherits for these requests.
        routes: Box<[Route; 2]>,
        /// The item of a policy's `except` that has these requests now.
        exception: Option<Exception>,
    },
    /// By `match.clients`.
    AddressCondition,
    /// They did not reach the application: the successor is public, and newly strips or rewrites its paths into that of the rule.
    ChangedPath,
    /// The host has too many classes of requests to ask about them all. There may be no such request.
    Unknown,
}

struct Comparer<'a> {
    before: &'a RouteTable,
    after: &'a RouteTable,
    weakens: Weakens<'a>,
    sampler: Sampler<'a>,
    /// The entries before and after that were compared already, and whether the former's lists had the client.
    compared: HashSet<(u64, u64, bool)>,
    /// The entries that an admission by an address condition names already.
    reported: HashSet<(u64, u64)>,
    result: Comparison,
}

/// What both tables do with one request from one client.
struct Trial {
    client: IpAddr,
    before: Answer,
    after: Answer,
}

impl RouteTable {
    /// The requests that this table refuses by a login, a client list, an address condition or a TLS check, and that `after`
    /// serves. If `after` was made from this table, the time does not depend on the hosts that are the same in both.
    pub fn compare(&self, after: &RouteTable, weakens: Weakens<'_>) -> Comparison {
        let mut comparer = Comparer::new(self, after, weakens);
        for host in self.hosts_to_compare(after) {
            let Some(name) = self.name_for(after, &host) else { continue };
            comparer.compare_host(&name);
            comparer.compare_streams(&host, &name);
        }
        comparer.result
    }
}

impl<'a> Comparer<'a> {
    fn new(before: &'a RouteTable, after: &'a RouteTable, weakens: Weakens<'a>) -> Comparer<'a> {
        Comparer {
            before,
            after,
            weakens,
            sampler: Sampler::default(),
            compared: HashSet::new(),
            reported: HashSet::new(),
            result: Comparison::default(),
        }
    }

    fn compare_host(&mut self, name: &HostName) {
        let Some(rules) = HostRules::of(self.before, self.after, name) else { return };
        for (protected, public) in rules.new_ways_into_protected_paths() {
            self.result.changes_guards = true;
            self.add(protected, public, Some(public.prefix().as_str()), AdmissionCause::ChangedPath);
        }
        if rules.changed(&differs_in_access).is_empty() {
            return;
        }
        self.result.changes_guards = true;

        let Some(guard) = rules.former_guard() else { return };
        let changed = rules.changed(self.weakens);
        if changed.is_empty() {
            return;
        }

        let known = self.result.admissions.len();
        let is_complete = self.ask_all(name, &rules.overlapping(&changed)).is_some();
        if !is_complete && self.result.admissions.len() == known && !rules.only_tighten(self.weakens) {
            let cause = AdmissionCause::Unknown;
            self.result.admissions.push(Admission {
                rule: guard.clone(),
                successor: guard.clone(),
                example: None,
                cause,
            });
        }
    }

    /// `None` if `entries` tell too many classes of requests apart.
    fn ask_all(&mut self, name: &HostName, entries: &[&'a Entry]) -> Option<()> {
        let keys = entries.iter().filter_map(|entry| entry.key.as_ref());
        let mut origins = BTreeSet::from([(Scheme::Http, None), (Scheme::Https, None)]);
        origins.extend(keys.map(|key| (key.origin.scheme, key.origin.port)));

        let mut requests_left = REQUESTS_MAX;
        for path in self.sampler.paths(&Tests::of(entries.iter().copied()))? {
            let tests = Tests::of(entries.iter().copied().filter(|entry| may_match(entry, &path)));
            let variants = self.sampler.variants(&tests)?;
            let clients = self.sampler.clients(&tests);
            requests_left = requests_left.checked_sub(variants.len() * clients.len() * origins.len())?;

            for variant in &variants {
                for origin in origins.iter().rev() {
                    let trials = clients.iter().map(|client| self.trial(name, *origin, &path, variant, *client));
                    self.judge(&trials.collect::<Vec<_>>(), &path);
                }
            }
        }
        Some(())
    }

    fn trial(
        &self,
        name: &HostName,
        (scheme, port): (Scheme, Option<u16>),
        path: &str,
        variant: &Variant,
        client: IpAddr,
    ) -> Trial {
        // The host `*` passes no protection on, so a new host takes none from it.
        let before = Site { table: self.before, name, has_catch_all: false };
        let after = Site { table: self.after, name, has_catch_all: true };
        let [before, after] = [before, after].map(|site| site.ask(scheme, port, variant, path, client));
        Trial { client, before, after }
    }

    /// `trials` differ only in their clients.
    fn judge(&mut self, trials: &[Trial], path: &str) {
        for trial in trials.iter().filter(|trial| !trial.after.is_redirected) {
            for new in trial.after.entries.iter().filter(|new| admits(&new.route, trial.client)) {
                self.check_protections(trial, new, path);
                if serves(&new.route) {
                    self.check_address_conditions(trial, trials, new, path);
                }
            }
        }
    }

    fn check_protections(&mut self, trial: &Trial, new: &Entry, path: &str) {
        let Some(old) = trial.before.entries.first() else { return };
        // A protected redirect may have a secret target. Other redirects expose nothing.
        let is_same_redirect = old.key == new.key && [&**old, new].iter().all(|entry| only_redirects(&entry.route));
        if !serves(&new.route) && !is_same_redirect
            || !self.compared.insert((old.id, new.id, admits(&old.route, trial.client)))
        {
            return;
        }

        // Of rules that share their requests, a client can retry until it gets the weakest.
        let is_weakened = |old: &Entry| (self.weakens)(&refusing_part(old, new, trial.client), &new.route);
        if trial.before.entries.iter().all(|old| is_guard(old) && is_weakened(old)) {
            let routes = Box::new([refusing_part(old, new, trial.client), new.route.clone()]);
            let exception = new_exception(old, new, path, trial.client).cloned();
            self.add(old, new, Some(path), AdmissionCause::Protection { routes, exception });
        }
    }

    /// An address condition has refused a client if another client got a rule that this client did not get.
    fn check_address_conditions(&mut self, trial: &Trial, trials: &[Trial], new: &Entry, path: &str) {
        let own = trial.before.entries.first();
        for theirs in trials.iter().flat_map(|other| &other.before.entries).filter(|it| serves(&it.route)) {
            if trial.before.entries.iter().any(|own| own.key == theirs.key) {
                continue;
            }

            let excludes_client = own.filter(|own| tests_clients(own, true) || own.is_block());
            let is_admitted = match own.filter(|own| serves(&own.route)) {
                None => true,
                // The client got another application, such as the public version of a site.
                Some(own) => {
                    (tests_clients(theirs, false) || excludes_client.is_some())
                        && (new.key == theirs.key || new.route.has_upstreams_of(&theirs.route))
                        && !new.route.has_upstreams_of(&own.route)
                }
            };
            let refusing = excludes_client.unwrap_or(theirs);
            if is_admitted && self.reported.insert((refusing.id, new.id)) {
                self.add(refusing, new, Some(path), AdmissionCause::AddressCondition);
            }
        }
    }

    /// A TCP or UDP rule has no conditions, so all its connections are one class.
    fn compare_streams(&mut self, host: &HostPattern, name: &HostName) {
        for new in self.after.streams.of_host(host).map(|rules| rules.first()) {
            let Some(port) = new.key.as_ref().and_then(RuleKey::stream_port) else { continue };
            let old = self.before.entry_for_connection(port, name).filter(|old| old.id != new.id);
            let is_taken = self.after.entry_for_connection(port, name).is_some_and(|taker| taker.id == new.id);
            let Some(old) = old.filter(|old| is_taken && differs_in_access(&old.route, &new.route)) else { continue };

            self.result.changes_guards = true;
            if new.route.settings().closed.is_none() && (self.weakens)(&old.route, &new.route) {
                let routes = Box::new([old.route.clone(), new.route.clone()]);
                self.add(old, new, None, AdmissionCause::Protection { routes, exception: None });
            }
        }
    }

    fn add(&mut self, old: &Entry, new: &Entry, path: Option<&str>, cause: AdmissionCause) {
        if let Some((rule, successor)) = old.key.clone().zip(new.key.clone()) {
            self.result.admissions.push(Admission { rule, successor, example: path.map(str::to_owned), cause });
        }
    }
}

impl RouteTable {
    /// The rule for a connection with this SNI name. On a port of HTTPS, that may be the main rule of a site.
    fn entry_for_connection(&self, (transport, port): (Transport, u16), name: &HostName) -> Option<&Entry> {
        let is_shared = transport == Transport::Tcp && self.is_https_port(port, &self.policies.https_ports);
        let site = || Some(self.find_rules(name, Some(port), Scheme::Https)?.first());
        let entry = match is_shared && name != HostName::any() {
            true => self.find_shared_stream(port, name).or_else(site),
            false => self.find_stream((transport, port), Some(name)),
        };
        entry.map(|entry| &**entry)
    }
}

fn differs_in_access(old: &Route, new: &Route) -> bool {
    old.client_tls != new.client_tls || old.settings != new.settings && old.access() != new.access()
}

/// Whether an admitted request gets content: from an upstream, from a file, or as a fixed body.
fn serves(route: &Route) -> bool {
    let settings = route.settings();
    let has_body = settings.respond.as_ref().is_some_and(|respond| respond.body.is_some());
    settings.closed.is_none() && !route.is_block() && (route.upstreams().next().is_some() || has_body)
}

fn only_redirects(route: &Route) -> bool {
    route.settings().closed.is_none() && !route.is_block() && !serves(route)
}

/// Whether `allow_clients` and `deny_clients` admit the client.
fn admits(route: &Route, client: IpAddr) -> bool {
    let settings = route.settings();
    settings.allow_clients.as_ref().is_none_or(|list| is_listed(list, client))
        && !is_listed(&settings.deny_clients, client)
}

/// The route of `old` without the protections that do not refuse this client.
fn refusing_part(old: &Entry, new: &Entry, client: IpAddr) -> Route {
    let mut route = old.route.clone();
    if admits(&route, client) {
        route.settings_mut().allow_clients = None;
        route.settings_mut().deny_clients.clear();
    }

    // A visitor of a new HTTP route has no handshake that a TLS version or an optional certificate could fail.
    let is_http = new.key.as_ref().is_some_and(|key| key.origin.scheme == Scheme::Http);
    if is_http && (route.client_tls.ca.is_none() || route.client_tls.optional) {
        route.client_tls = TlsPolicy::default();
    }
    route
}

/// The item of an `except` that lifts a policy from this request, which had that policy before.
fn new_exception<'a>(old: &Entry, new: &'a Entry, path: &str, client: IpAddr) -> Option<&'a Exception> {
    let lifted = new.lifted.iter().filter(|own| old.lifted.iter().all(|theirs| theirs.policy != own.policy));
    lifted.flat_map(|exceptions| &exceptions.items).find(|item| match item {
        Exception::Requests(_, prefix) => below(path, prefix.without_final_slash()).is_some(),
        Exception::Clients(network) => network.contains(&client),
    })
}
