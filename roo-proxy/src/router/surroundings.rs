//! What other origins, and the other rules of its own origin, mean for a rule.

use std::sync::Arc;

use roo_route::policy::{Health, Sticky};
use roo_route::{HostPattern, Route};

use super::admitted_by::StrangerRule;
use super::conditions::tests_client;
use super::entry::{Entry, Neighbours};
use super::inheritance::unconditional::{Sources, has_opt_out};
use super::inheritance::{Inherited, Reach, Role};
use super::overlap::Placed;
use super::policies::NamedPolicies;
use super::rules::{Rule, Rules};
use super::{shared_health, sticky};

/// What the rules of an origin depend on, outside that origin.
pub(super) struct Surroundings<'a> {
    pub(super) policies: &'a NamedPolicies,
    /// The origin that would serve the host if it had no routes of its own, if any of its rules passes something on.
    pub(super) wildcard: Option<&'a Arc<Rules>>,
    /// For an HTTP origin, the origin to which it would redirect, if that or one of `other_https` protects or hides anything.
    pub(super) https: Option<&'a Arc<Rules>>,
    /// The host's other HTTPS origins that protect or hide anything.
    pub(super) other_https: Vec<Arc<Rules>>,
    /// The wildcard's origin, if it asks for client certificates.
    pub(super) client_ca: Option<&'a Arc<Rules>>,
}

impl<'a> Surroundings<'a> {
    /// For a TCP or UDP rule, which inherits nothing.
    pub(super) fn of_stream(policies: &'a NamedPolicies) -> Surroundings<'a> {
        Surroundings { policies, wildcard: None, https: None, other_https: Vec::new(), client_ca: None }
    }

    /// `"auth": "none"` on a host's main rule frees all rules of its origin from the wildcard. `rules` are sorted by key.
    pub(super) fn without_wildcard_if_public(mut self, rules: &[Placed<'_>]) -> Surroundings<'a> {
        let Placed { key, route } = rules[0];
        let is_of_wildcard = |rules: &Arc<Rules>| rules.origin().host != key.origin.host;
        let has_wildcard = self.wildcard.or(self.client_ca).is_some() || self.https.is_some_and(is_of_wildcard);

        let is_main = key.is_root() && route.settings().matching.is_none();
        if has_wildcard && is_main && self.policies.own_document(key, route).is_ok_and(|own| own.is_public()) {
            self.wildcard = None;
            self.client_ca = None;
            self.https = self.https.filter(|rules| !is_of_wildcard(rules));
        }
        self
    }

    /// The wildcard's main rule, if `rules` take its `client_tls`. A label can add a host without the confirmation that a
    /// manual route needs, so that host must not lose the wildcard's client certificates.
    pub(super) fn source_of_client_ca(&self, rules: &[Placed<'_>]) -> Option<&'a Arc<Entry>> {
        let wildcard = self.client_ca.filter(|_| rules.iter().all(|rule| rule.route.client_tls.ca.is_none()))?;
        let has_main = rules[0].key.is_root() && rules[0].route.has_content();
        let deciding = if has_main { &rules[..1] } else { rules };

        let inherits = |rule: &Placed<'_>| {
            rule.route.source.as_deref().is_some_and(roo_route::is_from_labels)
                && Reach::of(rule.route) == Reach::All
                && !has_opt_out(rule.route)
        };
        deciding.iter().any(inherits).then(|| wildcard.first())
    }

    /// Whether any of `rules`, which are all rules of one origin, may inherit or pass something on.
    pub(super) fn may_have_inheritance(&self, rules: &[Placed<'_>]) -> bool {
        let first = rules[0].key;
        let may_have_heirs = rules.len() > 1 || matches!(first.origin.host, HostPattern::Wildcard(_));
        let passes_on =
            may_have_heirs && rules.iter().any(|rule| rule.route.restricts_access() || is_refusal(rule.route));
        first.transport.is_none() && (passes_on || self.wildcard.is_some() || self.https.is_some())
    }
}

/// A policy that the route names may have the fixed error, but such a route counts as restricted anyway.
fn is_refusal(route: &Route) -> bool {
    route.is_block() && route.settings().matching.is_some()
}

/// What the requests of an origin need to decide their inheritance, and what the hosts below a wildcard need.
pub(super) struct Links {
    pub(super) policies: NamedPolicies,
    /// As in [`Surroundings`], if that or this origin passes something on for some requests only.
    pub(super) wildcard: Option<Arc<Rules>>,
    pub(super) https: Option<Arc<Rules>>,
    pub(super) other_https: Vec<Arc<Rules>>,
    pub(super) sources: Sources,
}

impl Rules {
    /// Whether a request may inherit from the wildcard, or be left to HTTPS.
    pub(super) fn depends_on_other_origins(&self) -> bool {
        self.links.as_ref().is_some_and(|links| links.wildcard.is_some() || links.https.is_some())
    }

    /// The wildcard's rules, if some requests inherit from them and others do not.
    fn wildcard(&self) -> Option<&Rules> {
        self.links.as_ref()?.wildcard.as_deref()
    }

    /// These rules, and then those of [that wildcard](Rules::wildcard).
    pub(crate) fn with_wildcard(&self) -> impl Iterator<Item = &Rule> {
        self.iter().chain(self.wildcard().into_iter().flat_map(Rules::iter))
    }

    pub(super) fn sources(&self) -> Option<&Sources> {
        self.links.as_ref().map(|links| &links.sources).filter(|sources| !sources.is_empty())
    }

    /// Whether the hosts below this wildcard inherit anything.
    pub(super) fn passes_on(&self) -> bool {
        self.sources().is_some() || self.passes_on_by_request()
    }

    /// Whether they inherit for some requests only: from a rule with a path or with conditions.
    pub(super) fn passes_on_by_request(&self) -> bool {
        self.links.is_some()
            && self.iter().any(|rule| {
                let is_source = rule.role.as_ref().is_some_and(|role| role.source.is_some());
                let is_partial = !rule.key().path.is_root() || rule.settings().matching.is_some();
                is_source && is_partial || is_refusal(&rule.entry.route)
            })
    }

    /// Whether some of its requests need a login, a listed address or a certificate, or get a fixed error.
    pub(super) fn protects_or_hides(&self) -> bool {
        let is_guard = |entry: &Entry| {
            entry.route.is_protected() || entry.is_block() || entry.route.settings().matching.iter().any(tests_client)
        };
        self.wildcard().is_some() || self.iter().flat_map(|rule| rule.entry.versions()).any(is_guard)
    }
}

/// What the other rules mean for one rule.
pub(super) struct Relations {
    pub(super) role: Option<Arc<Role>>,
    pub(super) neighbours: Option<Arc<Neighbours>>,
    pub(super) sticky: Option<Sticky>,
    pub(super) health: Option<Box<Health>>,
}

impl Relations {
    /// One for each of `rules`.
    pub(super) fn of_rules(
        rules: &[Placed<'_>],
        decided: Vec<(Role, Vec<Inherited>)>,
        surroundings: &Surroundings<'_>,
    ) -> Vec<Relations> {
        let of_wildcard = surroundings.wildcard.into_iter().flat_map(|rules| rules.iter().map(Placed::from));
        let all_stranger_rules = StrangerRule::among(rules.iter().copied().chain(of_wildcard));
        let mut decided = decided.into_iter();
        let mut checks = shared_health::shared(rules, surroundings.policies).into_iter();

        let all = rules.iter().zip(sticky::shared(rules, surroundings.policies)).map(|(rule, sticky)| {
            let (role, inherited) = decided.next().unzip();
            let inherited = inherited.unwrap_or_default();
            let reach = role.as_ref().and_then(|role| role.heir.as_ref()).map(|heir| heir.reach);
            let stranger_rules = StrangerRule::of_rule(&all_stranger_rules, *rule, reach);

            let has_neighbours = !inherited.is_empty() || !stranger_rules.is_empty();
            let neighbours = has_neighbours.then(|| Arc::new(Neighbours { inherited, stranger_rules }));
            Relations { role: role.map(Arc::new), neighbours, sticky, health: checks.next().flatten() }
        });
        all.collect()
    }

    pub(super) fn inherited(&self) -> &[Inherited] {
        self.neighbours.as_ref().map_or(&[], |neighbours| &neighbours.inherited)
    }
}
