//! Services that share the requests of a rule by weight. A client cannot choose its share, so all must admit the same clients.

use std::collections::{BTreeMap, BTreeSet};

use roo_kv::Key;
use roo_proxy::shares_requests;

use super::desired_rules::{Conflict, DesiredRule};

/// Gives open members the access rules of a protected one, and removes members with other access rules. The rule without a name
/// comes first, so a canary never displaces it, unless its container has `exited`. Returns warnings about the changed members.
pub(super) fn equalize(
    granted: &mut BTreeMap<Key, DesiredRule<'_>>,
    exited: &BTreeSet<&str>,
    conflicts: &mut Vec<Conflict>,
) -> Vec<Conflict> {
    let mut warnings = Vec::new();
    for members in groups(granted) {
        let protected =
            members.iter().filter_map(|key| granted.get(key)).filter(|desired| desired.route.restricts_access());
        let Some(first) = protected.min_by_key(|desired| exited.contains(desired.service)) else { continue };
        let owner = first.service;
        let strict = first.route.clone();

        for key in members {
            let Some(desired) = granted.get_mut(&key) else { continue };
            let equalized = desired.route.with_access_of(&strict);
            if equalized == desired.route {
                continue;
            }

            let message = |effect: &str| {
                format!(
                    "{} shares its requests by weight with service '{owner}', which has other access rules, so {effect}: give both \
                     the same roo.auth, roo.clients and roo.policies labels",
                    desired.label
                )
            };
            let holds_origin = exited.contains(desired.service) && desired.route.has_shared_settings();
            if desired.route.restricts_access() && !holds_origin {
                conflicts
                    .extend((!exited.contains(desired.service)).then(|| desired.conflict(message("it gets none"))));
                granted.remove(&key);
            } else {
                warnings.extend(
                    (!exited.contains(desired.service)).then(|| desired.conflict(message("those apply to it too"))),
                );
                desired.route = equalized;
            }
        }
    }
    warnings
}

/// The keys of the rules that share requests with each other, in order. Closed rules admit nobody, and are left out.
fn groups(granted: &BTreeMap<Key, DesiredRule<'_>>) -> Vec<Vec<Key>> {
    let mut by_prefix: BTreeMap<_, Vec<Vec<(&Key, &DesiredRule<'_>)>>> = BTreeMap::new();
    for (key, desired) in granted.iter().filter(|(_, desired)| desired.route.settings().closed.is_none()) {
        let groups = by_prefix.entry((desired.rule.origin_text(), desired.rule.path.as_str())).or_default();
        let shares =
            |other: &DesiredRule<'_>| shares_requests((&desired.rule, &desired.route), (&other.rule, &other.route));
        match groups.iter_mut().find(|group| shares(group[0].1)) {
            Some(group) => group.push((key, desired)),
            None => groups.push(vec![(key, desired)]),
        }
    }
    let shared = by_prefix.into_values().flatten().filter(|group| group.len() > 1);
    shared.map(|group| group.into_iter().map(|(key, _)| key.clone()).collect()).collect()
}
