//! The order in which a request tries the rules of one prefix.

use std::cmp::Reverse;
use std::collections::HashMap;

use roo_route::policy::{Match, Settings};
use roo_route::{Route, RuleKey};

use super::overlap::Placed;
use super::visits;

/// Whether two rules share their requests by weight: HTTP rules with the same origin, prefix and conditions, each of which
/// has a weight or is the plain rule.
pub fn shares_requests(a: (&RuleKey, &Route), b: (&RuleKey, &Route)) -> bool {
    may_share(a.0, a.1)
        && may_share(b.0, b.1)
        && (&a.0.origin, &a.0.path, &a.1.settings().matching) == (&b.0.origin, &b.0.path, &b.1.settings().matching)
}

fn may_share(key: &RuleKey, route: &Route) -> bool {
    key.transport.is_none() && (key.name.is_none() || route.settings().weight.is_some())
}

/// The positions of `rules`, grouped by [`shares_requests`], in the order in which the groups are tried. `rules` are those
/// of one prefix, sorted by key.
pub(super) fn groups(rules: &[Placed<'_>]) -> Vec<Vec<usize>> {
    let mut groups = sharing_groups(rules);
    groups.sort_by_key(|group| {
        let Settings { matching, weight, closed, .. } = rules[group[0]].route.settings();
        let priority = group.iter().map(|at| rules[*at].route.settings().priority).max();
        let has_plain = group.iter().any(|at| rules[*at].key.name.is_none());
        // Its conditions may have been lost with the rest of the rule.
        let closes_all = closed.is_some() && matching.is_none() && weight.is_none();
        (has_plain, !closes_all, Reverse(priority), weight.is_some() && matching.is_none())
    });
    groups
}

fn sharing_groups(rules: &[Placed<'_>]) -> Vec<Vec<usize>> {
    let mut groups: Vec<Vec<usize>> = Vec::new();
    // Equal conditions have equal starts, so a rule is compared with few groups.
    let mut by_starts = HashMap::<_, Vec<usize>>::new();

    // The plain rule comes last, to join a group without a weight of its own.
    let first_named = usize::from(rules[0].key.name.is_none());
    for at in (first_named..rules.len()).chain(0..first_named) {
        let Placed { key, route } = rules[at];
        if may_share(key, route) {
            let similar = by_starts.entry(route.settings().matching.as_ref().map(Match::path_starts)).or_default();
            let shares = |other: Placed<'_>| {
                visits::count();
                shares_requests((key, route), (other.key, other.route))
            };
            if let Some(group) = similar.iter().copied().find(|group| shares(rules[groups[*group][0]])) {
                groups[group].push(at);
                continue;
            }
            similar.push(groups.len());
        }
        groups.push(vec![at]);
    }
    groups
}
