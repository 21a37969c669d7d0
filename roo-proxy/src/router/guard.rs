//! Decides whether a request reaches something that a stricter rule covers.
//!
//! Spellings, rewrites, files and scripts list the other paths of a resource. [`GuardCheck::bypassed_rule`] finds the rules of such a
//! path, and [`AliasKind::guards`] says which of their guards count. `docs/reference/protected-paths.md` prints that table.

use super::Entry;
use super::choice::{Choice, Member};
use super::conditions::{MatchInput, PathComparison, tests_path};
use super::index::Index;
use super::rewrite::{public_path, rewritten};
use super::spelling::{TargetScan, any_reading, below, cleaned, folded};
use super::upstream_guard::{is_same_upstream, rewritten_prefix};
use crate::fields::keys;
use crate::route::Access;
use crate::route::fastcgi::SCRIPT_SUFFIX;
use crate::route::policy::Exceptions;

/// How another path leads to the resource of a request.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum AliasKind {
    /// The path with merged slashes and without dot segments.
    Cleaned,
    /// Any reading of the path.
    Spelling,
    /// The path by which another rule reaches the same path of the upstream.
    Upstream,
    /// The result of a rewrite.
    Rewrite,
    /// The path of a tried file or of a script.
    OwnPath,
    /// The page that follows the name of an index script.
    Page,
    /// A file that the rule names for all paths.
    FixedFile,
    /// A script that the rule names for all paths.
    FrontScript,
    /// The index file of the requested directory.
    IndexFile,
    /// The file of which the request names a compressed variant.
    Original,
    /// A page without its extension, or the directory of an index file.
    ShortUrl,
}

/// When the guard of another rule applies to a request.
#[derive(Clone, Copy, PartialEq, Eq)]
enum GuardScope {
    No,
    /// If the request's rule lacks it, as for all that follow.
    Yes,
    SameUpstream,
    ForPhp,
    UnlessPublic,
    /// Unless the request's rule names its path, or takes it from the other rule.
    UnlessException,
    /// Also if the request's rule has the same guard.
    Always,
}

impl AliasKind {
    /// For a restriction, a fixed error, a limit, and a redirect or other fixed response.
    const fn guards(self) -> [GuardScope; 4] {
        use GuardScope::{Always, ForPhp, No, SameUpstream, UnlessException, UnlessPublic, Yes};
        match self {
            AliasKind::Cleaned => [No, No, No, Yes],
            AliasKind::Spelling => [Always, Yes, SameUpstream, No],
            AliasKind::Upstream => [Yes, No, No, No],
            AliasKind::Rewrite => [No, Yes, ForPhp, No],
            AliasKind::OwnPath | AliasKind::Page => [Yes, Yes, Yes, No],
            AliasKind::FixedFile => [UnlessPublic, UnlessPublic, UnlessPublic, No],
            AliasKind::FrontScript => [Yes, No, Yes, No],
            AliasKind::IndexFile => [UnlessPublic, UnlessException, No, No],
            AliasKind::Original => [Yes, UnlessException, No, No],
            AliasKind::ShortUrl => [UnlessException, UnlessException, No, No],
        }
    }
}

/// Another path of a file or a script.
pub(crate) struct Alias<'a> {
    pub(crate) via: AliasKind,
    /// Encoded, and from the root of the rule's files.
    pub(crate) path: &'a str,
    /// The rules through which the path leads to the resource, if not all.
    pub(crate) through: Option<&'a dyn Fn(&Entry) -> bool>,
}

/// A request and its rule, to be checked against the guards of the origin's other rules.
pub(crate) struct GuardCheck<'a> {
    pub(crate) index: &'a Index,
    pub(crate) entry: &'a Entry,
    pub(crate) access: &'a Access,
    pub(crate) facts: MatchInput<'a>,
    /// The path and query after `strip_prefix` and `rewrite`, if they change it.
    pub(crate) changed: Option<&'a str>,
}

impl GuardCheck<'_> {
    /// The index of a choice that covers `alias`, or else the requested path, with a guard that the request would bypass.
    pub(crate) fn bypassed_rule(&self, alias: Option<&Alias<'_>>) -> Option<usize> {
        let (facts, sent) = (&self.facts, self.facts.target);
        let Some(Alias { via, path, through }) = alias else {
            if let Some(place) = self.leaves_exception_by_path().or_else(|| self.by_cleaning()) {
                return Some(place);
            }
            // Roo answers such a preflight itself.
            if self.entry.route.settings().cors.is_some() && facts.of_preflight().is_some() {
                return None;
            }
            let spelled = self.covering(AliasKind::Spelling, facts, &|_| true);
            return spelled.or_else(|| self.at_upstream(facts, self.changed.map(TargetScan::new), &|_| true));
        };
        if let Some(place) = self.leaves_exception(*via, path) {
            return Some(place);
        }
        let changed = self.changed.map(TargetScan::new);
        let public = changed.and_then(|changed| public_path(self.entry, sent.path, changed.path, path));
        let facts = &facts.with_path(public.as_deref().unwrap_or(path));
        let leads_there = |other: &Choice| through.is_none_or(|test| self.is_served_by(other, facts, test));
        // Where the rule itself has no path for the resource, another rule may have its own path.
        let is_public = changed.is_none()
            || public.is_some()
            || matches!(via, AliasKind::OwnPath | AliasKind::Page | AliasKind::FixedFile | AliasKind::FrontScript);
        is_public.then(|| self.covering(*via, facts, &leads_there)).flatten().or_else(|| {
            let changed = changed.map(|changed| changed.with_path(path));
            self.at_upstream(facts, changed, &|other| self.avoids(*via, other, None) && leads_there(other))
        })
    }

    /// Whether a policy's `except` allows the request to reach `path`. An item that names its host also allows the file or the
    /// script that is the requested page.
    fn is_excepted(&self, exceptions: &Exceptions, via: AliasKind, path: Option<&str>) -> bool {
        use AliasKind::{FrontScript, IndexFile, OwnPath, Page};
        exceptions.has_client(self.facts.client)
            || path.is_some_and(|path| exceptions.has_path(path))
            || matches!(via, OwnPath | Page | FrontScript | IndexFile)
                && !any_reading(self.facts.target.path, |sent| !exceptions.names(sent, via == Page))
    }

    /// Whether the request's rule lacks a guard that has no exception for some reading of `path`.
    fn lacks_guard_of(&self, via: AliasKind, path: &str) -> bool {
        let mut lifted = self.entry.lifted.iter().filter(|own| own.is_guard && !self.is_excepted(own, via, None));
        lifted.any(|own| any_reading(path, |path| !own.has_path(path)))
    }

    /// Whether the rule also has paths that are not excepted.
    fn is_split(&self) -> bool {
        self.entry.lifted.iter().any(|own| !own.has_path(self.entry.prefix().as_str()))
    }

    fn leaves_exception_by_path(&self) -> Option<usize> {
        let (route, sent) = (&self.entry.route, self.facts.target.path);
        if self.lacks_guard_of(AliasKind::Spelling, sent) && self.is_split() {
            return Some(self.index.find(&self.facts).unwrap_or_default());
        }
        let path = TargetScan::new(self.changed.filter(|_| !self.entry.lifted.is_empty())?).path;
        let is_front_script = route.is_fastcgi()
            && path[1..] == route.get(keys::FASTCGI_INDEX)
            && !self.facts.target.canonical().contains(SCRIPT_SUFFIX);
        self.leaves_exception(if is_front_script { AliasKind::FrontScript } else { AliasKind::Rewrite }, path)
    }

    /// The place of a choice, if only an excepted path frees the request from a guard, and `path` is not excepted. `path` is
    /// one of the upstream or of the rule's files.
    pub(crate) fn leaves_exception(&self, via: AliasKind, path: &str) -> Option<usize> {
        if self.entry.lifted.is_empty() || via == AliasKind::ShortUrl {
            return None;
        }
        let direct = [self.entry.stripped_prefix().map_or("", |prefix| prefix.without_final_slash()), path].concat();
        let serves_it = |member: &Member| {
            let changed = rewritten(&member.entry, &direct).ok().flatten();
            is_same_content(self.entry, &member.entry)
                && TargetScan::new(changed.as_ref().unwrap_or(&direct)).path == path
        };
        let place = self.index.find(&self.facts.with_path(&direct));
        let place = place.filter(|place| self.index.choices[*place].members.iter().any(serves_it));
        // A rewrite may move all paths of the rule to another prefix.
        let moved = || {
            let rest = below(path, TargetScan::new(&rewritten_prefix(self.entry)).path.trim_end_matches('/'))?;
            Some([self.entry.prefix().without_final_slash(), rest].concat())
        };
        let public = place.is_none().then(moved).flatten();
        let is_shared = place.is_some() || via == AliasKind::FrontScript || self.is_split();
        (is_shared && self.lacks_guard_of(via, public.as_ref().unwrap_or(&direct)))
            .then(|| place.or_else(|| self.index.find(&self.facts)).unwrap_or_default())
    }

    /// Whether `written` has a guard that counts for such a path, and has no exception for it.
    fn avoids(&self, via: AliasKind, written: &Choice, path: Option<&str>) -> bool {
        let other = written.version(|own| self.is_excepted(own, via, path));
        let [restriction, error, limit, reply] = via.guards();
        let counts = |cell, lacks: &dyn Fn(&Access) -> bool| {
            let applies = |member: &Member| match cell {
                GuardScope::No => false,
                GuardScope::Yes | GuardScope::Always => true,
                GuardScope::SameUpstream => {
                    let is_shared = |to| self.entry.route.upstreams().any(|own| is_same_upstream(to, own));
                    !member.has_upstream() || member.entry.route.upstreams().any(is_shared)
                }
                GuardScope::ForPhp => self.entry.route.is_fastcgi(),
                GuardScope::UnlessPublic => !self.access.is_public(),
                GuardScope::UnlessException => !self.is_exception_to(other),
            };
            other.members.iter().any(|member| applies(member) && (cell == GuardScope::Always || lacks(&member.access)))
        };
        let lacks_limit = |theirs: &Access| match self.entry.route.files() {
            Some(_) => !self.access.has_limits_without_body_of(theirs),
            None => !self.access.has_limits_of(theirs),
        };
        (other.is_guarded() || other.replies)
            && !other.has_rule(self.entry)
            && (other.restricts_access && counts(restriction, &|theirs| !self.access.is_as_strict_as(theirs))
                || other.denies && counts(error, &|_| true)
                || other.has_limits && counts(limit, &lacks_limit)
                || other.replies && counts(reply, &|_| true))
    }

    fn is_exception_to(&self, other: &Choice) -> bool {
        let (path, conditions) = (self.facts.target.canonical(), self.entry.route.settings().matching.as_ref());
        path == self.entry.prefix().without_final_slash()
            || conditions.is_some_and(|own| own.exact.as_deref() == Some(&*path))
            || (other.denies || other.conditions().is_none()) && other.miss(&self.facts).is_none()
    }

    /// Whether `test` holds for `choice`. A rule that serves nothing stands for the rule whose path it hides.
    fn is_served_by(&self, choice: &Choice, facts: &MatchInput<'_>, test: &dyn Fn(&Entry) -> bool) -> bool {
        let serves = |choice: &Choice| !choice.denies && choice.members.iter().any(Member::has_upstream);
        let holds = |choice: &Choice| choice.members.iter().any(|member| test(&member.entry));
        let hidden = || self.index.choices.iter().find(|other| serves(other) && other.miss(facts).is_none());
        holds(choice) || !serves(choice) && hidden().is_some_and(holds)
    }

    /// Only a choice that is tried before the request's own can hide its path.
    fn by_cleaning(&self) -> Option<usize> {
        let GuardCheck { index, facts, .. } = self;
        let may_hide = !facts.target.is_regular() && index.choices.iter().any(|choice| choice.replies);
        let own = may_hide.then(|| index.find(facts))??;
        let mut places = cleaned(facts.target.path).into_iter().filter_map(|path| index.find(&facts.with_path(&path)));
        places.find(|place| *place < own && self.avoids(AliasKind::Cleaned, &index.choices[*place], None))
    }

    /// Checks the path that the upstream gets: `changed`, or else that of `facts`.
    fn at_upstream(
        &self,
        facts: &MatchInput<'_>,
        changed: Option<TargetScan<'_>>,
        counts: &dyn Fn(&Choice) -> bool,
    ) -> Option<usize> {
        let entered = self.index.areas_of(self.entry).iter().find(|area| {
            let other = &self.index.choices[area.restricted];
            area.is_entered(other, facts, changed) && self.avoids(AliasKind::Upstream, other, None) && counts(other)
        });
        entered.map(|area| area.restricted).or_else(|| self.by_rewrite(changed?, counts))
    }

    /// A rewritten path is public below each part of the rule's prefix that the rule removes.
    fn by_rewrite(&self, target: TargetScan<'_>, counts: &dyn Fn(&Choice) -> bool) -> Option<usize> {
        let (route, prefix) = (&self.entry.route, self.entry.stripped_prefix().unwrap_or(self.entry.prefix()).as_str());
        let (files, strips) = (route.file_source(), route.settings().strip_prefix.is_some());
        // To an HTTP upstream, a rewrite that only removes a prefix is the same as `strip_prefix`.
        let is_stripped =
            files.is_none() && !route.is_fastcgi() && self.facts.target.canonical().ends_with(target.path);
        if route.settings().rewrites.is_empty() || is_stripped {
            return None;
        }
        let is_front_script =
            || route.is_fastcgi() && below(&target.path[1..], &route.get(keys::FASTCGI_INDEX)).is_some();
        prefix.rmatch_indices('/').take(if strips { 1 } else { usize::MAX }).find_map(|(end, _)| {
            let path = [&prefix[..end], target.path, target.query].concat();
            let facts = self.facts.with_target(&path);
            let is_removed =
                || matches!(rewritten(self.entry, &path), Ok(Some(it)) if TargetScan::new(&it).path == target.path);
            self.covering(AliasKind::Rewrite, &facts, &|other| {
                (strips || end == 0 || is_removed())
                    && !is_front_script()
                    && !self.points_into(other, &prefix[..end])
                    && self.is_served_by(other, &facts, &|other| is_same_content(self.entry, other))
                    && counts(other)
            })
        })
    }

    /// Whether the rule leads into `other` on purpose: by its prefix or, if it is only for some paths, by the text of a rewrite.
    fn points_into(&self, other: &Choice, mount: &str) -> bool {
        let (settings, prefix) = (self.entry.route.settings(), self.entry.prefix());
        let is_partial = mount != prefix.without_final_slash() || settings.matching.as_ref().is_some_and(tests_path);
        let start = rewritten(self.entry, prefix.as_str()).ok().flatten();
        let mut targets = settings.rewrites.iter().map(|rewrite| &rewrite.to).filter(|_| is_partial).chain(&start);
        targets.any(|to| other.miss(&self.facts.with_target(&[mount, to].concat())).is_none())
    }

    /// A choice that the request avoids, and that may take a reading of the path in `facts`. If the path has too many
    /// readings to tell, that is any choice that it avoids.
    fn covering(&self, via: AliasKind, facts: &MatchInput<'_>, counts: &dyn Fn(&Choice) -> bool) -> Option<usize> {
        let choices = &self.index.choices;
        if self.index.has_one_reading(&facts.target) {
            let avoids = |other| self.avoids(via, other, Some(facts.target.path)) && counts(other);
            return self.index.find(facts).filter(|at| avoids(&choices[*at]));
        }
        let (first, mut found) = (choices.iter().position(|other| self.avoids(via, other, None))?, None);
        let is_ambiguous = any_reading(facts.target.path, |path| {
            found = self.index.first_possible(path, facts, |other| {
                self.avoids(via, other, Some(path))
                    && other.test(facts, path, PathComparison::Possibly).is_ok()
                    && counts(other)
            });
            found.is_some()
        });
        is_ambiguous.then(|| found.unwrap_or(first))
    }
}

/// Whether two rules have the same files, or else share a destination.
fn is_same_content(own: &Entry, other: &Entry) -> bool {
    match own.route.file_source().zip(other.route.file_source()) {
        Some((own, theirs)) => own == theirs,
        None => other.route.upstreams().any(|theirs| own.route.upstreams().any(|own| own == theirs)),
    }
}

impl Index {
    /// The first choice that passes `test` among those whose prefix may match `path`, up to the one that matches exactly.
    fn first_possible(&self, path: &str, facts: &MatchInput<'_>, test: impl Fn(&Choice) -> bool) -> Option<usize> {
        let folded_path = (!TargetScan::new(path).is_folded()).then(|| folded(path));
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
            if test(choice) {
                return Some(place);
            }
            if below(path, choice.prefix.without_final_slash()).is_some()
                && choice.test(facts, path, PathComparison::Exactly).is_ok()
            {
                matched = Some(choice);
            }
        }
        None
    }
}
