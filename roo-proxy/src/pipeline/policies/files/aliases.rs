//! Lists the other paths of a file or a script, for the router's [check of guards](crate::router::guard).

use std::sync::Arc;

use percent_encoding::utf8_percent_encode;
use roo_route::files::SPECIAL;

use super::order::{Role, steps};
use super::search::Search;
use super::source::original_of;
use super::without_query;
use crate::files::directory::LinkTarget;
use crate::router::Entry;
use crate::router::conditions::MatchInput;
use crate::router::guard::{Alias, AliasKind, GuardCheck};
use crate::router::rewrite::rewritten;
use crate::router::rules::Rules;
use crate::router::spelling::below;

/// The key of a rule whose guard a request would bypass.
pub(super) type BypassedRule = Option<Arc<str>>;

impl Search<'_> {
    /// `None` if the origin has no other rule.
    pub(super) fn with_rules<T>(&self, task: impl FnOnce(&Rules, MatchInput<'_>) -> Option<T>) -> Option<T> {
        let served = self.shared.routes.load();
        let routes = self.table.unwrap_or(&served);
        let rules = routes.rules_of(&self.entry.key.as_ref()?.origin).filter(|rules| rules.only().is_none())?;
        task(rules, MatchInput::new(self.request, &|| self.client))
    }

    /// Whether a request could bypass the guard of another rule of the origin.
    pub(super) fn has_guards(&self) -> bool {
        self.with_rules(|rules, _| Some(rules.index().has_guards())) == Some(true)
    }

    /// Runs `list` if any rule of the origin has a guard.
    pub(super) fn check(&self, list: impl FnOnce(&Aliases<'_>) -> Option<usize>) -> BypassedRule {
        self.with_rules(|rules, facts| {
            let index = Some(rules.index()).filter(|index| index.has_guards())?;
            let guard_check = GuardCheck {
                index,
                entry: self.entry,
                access: &self.files.access,
                facts,
                changed: self.changed,
                to_standby: true,
            };
            Some(index.choices[list(&Aliases(self, guard_check))?].members[0].entry.origin.clone())
        })
    }
}

/// All paths are decoded and relative to the root. Each method returns the place of a stricter choice.
pub(super) struct Aliases<'a>(&'a Search<'a>, GuardCheck<'a>);

impl Aliases<'_> {
    pub(super) fn path(&self, via: AliasKind, path: &str) -> Option<usize> {
        self.1.bypassed_rule(Some(&Alias { via, path: &encoded(path), through: None }))
    }

    /// See [`GuardCheck::by_page_with_slash`].
    pub(super) fn page_with_slash(&self) -> Option<usize> {
        self.1.by_page_with_slash()
    }

    /// Only the policies that the request's rule lacks count.
    pub(super) fn excepted(&self, via: AliasKind, path: &str) -> Option<usize> {
        self.1.leaves_exception(via, &encoded(path))
    }

    pub(super) fn of_file(&self, role: Role, file: &str) -> Option<usize> {
        let via = match role {
            Role::Requested => None,
            Role::Index => Some(AliasKind::IndexFile),
            Role::Tried => Some(AliasKind::OwnPath),
            Role::Fixed => Some(AliasKind::FixedFile),
            Role::Fallback | Role::NotFound => return self.excepted(AliasKind::FixedFile, file),
            Role::Listing => return None,
        };
        // A rule whose prefix names a variant serves it on purpose.
        let original = original_of(file).filter(|_| original_of(self.0.entry.prefix().without_final_slash()).is_none());
        via.and_then(|via| self.path(via, file))
            .or_else(|| self.path(via.unwrap_or(AliasKind::Original), original?))
            .or_else(|| match role {
                Role::Fixed | Role::Index if self.1.access.is_public() => None,
                _ => self.short_urls(role, original.unwrap_or(file)),
            })
    }

    /// A link has the restrictions and fixed errors of its target's own path, on the rules that serve the same files.
    ///
    /// `latest` is a link to `v2`, and `/v2/internal` is restricted:
    /// - Refused: `/latest/internal/plan.html`.
    /// - Admitted: `/latest/index.html`.
    pub(super) fn of_link(&self, role: Role, link: &LinkTarget) -> Option<usize> {
        let real = link.in_directory.as_deref()?;
        let has_same_files = |other: &Entry| {
            let directories = self.0.entry.route.directory().zip(other.route.directory());
            directories.is_some_and(|(own, theirs)| own.starts_with(theirs) || theirs.starts_with(own))
        };
        let at = |via, path: &str| {
            self.1.bypassed_rule(Some(&Alias { via, path: &encoded(path), through: Some(&has_same_files) }))
        };

        match role {
            Role::Requested | Role::Tried => at(AliasKind::Upstream, real).or_else(|| self.short_urls(role, real)),
            Role::Index => {
                let directory = &real[..real.rfind('/').map_or(0, |slash| slash + 1)];
                at(AliasKind::Upstream, directory).or_else(|| at(AliasKind::IndexFile, real))
            }
            Role::Listing => at(AliasKind::Upstream, &link.join("").in_directory?),
            // The route names these files on purpose.
            Role::Fixed | Role::Fallback | Role::NotFound => None,
        }
    }

    /// `admin` for `admin.html`, and `admin/` for `admin/index.html`.
    pub(super) fn short_urls(&self, role: Role, file: &str) -> Option<usize> {
        let (directory, name) = file.split_at(file.rfind('/').map_or(0, |slash| slash + 1));
        let own_steps = &self.0.files.steps;
        // The page of a single-page application is not only that of its directory.
        let is_index = matches!(role, Role::Requested | Role::Tried)
            && (name.starts_with("index.") || own_steps.iter().any(|step| step.path == name));
        let stem = name.rfind('.').map(|dot| &file[..directory.len() + dot]);
        stem.into_iter().chain(is_index.then_some(directory)).find_map(|short| {
            let path = encoded(short);
            let finds = |other: &Entry| {
                self.shares_files(other)
                    && (steps(&other.route)
                        .iter()
                        .filter(|step| step.role != Role::Fixed)
                        .any(|step| step.candidate(Some(short)).as_deref() == Some(file))
                        || matches!(rewritten(other, &path), Ok(Some(it)) if without_query(&it) == encoded(file)))
            };
            self.1.bypassed_rule(Some(&Alias { via: AliasKind::ShortUrl, path: &path, through: Some(&finds) }))
        })
    }

    /// Whether `other` serves the same site or directory, or a part of it.
    fn shares_files(&self, other: &Entry) -> bool {
        self.0.files.source.as_ref().zip(other.route.file_source()).is_some_and(|(own, theirs)| {
            let (own, theirs) = (&own.as_upstream, &theirs.as_upstream);
            own.host == theirs.host && below(&theirs.path, &own.path).is_some()
        })
    }
}

fn encoded(path: &str) -> String {
    let mut encoded = String::with_capacity(path.len() + 1);
    encoded.extend(["/"].into_iter().chain(utf8_percent_encode(path, SPECIAL)));
    encoded
}
