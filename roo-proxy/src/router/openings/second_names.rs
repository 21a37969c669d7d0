//! Open rules that lead to the application of a protected rule, under another name, port or scheme.

use std::collections::{HashMap, HashSet};

use roo_route::{HostPattern, Scheme};

use super::backend::{Backend, backends, share_backend};
use super::opening;
use crate::router::conditions::client_lists;
use crate::router::overlap::is_within;
use crate::router::rules::Rule;
use crate::router::warnings::forwards;
use crate::router::{HostRoutes, RouteTable, RuleFinding};

const FIX: &str = "give it the same protection, or replace it with `roo domain add NAME --route HOST`, which shares \
                   all settings; if it is open on purpose, set \"auth\": \"none\" (--no-auth)";

impl RouteTable {
    /// Those for which either rule belongs to `hosts`. It reads all rules only if one of `hosts` is protected.
    pub(super) fn second_names(&self, hosts: &[&HostPattern]) -> Vec<RuleFinding> {
        let own: Vec<&Rule> = self.rules_of_hosts(hosts.iter().copied()).collect();
        let own_backends: HashSet<Backend<'_>> = own.iter().copied().flat_map(backends).collect();
        let is_related = |rule: &&Rule| backends(rule).any(|backend| own_backends.contains(&backend));

        let candidates = if hosts.iter().any(|host| self.protected_hosts.contains_key(*host)) {
            self.all_rules().flat_map(|rules| rules.iter()).filter(is_related).collect()
        } else {
            own
        };
        let open: Vec<&Rule> = candidates.into_iter().filter(|rule| is_open(rule)).collect();
        if open.is_empty() {
            return Vec::new();
        }

        let written: HashSet<&HostPattern> = hosts.iter().copied().collect();
        let of_written = protected_by_backend(self.rules_of_hosts(hosts.iter().copied()));
        let of_all = protected_by_backend(self.rules_of_hosts(self.protected_hosts.keys()).filter(is_related));
        let findings = open.into_iter().filter_map(|rule| {
            let protected = if written.contains(&rule.key().origin.host) { &of_all } else { &of_written };
            let mut others = backends(rule).filter_map(|backend| protected.get(&backend)).flatten();
            let other = others.find(|other| self.bypasses(rule, other))?;
            let problem = format!("is open, but leads to the same destination as the protected {}", other.key());
            Some(opening(rule, other, &problem, FIX))
        });
        findings.collect()
    }

    fn rules_of_hosts<'a>(&'a self, hosts: impl Iterator<Item = &'a HostPattern>) -> impl Iterator<Item = &'a Rule> {
        hosts.filter_map(|host| self.host(host)).flat_map(HostRoutes::origins).flat_map(|rules| rules.iter())
    }

    /// Whether `open` serves what `protected` protects.
    fn bypasses(&self, open: &Rule, protected: &Rule) -> bool {
        if is_for_inheritance(open, protected) || !share_backend(open, protected) {
            return false;
        }

        // A host that has its own rule for `/admin` does not bypass the `/admin` of another host.
        let is_counterpart = |rule: &Rule| {
            rule.key() != open.key()
                && rule.key().path == protected.key().path
                && rule.settings().matching == protected.settings().matching
                && !forwards_openly(rule)
        };
        let counterpart =
            self.rules_of(&open.key().origin).and_then(|rules| rules.iter().find(|it| is_counterpart(it)));
        if is_within(protected.key(), open.key()) {
            return counterpart.is_none();
        }

        // The counterpart also guards a path that becomes `/admin`, such as `/api/admin` without its prefix.
        let is_guarded = counterpart.is_some_and(|rule| share_backend(open, rule));
        is_within(open.key(), protected.key())
            || open.settings().changes_path() && !is_guarded
            || protected.settings().changes_path()
    }
}

/// Each list is sorted by key, so that a finding always names the same rule.
///
/// Thousands of hosts may protect the same `/admin` of one application. Two of them stand for all, since one may be the open
/// rule's own host.
fn protected_by_backend<'a>(rules: impl Iterator<Item = &'a Rule>) -> HashMap<Backend<'a>, Vec<&'a Rule>> {
    let mut rules: Vec<&Rule> = rules.filter(|rule| rule.entry.route.is_private()).collect();
    rules.sort_by(|a, b| a.key().cmp(b.key()));

    let mut counts: HashMap<_, usize> = HashMap::new();
    let mut lists: HashMap<_, Vec<_>> = HashMap::new();
    for rule in rules {
        let key = rule.key();
        let upstreams = Vec::from_iter(rule.entry.route.upstreams());
        let count = counts.entry((upstreams, key.origin.scheme, key.origin.port, &key.path, &key.name)).or_default();
        *count += 1;
        if *count <= 2 {
            for backend in backends(rule) {
                lists.entry(backend).or_default().push(rule);
            }
        }
    }
    lists
}

fn forwards_openly(rule: &Rule) -> bool {
    forwards(rule) && rule.settings().closed.is_none() && !rule.entry.route.is_private()
}

/// Whether the rule serves strangers without saying so, by `"auth": "none"` or by an exception for its path.
fn is_open(rule: &Rule) -> bool {
    let settings = rule.settings();
    let selects_clients = settings.matching.iter().any(|conditions| !client_lists(conditions, false).is_empty());
    let is_excepted = rule.entry.lifted.iter().any(|exceptions| exceptions.is_guard);
    settings.auth.is_none() && !selects_clients && !is_excepted && forwards_openly(rule)
}

/// [Inheritance](crate::router::inheritance) covers the rules of one origin, and a host's HTTP rules beside its HTTPS rules.
fn is_for_inheritance(open: &Rule, protected: &Rule) -> bool {
    let own = &open.key().origin;
    let theirs = &protected.key().origin;
    let is_http_twin = own.host == theirs.host && own.scheme == Scheme::Http && theirs.scheme == Scheme::Https;
    own == theirs || is_http_twin && protected.entry.route.restricts_access()
}
