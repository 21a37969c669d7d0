//! Whether a rule admits a request because of who the visitor is. Client certificates, deny lists, countries and excepted
//! paths do not count.

use std::sync::Arc;

use roo_route::policy::Match;
use roo_route::{Route, RuleKey};

use super::Entry;
use super::conditions::{self, MatchInput, PathComparison, client_lists};
use super::inheritance::Reach;
use super::overlap::{Placed, is_within, precedes};
use super::spelling::{below, folded};

/// What tells the admitted visitors of a rule from strangers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum AdmittedBy {
    /// A password, a token, a session or forward auth.
    Login,
    /// The addresses in this field.
    Address(&'static str),
    /// The networks in the `except` of a policy that refuses strangers.
    ExceptedNetwork,
    /// The networks that a [`StrangerRule`] leaves out.
    UnrefusedNetwork,
}

impl AdmittedBy {
    /// `None` if the rule admits strangers too.
    pub(crate) fn of(entry: &Entry) -> Option<AdmittedBy> {
        if entry.route.has_login() {
            return Some(AdmittedBy::Login);
        }
        AdmittedBy::address(entry)
    }

    /// Whether the rule admits this request only because of its address, with or without a login.
    pub(super) fn is_address(entry: &Entry, request: &MatchInput<'_>) -> bool {
        match AdmittedBy::address(entry) {
            // A stranger may get here too, with the password that it inherits from that rule.
            Some(AdmittedBy::UnrefusedNetwork) => {
                let stranger = request.of_stranger();
                entry.stranger_rules().iter().any(|rule| rule.takes(&stranger) && !rule.takes(request))
            }
            other => other.is_some_and(|admitted_by| admitted_by.applies_to(entry, request)),
        }
    }

    fn address(entry: &Entry) -> Option<AdmittedBy> {
        let settings = entry.route.settings();
        let lists = [
            ("allow_clients", settings.allow_clients.is_some()),
            ("allow_lists", entry.route.settings().allow_lists.is_some()),
            ("match.clients", settings.matching.iter().any(|it| !client_lists(it, false).is_empty())),
            ("maintenance.allow_clients", settings.maintenance.on().is_some_and(|it| !it.allow_clients.is_empty())),
        ];
        if let Some((field, _)) = lists.into_iter().find(|(_, is_set)| *is_set) {
            return Some(AdmittedBy::Address(field));
        }

        let mut lifted = entry.lifted.iter().filter(|exceptions| exceptions.refuses_strangers);
        let has_network = lifted.any(|exceptions| exceptions.items.iter().any(|item| item.network().is_some()));
        if has_network {
            return Some(AdmittedBy::ExceptedNetwork);
        }
        (!entry.stranger_rules().is_empty()).then_some(AdmittedBy::UnrefusedNetwork)
    }

    /// A policy may except both a network and a path. A stranger is admitted to that path too. Likewise, a [`StrangerRule`]
    /// may be for some requests only.
    pub(crate) fn applies_to(self, entry: &Entry, request: &MatchInput<'_>) -> bool {
        if matches!(self, AdmittedBy::Login | AdmittedBy::Address(_)) {
            return true;
        }

        let mut lifted = entry.lifted.iter().filter(|exceptions| exceptions.refuses_strangers);
        lifted.any(|exceptions| request.is_excepted_by_client_only(exceptions))
            || entry.stranger_rules().iter().any(|rule| rule.would_take(request))
    }
}

/// A rule with `match.not.clients` that answers with a fixed error or restricts access. For example, it answers 403 to all
/// clients outside the LAN. The rules that are tried after it, and those that inherit from it, then serve only the LAN.
#[derive(PartialEq)]
pub(super) struct StrangerRule {
    /// Without the final slash.
    folded_prefix: String,
    conditions: Match,
}

impl StrangerRule {
    fn of(key: &RuleKey, route: &Route) -> Option<StrangerRule> {
        let conditions = route.settings().matching.as_ref().filter(|it| !client_lists(it, true).is_empty())?;
        let folded_prefix = folded(key.path.without_final_slash());
        (route.is_block() || route.restricts_access())
            .then(|| StrangerRule { folded_prefix, conditions: conditions.clone() })
    }

    /// The stranger rules among `rules`, each with its rule.
    pub(super) fn among<'a>(rules: impl Iterator<Item = Placed<'a>>) -> Vec<(Placed<'a>, Arc<StrangerRule>)> {
        rules.filter_map(|rule| Some((rule, Arc::new(StrangerRule::of(rule.key, rule.route)?)))).collect()
    }

    /// Those of `all` that keep strangers from `rule`. The rules of another origin are the wildcard's.
    pub(super) fn of_rule(
        all: &[(Placed<'_>, Arc<StrangerRule>)],
        rule: Placed<'_>,
        reach: Option<Reach>,
    ) -> Vec<Arc<StrangerRule>> {
        let counts = |other: Placed<'_>| {
            if other.key.origin != rule.key.origin {
                return reach == Some(Reach::All);
            }
            let is_passed_on =
                other.route.restricts_access() || reach == Some(Reach::All) && other.key.path != rule.key.path;
            let is_inherited =
                reach.is_some() && is_passed_on && other.key != rule.key && is_within(rule.key, other.key);
            precedes(other, rule) || is_inherited
        };
        all.iter().filter(|(other, _)| counts(*other)).map(|(_, stranger_rule)| stranger_rule.clone()).collect()
    }

    /// Whether it would take or refuse the same request from a client that is in none of its lists.
    fn would_take(&self, request: &MatchInput<'_>) -> bool {
        // An upstream may read `//admin` as `/admin`.
        !request.target.is_regular() || self.takes(&request.of_stranger())
    }

    fn takes(&self, request: &MatchInput<'_>) -> bool {
        let path = request.target.canonical();
        below(&folded(&path), &self.folded_prefix).is_some()
            && conditions::test(&self.conditions, request, &path, PathComparison::Possibly).is_ok()
    }
}

impl Entry {
    pub(super) fn stranger_rules(&self) -> &[Arc<StrangerRule>] {
        self.neighbours.as_ref().map_or(&[], |neighbours| &neighbours.stranger_rules)
    }
}
