//! What an heir takes for one request, where a source has conditions.
//!
//! The sources that match a request select a version of the heir's choice. The first request that needs a version builds it,
//! because most combinations of heirs and sources never occur.

use std::borrow::Cow;
use std::collections::HashMap;

use roo_route::{Restrictions, RuleKey};

use super::memo::Memo;
use super::{Heir, Position, Reach};
use crate::router::Entry;
use crate::router::choice::Choice;
use crate::router::conditions::MatchInput;
use crate::router::index::Index;
use crate::router::policies::NamedPolicies;
use crate::router::rules::Rule;
use crate::router::spelling::{TargetScan, folded};

/// Each source that counts adds one of the seven restrictions, or is the first closed one.
const SOURCES_MAX: usize = 8;

/// The [numbers](Next::number) of the sources that count for a request, in their order.
#[derive(Clone, Copy, Default, PartialEq, Eq, Hash)]
struct Matched {
    numbers: [usize; SOURCES_MAX],
    len: usize,
}

/// The rules of a choice whose protection depends on the request.
pub(in crate::router) struct Heirs {
    rules: Vec<Rule>,
    pub(in crate::router) reach: Reach,
    /// What none of them lacks.
    has: Restrictions,
    policies: NamedPolicies,
    versions: Memo<Matched, Choice>,
}

impl Heirs {
    fn of(choice: &Choice, policies: &NamedPolicies) -> Option<Heirs> {
        let rules: Vec<Rule> = choice.members.iter().map(|member| member.rule.clone()).collect();
        let has = rules.iter().filter_map(open_heir).map(|heir| heir.has).reduce(Restrictions::intersection)?;
        Some(Heirs { rules, reach: choice.reach?, has, policies: policies.clone(), versions: Memo::default() })
    }

    /// What the rule of `entry` has before it meets a source at `position`, or what all rules have if it is none of them.
    /// `None` if that rule inherits nothing.
    fn has_against(&self, entry: &Entry, position: Position) -> Option<Restrictions> {
        match self.rules.iter().find(|rule| rule.entry.origin == entry.origin) {
            Some(own) => open_heir(own).map(|heir| heir.has_against(position)),
            None => Some(self.has),
        }
    }
}

/// A closed rule has no upstreams that another version could share, so it stays closed.
fn open_heir(rule: &Rule) -> Option<&Heir> {
    rule.heir().filter(|_| rule.settings().closed.is_none())
}

/// Gives [`Choice::heirs`] to each choice that a source with conditions, or a refusal, may follow.
pub(in crate::router) fn mark_heirs(choices: &mut [Choice], has_wildcard: bool, policies: &NamedPolicies) {
    let passing = choices.iter().filter(|choice| choice.conditions().is_some() && choice.passes_on());
    let last_places: HashMap<String, usize> =
        passing.map(|choice| (choice.prefix.as_str().to_owned(), choice.place)).collect();

    for choice in choices {
        let path = choice.prefix.as_str();
        let mut above = path.match_indices('/').filter_map(|(end, _)| last_places.get(&path[..=end]));
        if above.any(|place| *place > choice.place) || has_wildcard && choice.reach == Some(Reach::All) {
            choice.heirs = Heirs::of(choice, policies).map(Box::new);
        }
    }
}

/// A source or a refusal that is tried after an heir.
#[derive(Clone, Copy)]
pub(in crate::router) struct Next<'a> {
    pub(in crate::router) choice: &'a Choice,
    /// The index that has the choice.
    pub(super) index: &'a Index,
    pub(super) position: Position,
    /// Its place, counted through the heir's index and then the wildcard's.
    number: usize,
}

impl Next<'_> {
    /// The restrictions that it passes on to an heir with this reach, and whether one of its sources is closed.
    fn offer(&self, reach: Reach) -> (Restrictions, bool) {
        let mut restrictions = Restrictions::empty();
        let mut is_closed = false;
        for source in self.choice.sources.iter().filter(|source| reach.includes(source)) {
            restrictions |= source.restrictions;
            is_closed |= source.is_closed();
        }
        (restrictions, is_closed)
    }
}

impl Index {
    /// The choice at `place` as it serves this request: with what it inherits, or a refusal in its place.
    #[inline]
    pub(crate) fn serving(&self, place: usize, facts: &MatchInput<'_>) -> &Choice {
        let choice = &self.choices[place];
        match &choice.heirs {
            None => choice,
            Some(heirs) => {
                self.refusal_for(choice, heirs, facts).unwrap_or_else(|| self.inheriting(choice, heirs, facts))
            }
        }
    }

    /// As [`Index::serving`], if no refusal took the request.
    pub(super) fn without_refusals(&self, place: usize, facts: &MatchInput<'_>) -> &Choice {
        let choice = &self.choices[place];
        choice.heirs.as_ref().map_or(choice, |heirs| self.inheriting(choice, heirs, facts))
    }

    fn refusal_for<'a>(&'a self, choice: &'a Choice, heirs: &Heirs, facts: &MatchInput<'_>) -> Option<&'a Choice> {
        if !self.hides_paths {
            return None;
        }

        let start = self.start_of(facts);
        let mut refusals =
            self.next_choices(choice, heirs.reach, start.as_deref()).filter(|next| next.choice.is_refusal());
        refusals.find(|next| next.choice.miss(facts).is_none() && next.refuses(choice, facts)).map(|next| next.choice)
    }

    /// The folded path that selects the candidates for a request. With `clean_paths` there may be none, because conditions
    /// test another path than prefixes do.
    fn start_of<'a>(&self, facts: &MatchInput<'a>) -> Option<Cow<'a, str>> {
        if facts.target.is_folded() {
            return Some(Cow::Borrowed(facts.target.path));
        }
        (facts.target.is_regular() || !self.cleans_paths()).then(|| folded(&facts.target.canonical()).into())
    }

    fn inheriting<'a>(&'a self, choice: &'a Choice, heirs: &'a Heirs, facts: &MatchInput<'_>) -> &'a Choice {
        let start = self.start_of(facts);
        let mut matched = Matched::default();
        let mut has = heirs.has;
        let mut has_closed = false;
        let mut is_conditional = false;
        for next in self.next_choices(choice, heirs.reach, start.as_deref()) {
            let (offered, is_closed) = next.offer(heirs.reach);
            let adds = !has.contains(offered) || is_closed && !has_closed;
            if adds && next.choice.miss(facts).is_none() {
                has |= offered;
                has_closed |= is_closed;
                is_conditional |= next.position.is_conditional;
                matched.numbers[matched.len] = next.number;
                matched.len += 1;
            }
        }

        if !is_conditional {
            return choice;
        }
        heirs.versions.get_or_make(matched, || self.version(choice, heirs, &matched.numbers[..matched.len]))
    }

    /// Builds `choice` for the requests that match the sources with these `numbers`.
    #[cold]
    fn version(&self, choice: &Choice, heirs: &Heirs, numbers: &[usize]) -> Choice {
        let matched: Vec<Next<'_>> =
            self.next_choices(choice, heirs.reach, None).filter(|next| numbers.contains(&next.number)).collect();

        let inherited = heirs.rules.iter().map(|rule| {
            let mut heir = open_heir(rule)?.clone();
            for next in &matched {
                next.choice.sources.iter().for_each(|source| heir.meet(source, next.position));
            }
            Some(heir.inherited)
        });

        let rules = Rule::with_inherited(&heirs.rules, inherited.collect(), &heirs.policies);
        Choice::of_group(&Vec::from_iter(&rules), choice.place)
    }

    /// The sources and refusals after `heir` that may match the `folded` path, or all of them.
    pub(in crate::router) fn next_choices<'a>(
        &'a self,
        heir: &'a Choice,
        reach: Reach,
        folded: Option<&str>,
    ) -> impl Iterator<Item = Next<'a>> {
        let wildcard = self.wildcard.as_ref().filter(|_| reach == Reach::All).map(|rules| (rules.index(), true));

        [(self, false)].into_iter().chain(wildcard).flat_map(move |(index, is_wildcard)| {
            let first = if is_wildcard { 0 } else { heir.place + 1 };
            let offset = if is_wildcard { self.choices.len() } else { 0 };

            index.passing_on(folded, first).map(move |place| {
                let choice = &index.choices[place];
                let covers_heir = heir.prefix.as_str().starts_with(choice.prefix.as_str());
                let position = Position { is_wildcard, is_conditional: choice.conditions().is_some() || !covers_heir };
                Next { choice, index, position, number: offset + place }
            })
        })
    }

    /// The places from `first` on that pass something on, and may match the `folded` path.
    fn passing_on(&self, folded: Option<&str>, first: usize) -> impl Iterator<Item = usize> {
        let places = first..self.choices.len();
        let by_path = folded.map(|path| self.by_folded_path.candidates(path, places.clone()));
        let all = folded.is_none().then_some(places);
        by_path.into_iter().flatten().chain(all.into_iter().flatten()).filter(|place| self.choices[*place].passes_on())
    }

    fn cleans_paths(&self) -> bool {
        self.choices[0].cleans_paths || self.wildcard.as_ref().is_some_and(|rules| rules.first().cleans_paths)
    }

    /// The sources from which `heir` may inherit for one reading of a path, each with the restrictions that it would take.
    /// Those that the request's own `entry` has inherited are left out.
    pub(in crate::router) fn possible_sources<'a>(
        &'a self,
        heir: &'a Choice,
        entry: &Entry,
        facts: &MatchInput<'_>,
        path: &str,
    ) -> Vec<(&'a Choice, Restrictions)> {
        let Some(heirs) = &heir.heirs else { return Vec::new() };
        let folded_path = folded_if_needed(path);

        let mut found = Vec::new();
        let mut settled = Restrictions::empty();
        for next in self.next_choices(heir, heirs.reach, Some(&folded_path)) {
            let Some(has) = heirs.has_against(entry, next.position) else { break };
            let (offered, is_closed) = next.offer(heirs.reach);
            let wanted = offered - has - settled;
            if wanted.is_empty() && !is_closed || !next.choice.may_take(facts, path, &folded_path) {
                continue;
            }

            let lacking = wanted - entry.inherited_from(next.choice);
            if is_closed || !lacking.is_empty() {
                found.push((next.choice, lacking));
            }
            if next.choice.takes_exactly(facts, path) {
                settled |= wanted;
            }
        }
        found
    }
}

pub(in crate::router) fn folded_if_needed(path: &str) -> Cow<'_, str> {
    if TargetScan::new(path).is_folded() { Cow::Borrowed(path) } else { Cow::Owned(folded(path)) }
}

impl Entry {
    fn inherited_from(&self, choice: &Choice) -> Restrictions {
        let is_of_choice = |key: &RuleKey| choice.sources.iter().any(|source| source.key == *key);
        self.inherited().iter().filter(|one| is_of_choice(&one.source.key)).map(|one| one.restrictions).collect()
    }
}
