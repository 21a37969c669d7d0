//! Open rules that lead to the application of a protected rule, under another name, port or scheme.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};

use roo_route::{Backend, BackendId, HostPattern, RuleKey, Scheme};

use super::backend_index::{BackendIndex, backends, forwards_openly, is_open};
use super::opening;
use crate::router::overlap::is_within;
use crate::router::rules::Rule;
use crate::router::{HostRoutes, RouteTable, RuleFinding};

const FIX: &str = "give it the same protection, or replace it with `roo domain add NAME --route HOST`, which shares \
                   all settings; if it is open on purpose, set \"auth\": \"none\" (--no-auth)";

impl RouteTable {
    /// Those whose open rule belongs to `hosts`.
    pub(super) fn second_names(&self, hosts: &[&HostPattern]) -> Vec<RuleFinding> {
        let mut protected = ProtectedRules::new(self, &self.backends);
        let open = self.rules_of_hosts(hosts).into_iter().filter(|rule| is_open(rule));
        open.filter_map(|rule| Some(second_name(rule, protected.bypassed_by(rule)?))).collect()
    }

    /// Those that `before` lacks, whose protected rule belongs to `hosts`, and whose open rule does not. Both rules must be
    /// `shown`.
    ///
    /// Thousands of open hosts may share one application. So it returns only the first `limit` for each backend, and it
    /// leaves a [class](super::open_class) of open rules at the first one without a finding.
    pub(crate) fn new_second_names_on_other_hosts(
        &self,
        before: &RouteTable,
        hosts: &[&HostPattern],
        shown: impl Fn(&RuleKey) -> bool,
        limit: usize,
    ) -> Vec<RuleFinding> {
        if self.protects_same(before, hosts) {
            return Vec::new();
        }

        let index = self.private_index(hosts);
        let former_index = before.private_index(hosts);
        let mut protected = ProtectedRules::new(self, &index);
        let mut formerly_protected = ProtectedRules::new(before, &former_index);
        let mut new_second_name = |key: &RuleKey| {
            let open = self.http_rule(key)?;
            let bypassed = protected.bypassed_by(open).filter(|rule| shown(rule.key()))?;
            let formerly_open = before.http_rule(key).filter(|rule| is_open(rule));
            let known = formerly_open.and_then(|rule| formerly_protected.bypassed_by(rule));
            (known.map(Rule::key) != Some(bypassed.key())).then(|| second_name(open, bypassed))
        };

        let written: HashSet<&HostPattern> = hosts.iter().copied().collect();
        let is_listed = |key: &&RuleKey| !written.contains(&key.origin.host) && shown(key);
        let changed_by_backend = self.changed_open_rules(before);

        let mut findings = Vec::new();
        for (backend, classes) in self.backends.open_beside(&index) {
            // A changed rule may have had another class in `before`, so it stands only for itself.
            let changed = changed_by_backend.get(backend).unwrap_or(const { &BTreeSet::new() });
            let classes = classes.map(|keys| keys.iter().filter(|key| !changed.contains(key)).filter(is_listed));
            let singles = changed.iter().copied().filter(is_listed);
            findings.extend(first_findings(classes, singles, limit, &mut new_second_name));
        }
        findings
    }

    /// The open rules of the hosts that may differ in `before`.
    fn changed_open_rules(&self, before: &RouteTable) -> HashMap<BackendId, BTreeSet<&RuleKey>> {
        let rules = self.changed_origins(before.version()).into_iter().flat_map(|rules| rules.iter());
        let mut by_backend = HashMap::<_, BTreeSet<_>>::new();
        for rule in rules.filter(|rule| rule.key().transport.is_none() && is_open(rule)) {
            for backend in backends(rule) {
                by_backend.entry(backend.id()).or_default().insert(rule.key());
            }
        }
        by_backend
    }

    /// Whether the rules of other hosts have the same openings towards `hosts` in both tables.
    fn protects_same(&self, other: &RouteTable, hosts: &[&HostPattern]) -> bool {
        let own = self.private_rules(hosts);
        let theirs = other.private_rules(hosts);
        own.len() == theirs.len() && own.into_iter().zip(theirs).all(|(a, b)| protect_same(a, b))
    }

    fn http_rule(&self, key: &RuleKey) -> Option<&Rule> {
        self.rules_of(&key.origin)?.get(key)
    }

    fn rules_of_hosts(&self, hosts: &[&HostPattern]) -> Vec<&Rule> {
        let origins = hosts.iter().filter_map(|host| self.host(host)).flat_map(HostRoutes::origins);
        origins.flat_map(|rules| rules.iter()).collect()
    }

    fn private_rules(&self, hosts: &[&HostPattern]) -> Vec<&Rule> {
        let mut rules = self.rules_of_hosts(hosts);
        rules.retain(|rule| rule.entry.route.is_private());
        rules
    }

    fn private_index(&self, hosts: &[&HostPattern]) -> BackendIndex {
        let mut index = BackendIndex::new();
        for rule in self.private_rules(hosts) {
            index.set_protected(rule, true);
        }
        index
    }

    /// Whether `open` serves what `protected` protects. Its [class](super::open_class) must cover all that this reads of `open`
    /// and of its origin.
    fn bypasses(&self, open: &Rule, protected: &Rule) -> bool {
        if is_for_inheritance(open, protected) || !open.shares_application_with(protected) {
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
        let is_guarded = counterpart.is_some_and(|rule| open.shares_application_with(rule));
        is_within(open.key(), protected.key())
            || open.settings().changes_path() && !is_guarded
            || protected.settings().changes_path()
    }
}

/// The protected rules of a table that an index has.
struct ProtectedRules<'a> {
    table: &'a RouteTable,
    index: &'a BackendIndex,
    /// For the backends that were looked up so far.
    by_backend: HashMap<Backend<'a>, Vec<&'a Rule>>,
}

impl<'a> ProtectedRules<'a> {
    fn new(table: &'a RouteTable, index: &'a BackendIndex) -> Self {
        Self { table, index, by_backend: HashMap::new() }
    }

    /// The first one whose protected content `open` serves.
    fn bypassed_by(&mut self, open: &'a Rule) -> Option<&'a Rule> {
        let Self { table, index, by_backend } = self;
        backends(open).find_map(|backend| {
            let look_up = || index.protected(backend).into_iter().filter_map(|key| table.http_rule(key)).collect();
            let rules = by_backend.entry(backend).or_insert_with(look_up);
            of_other_origins(rules, open).find(|other| table.bypasses(open, other))
        })
    }
}

/// The first `limit` findings, in the order of the keys. Each class is sorted, and all its rules have a finding or none has.
fn first_findings<'a>(
    classes: impl Iterator<Item = impl Iterator<Item = &'a RuleKey>>,
    singles: impl Iterator<Item = &'a RuleKey>,
    limit: usize,
    mut finding_of: impl FnMut(&RuleKey) -> Option<RuleFinding>,
) -> Vec<RuleFinding> {
    // The next key of each class, with the rest of that class.
    let mut queue = BTreeMap::from_iter(classes.filter_map(|mut keys| Some((keys.next()?, Some(keys)))));
    queue.extend(singles.map(|key| (key, None)));

    let mut findings = Vec::new();
    while findings.len() < limit
        && let Some((key, rest)) = queue.pop_first()
    {
        let Some(finding) = finding_of(key) else { continue };
        findings.push(finding);
        queue.extend(rest.and_then(|mut keys| Some((keys.next()?, Some(keys)))));
    }
    findings
}

fn second_name(open: &Rule, protected: &Rule) -> RuleFinding {
    let problem = format!("is open, but leads to the same destination as the protected {}", protected.key());
    opening(open, protected, &problem, FIX)
}

/// Those of `sorted` that are not in the origin of `rule`. That origin may have hundreds, and inheritance covers them.
fn of_other_origins<'a>(sorted: &[&'a Rule], rule: &Rule) -> impl Iterator<Item = &'a Rule> {
    let origin = &rule.key().origin;
    let start = sorted.partition_point(|other| other.key().origin < *origin);
    let end = sorted.partition_point(|other| other.key().origin <= *origin);
    sorted[..start].iter().chain(&sorted[end..]).copied()
}

/// Whether two versions of a protected rule are the same to the open rules of other hosts.
fn protect_same(a: &Rule, b: &Rule) -> bool {
    let own = &a.entry.route;
    let theirs = &b.entry.route;
    a.key() == b.key()
        && own.to == theirs.to
        && own.upstreams().eq(theirs.upstreams())
        && own.file_source() == theirs.file_source()
        && own.settings().matching == theirs.settings().matching
        && own.settings().changes_path() == theirs.settings().changes_path()
}

/// [Inheritance](crate::router::inheritance) covers the rules of one origin, and a host's HTTP rules beside its HTTPS rules.
fn is_for_inheritance(open: &Rule, protected: &Rule) -> bool {
    let own = &open.key().origin;
    let theirs = &protected.key().origin;
    let is_http_twin = own.host == theirs.host && own.scheme == Scheme::Http && theirs.scheme == Scheme::Https;
    own == theirs || is_http_twin
}
