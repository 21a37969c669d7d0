//! Whether a rule admits a request because of who the visitor is. Client certificates, deny lists, countries and excepted
//! paths do not count.

use std::sync::Arc;

use roo_route::policy::Match;
use roo_route::{Route, RuleKey};

use super::Entry;
use super::conditions::{self, MatchInput, PathComparison, client_lists};
use super::overlap::{Placed, precedes};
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
/// clients outside the LAN. The rules that are tried after it then serve only the LAN.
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

    /// For each of `rules`, which are all rules of one origin, the stranger rules that are tried before it.
    pub(super) fn before_each(rules: &[(&RuleKey, &Route)]) -> Vec<Vec<Arc<StrangerRule>>> {
        let all = rules.iter().filter_map(|(key, route)| Some((Placed { key, route }, StrangerRule::of(key, route)?)));
        let all: Vec<_> = all.map(|(placed, rule)| (placed, Arc::new(rule))).collect();

        let before = rules.iter().map(|(key, route)| {
            let earlier = all.iter().filter(|(placed, _)| precedes(*placed, Placed { key, route }));
            earlier.map(|(_, rule)| rule.clone()).collect()
        });
        before.collect()
    }

    /// Whether it would take or refuse the same request from a client that is in none of its lists.
    fn would_take(&self, request: &MatchInput<'_>) -> bool {
        // An upstream may read `//admin` as `/admin`.
        if !request.target.is_regular() {
            return true;
        }

        let unlisted = || None;
        let of_stranger = MatchInput::new(request.request, &unlisted);
        let path = request.target.canonical();
        below(&folded(&path), &self.folded_prefix).is_some()
            && conditions::test(&self.conditions, &of_stranger, &path, PathComparison::Possibly).is_ok()
    }
}

impl Entry {
    fn stranger_rules(&self) -> &[Arc<StrangerRule>] {
        self.neighbours.as_ref().map_or(&[], |neighbours| &neighbours.stranger_rules)
    }
}
