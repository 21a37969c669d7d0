//! Finds the rule for a request among the rules of one origin.

use std::cmp::Reverse;
use std::ops::Range;

use http::StatusCode;

use super::Entry;
use super::choice::Choice;
use super::conditions::{Compare, Facts, tests_path};
use super::rules::Rule;
use super::spelling::{Scanned, any_reading, below, cleaned, folded};
use super::upstream_guard::{self, UpstreamGuard};
use crate::map::Map;
use crate::message::failure::{Failure, Refusal};
use crate::route::Access;
use crate::route::key::RuleKey;

pub(crate) const UNKNOWN_PATH: Refusal = Refusal {
    status: StatusCode::NOT_FOUND,
    reason: "unknown-path",
    message: "no rule of this host matches the request",
};

pub(crate) const AMBIGUOUS_PATH: Refusal = Refusal {
    status: StatusCode::BAD_REQUEST,
    reason: "ambiguous-path",
    message: "the path is ambiguous and may lead to a restricted resource",
};

pub(crate) const NOT_UNDERSTOOD: Refusal = Refusal {
    status: StatusCode::SERVICE_UNAVAILABLE,
    reason: "route-not-understood",
    message: "the route is closed because its configuration is not valid",
};

pub(crate) struct Index {
    /// In the order in which they are tried: the longest prefix first.
    pub(crate) choices: Vec<Choice>,
    /// The choices of each prefix but the root, without the final slash.
    prefixes: Map<Box<str>, Range<usize>>,
    root: Range<usize>,
    prefix_bytes_max: usize,
    /// For each choice.
    guards: Vec<Vec<UpstreamGuard>>,
    spelling: SpellingCheck,
}

/// Which paths may have another reading that leads to a rule that restricts access or has a limit.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum SpellingCheck {
    None,
    NotFolded,
    All,
}

impl Index {
    /// `rules` is sorted by key.
    pub(super) fn new(rules: &[Rule]) -> Index {
        let mut by_prefix: Vec<_> = rules.chunk_by(|a, b| a.key().path == b.key().path).collect();
        by_prefix.sort_by_key(|rules| Reverse(rules[0].key().path.as_str().matches('/').count()));
        let (mut choices, mut prefixes) = (Vec::new(), Map::<Box<str>, _>::default());
        for rules in by_prefix {
            let start = choices.len();
            choices.extend(Choice::of_prefix(rules));
            prefixes.insert(rules[0].key().path.without_final_slash().into(), start..choices.len());
        }
        let check = |choice: &Choice| {
            let is_folded = choice.folded_prefix == choice.prefix.without_final_slash();
            if is_folded && !choice.conditions().is_some_and(tests_path) {
                SpellingCheck::NotFolded
            } else {
                SpellingCheck::All
            }
        };
        Index {
            root: prefixes.remove("").unwrap_or_default(),
            prefix_bytes_max: prefixes.keys().map(|prefix| prefix.len()).max().unwrap_or_default(),
            prefixes,
            guards: upstream_guard::guards(&choices),
            spelling: choices
                .iter()
                .filter(|choice| choice.restricts_access || choice.has_limits || choice.denies)
                .map(check)
                .max()
                .unwrap_or(SpellingCheck::None),
            choices,
        }
    }

    /// The choice for a request; `None` if no rule matches.
    ///
    /// # Errors
    ///
    /// If the upstream could take the request for one of another rule, which restricts access or has a limit.
    #[inline]
    pub(crate) fn select(&self, facts: &Facts<'_>) -> Result<Option<&Choice>, Failure> {
        let Some(place) = self.find(facts) else { return Ok(None) };
        match self.bypassed(place, facts) {
            Some(_) => Err(Failure::Policy(&AMBIGUOUS_PATH)),
            None => Ok(Some(&self.choices[place])),
        }
    }

    /// Whether the request is refused as ambiguous, or goes to another rule than `own` with a restriction that `access` lacks.
    pub(crate) fn is_stricter_for(&self, facts: &Facts<'_>, own: &RuleKey, access: &Access) -> bool {
        let Ok(choice) = self.select(facts) else { return true };
        let members = || choice.iter().flat_map(|choice| &choice.members);
        members().all(|member| member.entry.key.as_ref() != Some(own))
            && members().any(|member| !access.is_as_strict_as(&member.access))
    }

    /// As [`Index::is_stricter_for`], where a limit and a fixed error response count too.
    pub(crate) fn is_guarded_for(&self, facts: &Facts<'_>, own: &RuleKey, access: &Access) -> bool {
        let Ok(choice) = self.select(facts) else { return true };
        let covers = |other: &Access| access.is_as_strict_as(other) && access.has_limits_of(other);
        choice.is_some_and(|choice| {
            choice.members.iter().all(|member| member.entry.key.as_ref() != Some(own))
                && (choice.denies || choice.members.iter().any(|member| !covers(&member.access)))
        })
    }

    /// Whether `test` holds for another rule than `own` with a restriction that `access` lacks, which takes the request or
    /// makes it ambiguous.
    pub(crate) fn any_stricter(
        &self,
        facts: &Facts<'_>,
        own: &RuleKey,
        access: &Access,
        test: impl Fn(&Entry) -> bool,
    ) -> bool {
        let Some(place) = self.find(facts) else { return false };
        let members = &self.bypassed(place, facts).unwrap_or(&self.choices[place]).members;
        members.iter().all(|member| member.entry.key.as_ref() != Some(own))
            && members.iter().any(|member| !access.is_as_strict_as(&member.access) && test(&member.entry))
    }

    /// The place of the first choice that matches.
    #[inline]
    pub(crate) fn find(&self, facts: &Facts<'_>) -> Option<usize> {
        let path = facts.target.canonical();
        let first =
            |places: &Range<usize>| places.clone().find(|place| self.choices[*place].takes(facts, &path).is_ok());
        // A canonical path is ASCII, so it can be cut anywhere.
        let ends = (2..=path.len().min(self.prefix_bytes_max)).rev();
        let mut ends = ends.filter(|end| path.as_bytes().get(*end).is_none_or(|byte| *byte == b'/'));
        ends.find_map(|end| first(self.prefixes.get(&path[..end])?)).or_else(|| first(&self.root))
    }

    /// The choice whose restrictions the request could bypass by way of the choice at `own`. That is `own` itself if the
    /// path has too many readings to tell.
    #[inline]
    pub(crate) fn bypassed(&self, own: usize, facts: &Facts<'_>) -> Option<&Choice> {
        if !facts.target.is_regular()
            && let Some(choice) = self.replying_to_cleaned(own, facts)
        {
            return Some(choice);
        }
        let needs_check = match self.spelling {
            SpellingCheck::None => return None,
            _ if self.choices[own].preflight(facts).is_some() => return None,
            SpellingCheck::NotFolded => !facts.target.is_folded(),
            SpellingCheck::All => true,
        };
        if needs_check && let Some(place) = self.by_spelling(own, facts) {
            return Some(&self.choices[place]);
        }
        self.guards[own]
            .iter()
            .map(|guard| (guard, &self.choices[guard.restricted]))
            .find_map(|(guard, choice)| guard.is_entered(choice, facts).then_some(choice))
    }

    /// A choice before `own` that takes the cleaned path, and has a redirect or a fixed response.
    #[cold]
    fn replying_to_cleaned(&self, own: usize, facts: &Facts<'_>) -> Option<&Choice> {
        let earlier = Some(&self.choices[..own]).filter(|earlier| earlier.iter().any(|choice| choice.replies))?;
        cleaned(facts.target.path).into_iter().find_map(|path| {
            let place = self.find(&facts.with_target(&(path + facts.target.query)))?;
            earlier.get(place).filter(|choice| choice.replies)
        })
    }

    #[cold]
    fn by_spelling(&self, own: usize, facts: &Facts<'_>) -> Option<usize> {
        if self
            .choices
            .iter()
            .enumerate()
            .all(|(place, choice)| place == own || !choice.is_bypassed_by(&self.choices[own]))
        {
            return None;
        }
        let mut found = None;
        let is_ambiguous = any_reading(facts.target.path, |reading| {
            found = self.restricted_for(reading, own, facts);
            found.is_some()
        });
        is_ambiguous.then(|| found.unwrap_or(own))
    }

    /// Another choice with a guard that may match `path`, before any choice that matches it exactly.
    fn restricted_for(&self, path: &str, own: usize, facts: &Facts<'_>) -> Option<usize> {
        let folded_path = (!Scanned::new(path).is_folded()).then(|| folded(path));
        let folded_path = folded_path.as_deref().unwrap_or(path);
        let candidates =
            self.choices.iter().enumerate().filter(|(_, choice)| below(folded_path, &choice.folded_prefix).is_some());
        // Prefixes that differ only in case are one prefix for some upstreams, so none of them hides another.
        let mut matched: Option<&Choice> = None;
        for (place, choice) in candidates {
            if matched.is_some_and(|first| first.prefix == choice.prefix || first.folded_prefix != choice.folded_prefix)
            {
                continue;
            }
            if place != own
                && choice.is_bypassed_by(&self.choices[own])
                && choice.test(facts, path, Compare::Possibly).is_ok()
            {
                return Some(place);
            }
            if below(path, choice.prefix.without_final_slash()).is_some()
                && choice.test(facts, path, Compare::Exactly).is_ok()
            {
                matched = Some(choice);
            }
        }
        None
    }
}
