//! The guards that a rule [inherits](crate::router::inheritance) for some requests only, and those that an HTTP rule has
//! from HTTPS. What a rule inherits for all its requests is part of its own access.

use roo_route::Access;

use super::{Alias, AliasKind, GuardCheck};
use crate::router::choice::Choice;
use crate::router::conditions::MatchInput;
use crate::router::inheritance::https::OnlyHttps;

impl GuardCheck<'_> {
    /// Whether `heir` inherits a guard for `path` that the request's rule lacks. `heir` may be that rule itself.
    ///
    /// `\.pdf$` is restricted, and `/docs` has only a destination:
    /// - Refused: `/docs/a.PDF`.
    /// - Admitted: `/docs/a.HTML`.
    pub(super) fn avoids_inherited(
        &self,
        via: AliasKind,
        heir: &Choice,
        (facts, path): (&MatchInput<'_>, &str),
        counts: &dyn Fn(&Choice) -> bool,
    ) -> bool {
        let mut refusals = self.index.possible_refusals(heir, facts, path).into_iter();
        refusals.any(|refusal| self.avoids(via, refusal, Some(path)) && counts(refusal))
            || self.avoids_inherited_restriction(via, heir, facts, path) && counts(heir)
    }

    pub(super) fn avoids_inherited_restriction(
        &self,
        via: AliasKind,
        heir: &Choice,
        facts: &MatchInput<'_>,
        path: &str,
    ) -> bool {
        self.index.possible_sources(heir, self.entry, facts, path).into_iter().any(|(source, restrictions)| {
            let source = source.version(|exceptions| self.is_excepted(exceptions, via, Some(path)));
            self.lacks_restriction(via, source, &|theirs: &Access| {
                if theirs.is_closed() {
                    !self.access.refuses_strangers()
                } else {
                    !self.access.is_as_strict_in(theirs, restrictions)
                }
            })
        })
    }

    /// Over HTTP, a file has the guards that HTTPS has for its other paths. The result is the place of the request's rule.
    ///
    /// The HTTP rule tries `{path}.html`, and `/pay.html` is restricted over HTTPS:
    /// - Refused: `/pay`.
    /// - Admitted: `/open`.
    pub(super) fn by_https_alias(&self, alias: &Alias<'_>, facts: &MatchInput<'_>) -> Option<usize> {
        self.index.https.as_ref()?;
        let choice = self.index.choice_of(self.entry)?;

        let (other, counts) = match self.index.http_request(choice, self.entry, None)?.by_alias(&self.facts, facts)? {
            OnlyHttps::Redirect(other) => (other, alias.via.has_restrictions()),
            OnlyHttps::Hidden(other) => (other, alias.via.has_fixed_errors()),
        };
        let leads_there = alias.through.is_none_or(|test| test(other));
        (counts && leads_there && !self.names_requested_path()).then_some(choice.place)
    }
}
