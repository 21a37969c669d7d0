//! A rule keeps the protection of the rule whose requests it takes.
//!
//! `/` has a password and an allow list, and `/api/` has only a destination:
//! - `/api/` is served with that password and that list.
//! - With a login of its own, it keeps only the list. With a list of its own, it keeps only the password.
//! - With `"auth": "none"` or `no_inherit`, it keeps nothing.
//! - If `/api/` is an HTTP rule and `/` an HTTPS rule, `/api/` redirects to HTTPS.
//!
//! A rule that only redirects or has a fixed response keeps nothing, since it reaches no application. Policies with `hosts`
//! are not passed on, since they cover each rule by themselves. All of this is decided when the rules of an origin are built.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;

use roo_route::{HostPattern, Protection, Route, RuleKey, is_from_labels};

use super::choice::shares_requests;
use super::overlap::{Placed, have_disjoint_paths, is_twin, precedes};
use super::policies::NamedPolicies;
use super::prefix_index::PrefixIndex;
use super::rules::Rules;
use super::{Entry, RouteTable, RuleFinding, visits};

/// What a rule has from a protected rule whose requests it takes. As text, it continues a sentence that starts with the rule.
#[derive(Clone, PartialEq, Eq)]
pub struct Inheritance {
    /// The protected rule.
    pub from: RuleKey,
    /// How the rule is served because of it.
    pub effect: InheritanceEffect,
    /// `None` if the protection is not known.
    kept: Option<Protection>,
}

/// See [`Inheritance`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum InheritanceEffect {
    /// It has the protected rule's login and client lists, where it has none of its own.
    Protected,
    /// It is an HTTP rule, and the protected rule is for HTTPS.
    Redirected,
    /// It is closed, because it also takes requests from this rule, which is protected differently.
    Conflict(RuleKey),
    /// It is closed, because the protected rule is closed.
    Closed,
    /// It is served as it is written. See [`RouteTable::set_labels_inherit`].
    Deferred,
}

impl Inheritance {
    /// The top-level fields that the rule lacks.
    pub fn fields(&self) -> Vec<&str> {
        self.kept.iter().flat_map(Protection::names).collect()
    }

    /// Whether the rule is served with those fields.
    pub fn is_protected(&self) -> bool {
        matches!(self.effect, InheritanceEffect::Protected | InheritanceEffect::Redirected)
    }

    /// How to serve the rule as it is written.
    pub fn opt_out(&self) -> &'static str {
        match self.effect {
            InheritanceEffect::Conflict(_) => {
                "give it a protection of its own, or set \"auth\": \"none\" (roo.auth=none or roo.routes.<name>.auth=none) \
                 if it is public on purpose"
            }
            _ if self.kept.as_ref().is_none_or(|kept| kept.has("auth")) => {
                "if it is public on purpose, set \"auth\": \"none\" (roo.auth=none or roo.routes.<name>.auth=none)"
            }
            _ => {
                "if that is not wanted, give it a list of its own, or set no_inherit (roo.no-inherit=true or \
                 roo.routes.<name>.no-inherit=true)"
            }
        }
    }

    /// The `written` route as it is served, before its policies are merged in. `None` if that is the same.
    pub(super) fn applied_to(&self, written: &Route) -> Option<Route> {
        match &self.kept {
            _ if self.effect == InheritanceEffect::Deferred => None,
            // A rule that redirects has the protection too, so that another rule does not serve `//admin` in its place.
            Some(kept) if self.is_protected() => Some(kept.added_to(written)),
            _ => Some(written.to_closed(format!("it {self}; {}", self.opt_out()))),
        }
    }

    pub(super) fn finding(&self, key: &RuleKey) -> RuleFinding {
        RuleFinding { reveals: Some(self.from.clone()), ..RuleFinding::new(key, self, self.opt_out()) }
    }
}

impl fmt::Display for Inheritance {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let from = &self.from;
        match &self.effect {
            InheritanceEffect::Protected => {
                write!(f, "keeps the protection of {from} ({}), whose requests it takes", self.fields().join(", "))
            }
            InheritanceEffect::Redirected => write!(f, "redirects to HTTPS, because {from} is protected"),
            InheritanceEffect::Conflict(other) => {
                write!(f, "takes requests from {from} and {other}, which are protected differently")
            }
            InheritanceEffect::Closed => write!(f, "takes requests from {from}, which is closed and may be protected"),
            InheritanceEffect::Deferred => {
                write!(
                    f,
                    "lacks the protection of {from} until the cluster reaches feature level 9, and also after that if it \
                     has roo.no-inherit or comes from the labels of Traefik or nginx-proxy"
                )
            }
        }
    }
}

/// What one rule restricts by itself and by the policies that it names.
struct Own<'a> {
    key: &'a RuleKey,
    written: &'a Route,
    /// `None` if the rule is closed and may be protected.
    protection: Option<Protection>,
    may_inherit: bool,
}

impl<'a> Own<'a> {
    fn of(key: &'a RuleKey, written: &'a Route, policies: &NamedPolicies) -> Own<'a> {
        match policies.own_document(key, written) {
            Ok(merged) => {
                let is_public = merged.settings().auth.is_some() && merged.access().is_public();
                let may_inherit = merged.forwards() && !is_public && !*written.no_inherit;
                Own { key, written, protection: Some(Protection::of(&merged)), may_inherit }
            }
            Err(_) => {
                let protection = (!written.may_be_protected_when_open()).then(|| Protection::of(written));
                Own { key, written, protection, may_inherit: false }
            }
        }
    }

    fn placed(&self) -> Placed<'a> {
        Placed { key: self.key, route: self.written }
    }

    fn is_protected(&self) -> bool {
        self.protection.as_ref().is_none_or(|protection| !protection.is_empty())
    }

    /// A canary that lacks the protection of its share gets no requests, so it takes none.
    fn takes_requests_from(&self, other: &Own<'_>) -> bool {
        visits::count();
        let has_no_share = other.key.name.is_some() && other.written.settings().weight == Some(0);
        self.key != other.key
            && precedes(self.placed(), other.placed())
            && !have_disjoint_paths(self.placed(), other.placed())
            && (has_no_share || !shares_requests((self.key, self.written), (other.key, other.written)))
    }

    /// Whether no request for its prefix reaches a wider rule.
    fn takes_all_requests(&self) -> bool {
        let settings = self.written.settings();
        settings.matching.is_none() && settings.weight.is_none()
    }
}

/// The rules of one origin, while their inheritances are decided.
struct OriginRules<'a> {
    rules: Vec<Own<'a>>,
    /// The places of the rules, in the order in which requests try them.
    order: Vec<usize>,
    /// For each prefix, the positions in `order` of its protected rules, by the longest start of their paths.
    protected: BTreeMap<&'a str, PrefixIndex<'a>>,
    /// The fields that any of those has. `None` if one of them is closed.
    fields: Option<BTreeSet<String>>,
    protected_https: Vec<Own<'a>>,
    /// The places of those that may have a twin, by their prefixes.
    https_by_prefix: PrefixIndex<'a>,
    policies: &'a NamedPolicies,
    /// One for each rule.
    decided: Vec<Option<Inheritance>>,
}

/// The inheritance of each of `rules`, which are all rules of one origin. `https` has the host's HTTPS origins, if that
/// origin is for HTTP. Empty if no rule can have one.
pub(super) fn of_rules<'a>(
    rules: &[(&'a RuleKey, &'a Route)],
    https: &'a [Arc<Rules>],
    policies: &'a NamedPolicies,
) -> Vec<Option<Inheritance>> {
    let https = https.iter().flat_map(|rules| rules.iter()).filter(|rule| rule.written().restricts_access());
    let https = https.map(|rule| Own::of(rule.key(), rule.written(), policies));
    let protected_https: Vec<Own<'_>> = https.filter(Own::is_protected).collect();

    let has_protected_neighbour = rules.len() > 1 && rules.iter().any(|(_, route)| route.restricts_access());
    if !has_protected_neighbour && protected_https.is_empty() || rules.iter().any(|(key, _)| key.transport.is_some()) {
        return Vec::new();
    }

    let rules: Vec<Own<'_>> = rules.iter().map(|(key, written)| Own::of(key, written, policies)).collect();
    let mut order = Vec::from_iter(0..rules.len());
    order.sort_by_key(|at| (Reverse(rules[*at].key.path.as_str().len()), rules[*at].placed().rank()));

    let mut protected = BTreeMap::<_, PrefixIndex<'_>>::new();
    for (position, rule) in order.iter().map(|at| &rules[*at]).enumerate().filter(|(_, rule)| rule.is_protected()) {
        protected.entry(rule.key.path.as_str()).or_default().add(rule.placed().longest_start(), position);
    }

    let mut https_by_prefix = PrefixIndex::default();
    for (at, rule) in protected_https.iter().enumerate() {
        if rule.key.name.is_none() || !has_counterpart(&rules, rule.key) {
            https_by_prefix.add(rule.key.path.as_str(), at);
        }
    }

    let fields = protected_fields(&rules);
    let decided = vec![None; rules.len()];
    let mut origin =
        OriginRules { rules, order, protected, fields, protected_https, https_by_prefix, policies, decided };

    // The widest rule comes first, because a protected rule also passes on what it has inherited itself.
    for at in origin.order.iter().rev() {
        origin.decided[*at] = origin.decide(&origin.rules[*at]);
    }
    origin.defer_labels();
    origin.decided
}

/// Whether one of `rules`, which are sorted by key, has the prefix and the name of the rule `https`.
fn has_counterpart(rules: &[Own<'_>], https: &RuleKey) -> bool {
    visits::count();
    rules.binary_search_by(|own| (&own.key.path, &own.key.name).cmp(&(&https.path, &https.name))).is_ok()
}

fn protected_fields(rules: &[Own<'_>]) -> Option<BTreeSet<String>> {
    let mut fields = BTreeSet::new();
    for rule in rules {
        fields.extend(rule.protection.as_ref()?.names().map(str::to_owned));
    }
    Some(fields)
}

impl OriginRules<'_> {
    fn decide(&self, rule: &Own<'_>) -> Option<Inheritance> {
        let own = rule.protection.as_ref().filter(|_| rule.may_inherit)?;
        let inherited = self.within_origin(rule, own);
        let served = match &inherited {
            None => own.clone(),
            Some(Inheritance { effect: InheritanceEffect::Protected, kept: Some(kept), .. }) => own.and(kept),
            Some(_) => return inherited,
        };

        let Some(mut twin) = self.over_https(rule, &served) else { return inherited };
        twin.kept = twin.kept.map(|kept| kept.and(&served.without(own)));
        Some(twin)
    }

    /// Follows the rules that the requests of `rule` would reach without it, up to a protected one that takes them all.
    fn within_origin(&self, rule: &Own<'_>, own: &Protection) -> Option<Inheritance> {
        // Without this, an origin with thousands of rules that have the same fields would compare every pair.
        if self.fields.as_ref().is_some_and(|fields| fields.iter().all(|name| own.has(name))) {
            return None;
        }

        let path = rule.key.path.as_str();
        let prefixes = path.rmatch_indices('/').map(|(end, _)| &path[..=end]);
        let start = rule.placed().longest_start();
        let wider = prefixes.filter_map(|prefix| self.protected.get(prefix)).flat_map(|index| index.overlapping(start));
        let wider = wider.map(|position| &self.order[position]);

        let mut found: Option<Inheritance> = None;
        for at in wider.filter(|at| rule.takes_requests_from(&self.rules[**at])) {
            let other = &self.rules[*at];
            let Some(next) = self.lack(rule, own, other.key, self.served_protection(*at)) else { continue };
            let Some(kept) = &next.kept else { return Some(next) };

            let first = found.get_or_insert_with(|| next.clone());
            if !first.kept.as_ref().is_some_and(|first| first.admits_same_clients(kept)) {
                first.effect = InheritanceEffect::Conflict(next.from);
                break;
            }
            if other.takes_all_requests() {
                break;
            }
        }
        found
    }

    fn over_https(&self, rule: &Own<'_>, served: &Protection) -> Option<Inheritance> {
        let nested = self.https_by_prefix.overlapping(rule.key.path.as_str());
        let nested = nested.into_iter().map(|at| &self.protected_https[at]);
        let mut twins = nested.filter(|other| is_twin(rule.key, other.key, has_counterpart(&self.rules, other.key)));
        let found = twins.find_map(|other| self.lack(rule, served, other.key, other.protection.clone()))?;
        Some(if found.is_protected() { Inheritance { effect: InheritanceEffect::Redirected, ..found } } else { found })
    }

    /// The protection of the rule at `at`, with what it has inherited. `None` if the rule is closed.
    fn served_protection(&self, at: usize) -> Option<Protection> {
        let own = self.rules[at].protection.as_ref()?;
        match &self.decided[at] {
            None => Some(own.clone()),
            Some(inherited) => Some(own.and(inherited.kept.as_ref().filter(|_| inherited.is_protected())?)),
        }
    }

    /// What `rule`, which has `own`, lacks of the protection of the rule `from`.
    fn lack(
        &self,
        rule: &Own<'_>,
        own: &Protection,
        from: &RuleKey,
        theirs: Option<Protection>,
    ) -> Option<Inheritance> {
        let by_host = || self.policies.weakest_access(rule.key, rule.written);
        let Some(theirs) = theirs else {
            // A typo in the labels of a protected service must not open the paths below it.
            let is_open = !own.access().refuses_strangers() && !by_host().refuses_strangers();
            return is_open.then(|| Inheritance { from: from.clone(), effect: InheritanceEffect::Closed, kept: None });
        };

        let kept = theirs.without(own);
        let is_lacking = !kept.is_empty() && !by_host().is_as_strict_as(&kept.access());
        is_lacking.then(|| Inheritance { from: from.clone(), effect: InheritanceEffect::Protected, kept: Some(kept) })
    }

    fn defer_labels(&mut self) {
        let all = self.rules.iter().zip(&mut self.decided).filter(|_| !self.policies.labels_inherit);
        for (_, decided) in all.filter(|(rule, _)| rule.written.source.as_deref().is_some_and(is_from_labels)) {
            decided.iter_mut().for_each(|inheritance| inheritance.effect = InheritanceEffect::Deferred);
        }
    }
}

impl Entry {
    pub(crate) fn inheritance(&self) -> Option<&Inheritance> {
        self.neighbours.as_ref()?.inheritance.as_ref()
    }

    #[inline]
    pub(crate) fn redirects_to_https(&self) -> bool {
        self.inheritance().is_some_and(|inheritance| inheritance.effect == InheritanceEffect::Redirected)
    }

    /// Tells the operator, at the rule's first request, why the rule is not served as it is written.
    #[cold]
    pub(crate) fn log_inheritance(&self) {
        if let Some(inheritance) = self.inheritance().filter(|_| self.inheritance_log.is_first()) {
            tracing::info!(route = %self.origin, "the route {inheritance}; {}", inheritance.opt_out());
        }
    }
}

impl RouteTable {
    /// What a rule has from a protected rule whose requests it takes.
    pub fn inheritance(&self, key: &RuleKey) -> Option<&Inheritance> {
        self.entry(key)?.inheritance()
    }

    /// Why a rule must not be stored, if the rules whose requests it takes are protected differently.
    pub fn inheritance_conflict(&self, key: &RuleKey) -> Option<&Inheritance> {
        self.inheritance(key).filter(|inheritance| matches!(inheritance.effect, InheritanceEffect::Conflict(_)))
    }

    /// Whether a rule of the host restricts access or asks for client certificates.
    pub fn is_protected(&self, host: &HostPattern) -> bool {
        self.protected_hosts.contains_key(host)
    }

    /// See [`RouteTable::set_labels_inherit`].
    pub fn labels_inherit(&self) -> bool {
        self.policies.labels_inherit
    }

    /// Whether routes from Docker labels inherit, as they do by default.
    ///
    /// Below feature level 9, the routes of Traefik's labels cannot be stored with `no_inherit`. Without it, they would ask
    /// for passwords that Traefik does not ask for.
    pub fn set_labels_inherit(&mut self, inherit: bool) {
        if std::mem::replace(&mut self.policies.labels_inherit, inherit) == inherit {
            return;
        }

        let protected = self.protected_hosts.keys().filter_map(|host| self.host(host));
        let origins: Vec<Arc<Rules>> = protected.flat_map(|routes| routes.origins().cloned()).collect();
        origins.iter().for_each(|rules| self.rebuild(rules));
    }
}
