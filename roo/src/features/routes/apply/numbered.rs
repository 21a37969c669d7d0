//! What the numbered rules of an import would lose. An edit shifts the numbers, so a rule is compared with the rules that take
//! its requests afterwards, and not with the one that gets its key.

use std::collections::BTreeMap;

use roo_route::RuleKey;
use serde_json::Value;

use super::loss::EntryLoss;
use crate::features::routes::host_policies::Effect;
use crate::features::routes::protections::{Loss, Protections, weakened};

/// The documents of one origin and prefix, with their policies merged in.
pub(super) type Rules = BTreeMap<RuleKey, Value>;

pub(super) fn is_numbered(rule: &RuleKey) -> bool {
    rule.name.as_ref().is_some_and(|name| name.to_string().bytes().all(|byte| byte.is_ascii_digit()))
}

/// The key of the rule without a name that has the same origin and prefix.
pub(super) fn group(rule: &RuleKey) -> RuleKey {
    RuleKey { name: None, ..rule.clone() }
}

/// `None` if the names alone do not give the order of the rules, or if there is too much to compare.
pub(super) fn losses(before: &Rules, after: &Rules) -> Option<Vec<EntryLoss>> {
    let (old, new) = (in_order(before)?, in_order(after)?);
    let [old_matches, new_matches] = [&old, &new].map(|rules| Vec::from_iter(rules.iter().map(|(_, it)| &it["match"])));
    let mut losses = Vec::new();
    for ((rule, document), places) in old.iter().zip(roo_import::successors(&old_matches, &new_matches)?) {
        for place in places {
            match new.get(place) {
                Some((successor, next)) => losses.extend(lost(document, next).map(|loss| {
                    if successor == rule {
                        EntryLoss::Route((*rule).clone(), Effect::Lost(loss))
                    } else {
                        EntryLoss::Taken { rule: (*rule).clone(), successor: (*successor).clone(), loss }
                    }
                })),
                None => losses.extend(removed(rule, document)),
            }
        }
    }
    Some(losses)
}

/// The loss if no rule takes the place of this one.
pub(crate) fn removed(rule: &RuleKey, document: &Value) -> Option<EntryLoss> {
    let protections = Protections(document).names().join(", ");
    (!protections.is_empty()).then(|| EntryLoss::Removed(rule.clone(), protections))
}

fn in_order(rules: &Rules) -> Option<Vec<(&RuleKey, &Value)>> {
    let mut ordered = Vec::from_iter(rules);
    ordered.sort_by_key(|(rule, _)| rule.name.is_none());
    let is_in_place = |(rule, it): &(&RuleKey, &Value)| {
        it["priority"].is_null() && it["weight"].is_null() && (rule.name.is_none() || !it["match"].is_null())
    };
    ordered.iter().all(is_in_place).then_some(ordered)
}

/// A rule that only refuses or redirects exposes nothing, and one that only serves files reads no body.
fn lost(old: &Value, new: &Value) -> impl Iterator<Item = Loss> {
    let (to, mut old) = (new["to"].to_string(), old.clone());
    let (has_upstream, has_files) =
        (to.contains("://") || to.contains("unix:"), to.contains("file:") || to.contains("site:"));
    if let Some(fields) = old.as_object_mut().filter(|_| !has_upstream) {
        fields.remove("max_body_bytes");
    }
    let serves = has_upstream || has_files || !new["respond"]["body"].is_null();
    weakened(&old, new).into_iter().filter(move |loss| serves && loss.needs_consent())
}
