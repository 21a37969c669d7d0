//! What each rule of an origin inherits for all its requests: from the main rule of its weighted share, and from the sources
//! without conditions.

use std::collections::BTreeMap;
use std::sync::Arc;

use roo_route::{PathPrefix, Restrictions, Route, RuleKey};

use super::{Heir, Inherited, Position, Reach, Role, Source};
use crate::router::overlap::Placed;
use crate::router::rules::Rules;
use crate::router::surroundings::Surroundings;
use crate::router::{order, visits};

/// The sources of one origin that have no conditions. Each has the position of its group among those of its prefix.
#[derive(Default, PartialEq)]
pub(in crate::router) struct Sources(BTreeMap<String, Vec<(usize, Arc<Source>)>>);

impl Sources {
    pub(in crate::router) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Those that match all requests below `prefix`, in the order in which they are tried. The groups of that very prefix
    /// count from `first_group` on.
    pub(super) fn above<'a>(
        &'a self,
        prefix: &'a PathPrefix,
        first_group: usize,
    ) -> impl Iterator<Item = &'a Arc<Source>> {
        let path = prefix.as_str();
        let prefixes = path.rmatch_indices('/').map(move |(end, _)| &path[..=end]);
        prefixes.filter_map(|prefix| self.0.get_key_value(prefix)).flat_map(move |(prefix, sources)| {
            let later = sources.iter().filter(move |(group, _)| prefix != path || *group >= first_group);
            later.map(|(_, source)| source).inspect(|_| visits::count())
        })
    }
}

/// The result for one origin.
#[derive(Default)]
pub(in crate::router) struct Decided {
    /// One for each rule, or none if no rule can inherit.
    pub(in crate::router) rules: Vec<(Role, Vec<Inherited>)>,
    pub(in crate::router) sources: Sources,
}

/// One rule, before it has met any source.
struct Own {
    source: Option<Arc<Source>>,
    /// `None` if it has opted out, or reaches no application.
    heir: Option<Heir>,
    is_opted_out: bool,
}

/// Rules that share their requests by weight, or one rule alone.
struct Group {
    /// The positions of its rules. The main rule comes first.
    members: Vec<usize>,
    /// Its position among the groups of its prefix.
    position: usize,
}

/// `rules` are all rules of one origin, as they were written and sorted by key.
pub(in crate::router) fn decide(rules: &[Placed<'_>], surroundings: &Surroundings<'_>) -> Decided {
    if !surroundings.may_have_inheritance(rules) {
        return Decided::default();
    }

    let own: Vec<Own> = rules.iter().map(|rule| Own::of(*rule, surroundings)).collect();
    let groups = groups(rules, &own);
    let sources = sources(rules, &own, &groups);

    let mut decided = BTreeMap::new();
    for group in &groups {
        for &at in &group.members {
            let heir = after_own_group(at, group, rules, &own);
            let main = group.members[0];
            // The canary of a public rule is public too.
            let ends_here = own[main].is_opted_out && own[at].source.is_none();

            let mut inherited = Vec::new();
            if let Some(mut heir) = heir.clone() {
                if !ends_here {
                    meet_later_sources(&mut heir, rules[at], group, &sources, surroundings);
                }
                inherited = heir.inherited;
            }

            let role = Role { source: own[at].source.clone(), heir: heir.filter(|_| !ends_here), is_main: at == main };
            decided.insert(at, (role, inherited));
        }
    }
    Decided { rules: decided.into_values().collect(), sources }
}

impl Own {
    fn of(Placed { key, route }: Placed<'_>, surroundings: &Surroundings<'_>) -> Own {
        let policies = surroundings.policies;
        let merged = policies.own_document(key, route).ok();
        let source = Source::of(key, route, merged.as_ref());
        let Some(merged) = merged else { return Own { source, heir: None, is_opted_out: false } };

        let is_opted_out = has_opt_out(&merged);
        let heir = (merged.forwards() && !is_opted_out).then(|| Heir {
            reach: Reach::of(route),
            has: merged.restrictions(),
            not_from_wildcard: not_from_wildcard(key, &merged, surroundings),
            is_private_by_host: policies.refuse_strangers_on(key),
            inherited: Vec::new(),
        });
        Own { source, heir, is_opted_out }
    }
}

/// See [`Heir::not_from_wildcard`].
fn not_from_wildcard(key: &RuleKey, merged: &Route, surroundings: &Surroundings<'_>) -> Restrictions {
    let Some(wildcard) = surroundings.wildcard else { return Restrictions::empty() };
    let mut restrictions = surroundings.policies.restrictions_of_host(key, &wildcard.origin().host);

    if serves_login_of(wildcard, key, merged) {
        restrictions |= Restrictions::AUTH;
    }
    restrictions
}

/// The wildcard's login for the whole rule decides. Without one, each of its logins for some requests must be served.
fn serves_login_of(wildcard: &Rules, key: &RuleKey, merged: &Route) -> bool {
    let has_login = |source: &&Arc<Source>| source.restrictions.intersects(Restrictions::AUTH);
    let is_served = |source: &Arc<Source>| source.login_services.are_served_by(key, merged);

    if let Some(source) = wildcard.sources().and_then(|sources| sources.above(&key.path, 0).find(has_login)) {
        return is_served(source);
    }
    let sources = wildcard.iter().filter_map(|rule| rule.role.as_ref()?.source.as_ref());
    let mut logins = sources.filter(has_login).peekable();
    logins.peek().is_some() && logins.all(is_served)
}

pub(in crate::router) fn has_opt_out(merged: &Route) -> bool {
    *merged.no_inherit || merged.is_public()
}

fn groups(rules: &[Placed<'_>], own: &[Own]) -> Vec<Group> {
    let mut all = Vec::new();
    let mut first = 0;
    for of_prefix in rules.chunk_by(|a, b| a.key.path == b.key.path) {
        for (position, members) in order::groups(of_prefix).into_iter().enumerate() {
            let mut members: Vec<usize> = members.into_iter().map(|at| first + at).collect();
            // Without a plain rule, as with `;blue` and `;green`, the first protected rule is the main one.
            members.sort_by_key(|at| (rules[*at].key.name.is_some(), own[*at].source.is_none()));
            all.push(Group { members, position });
        }
        first += of_prefix.len();
    }
    all
}

fn sources(rules: &[Placed<'_>], own: &[Own], groups: &[Group]) -> Sources {
    let mut sources = Sources::default();
    for group in groups {
        for &at in group.members.iter().filter(|at| rules[**at].route.settings().matching.is_none()) {
            if let Some(source) = &own[at].source {
                let prefix = rules[at].key.path.as_str().to_owned();
                sources.0.entry(prefix).or_default().push((group.position, source.clone()));
            }
        }
    }
    sources
}

/// A canary takes the protection of its main rule. Any rule also takes that of a rule with the weight 0, whose requests it
/// has: after a switch from `;blue` to `;green`, the site must not lose the password that only `;blue` has.
fn after_own_group(at: usize, group: &Group, rules: &[Placed<'_>], own: &[Own]) -> Option<Heir> {
    let mut heir = own[at].heir.clone()?;
    let main = group.members[0];
    heir.reach = own[main].heir.as_ref().map_or(heir.reach, |main| main.reach);

    // With a protection that the main rule lacks, the canary would be the stricter rule, and would get all requests.
    let of_main = own[main].source.as_ref().map_or(Restrictions::empty(), |source| source.restrictions);
    let follows_main = of_main.contains(heir.has);

    let is_dormant = |other: usize| rules[other].route.settings().weight == Some(0);
    let counts = |other: &&usize| **other != at && (**other == main && follows_main || is_dormant(**other));
    for source in group.members.iter().filter(counts).filter_map(|other| own[*other].source.as_ref()) {
        heir.meet(source, Position::OWN_ORIGIN);
    }
    Some(heir)
}

fn meet_later_sources(
    heir: &mut Heir,
    rule: Placed<'_>,
    group: &Group,
    sources: &Sources,
    surroundings: &Surroundings<'_>,
) {
    for source in sources.above(&rule.key.path, group.position + 1) {
        heir.meet(source, Position::OWN_ORIGIN);
    }

    let wildcard = surroundings.wildcard.filter(|_| heir.reach == Reach::All);
    for source in wildcard.and_then(|rules| rules.sources()).into_iter().flat_map(|all| all.above(&rule.key.path, 0)) {
        heir.meet(source, Position::WILDCARD);
    }
}
