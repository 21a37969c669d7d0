//! Follows the requests of an origin's rules to a later version of those rules, whatever their numbers are.

use serde_json::Value;

use super::condition::{ALWAYS, Condition};
use super::pattern::{self, Patterns};
use super::{members, text};

/// Comparisons of two conditions without parts.
const STEPS_MAX: usize = 1_000_000;

/// For each rule of `before`, the places in `after` of the rules that may take its requests; `after.len()` stands for no rule.
///
/// Both list each rule's `match`, or null, in the order in which the rules are tried. `None` if there is too much to compare.
#[must_use]
pub fn successors(before: &[&Value], after: &[&Value]) -> Option<Vec<Vec<usize>>> {
    if before == after {
        return Some((0..before.len()).map(|place| vec![place]).collect());
    }

    let patterns = Patterns::default();
    let mut steps = STEPS_MAX;
    let [before, mut after] = [before, after].map(|all| Vec::from_iter(all.iter().map(|it| read(it, &patterns))));
    after.push(ALWAYS);
    let mut excludes = |one: &Condition, other: &Condition| {
        steps = steps.checked_sub(one.leaves().len() * other.leaves().len())?;
        Some(one.excludes(other))
    };

    let mut all = Vec::new();
    for (at, own) in before.iter().enumerate() {
        let mut known = vec![own.clone()];
        let mut takers = Vec::new();
        for earlier in &before[..at] {
            known.extend((!excludes(own, earlier)?).then(|| earlier.clone().negated()));
        }

        let mut requests = Condition::All(known);
        for (place, rule) in after.iter().enumerate() {
            if !excludes(&requests, rule)? {
                takers.push(place);
                if requests.implies(rule) {
                    break;
                }
                if let Condition::All(known) = &mut requests {
                    known.push(rule.clone().negated());
                }
            }
        }
        all.push(takers);
    }
    Some(all)
}

/// The condition of a `match` object.
fn read(matching: &Value, patterns: &Patterns) -> Condition {
    let field = |(name, value): (&str, &Value)| {
        let list = value.as_array().map_or(std::slice::from_ref(value), Vec::as_slice);
        let parts = || list.iter().map(|part| read(part, patterns)).collect();
        let known = match name {
            "exact" => Some(Condition::exact(text(value))),
            "prefix" => Some(Condition::below(text(value).trim_end_matches('/'))),
            "regex" => alternatives(text(value), patterns),
            "not" => Some(Condition::Any(parts()).negated()),
            "any" => Some(Condition::Any(parts())),
            "all" => Some(Condition::All(parts())),
            _ => None,
        };
        known.unwrap_or_else(|| Condition::Unknown(format!("{name}: {value}")))
    };
    Condition::All(members(matching).map(field).collect())
}

fn alternatives(regex: &str, patterns: &Patterns) -> Option<Condition> {
    let (flag, rest) = pattern::split_flag(regex);
    let one = |part: &&str| {
        let own = format!("{flag}{part}");
        // Another flag would also hold for the alternatives that follow it.
        patterns.get(&own).filter(|it| it.as_str() == own && !pattern::has_flags(part)).map(Condition::regex)
    };
    pattern::alternatives(rest).iter().map(one).collect::<Option<_>>().map(Condition::Any)
}
