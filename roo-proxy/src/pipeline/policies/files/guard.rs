//! A file that a request reaches by another path keeps the guards of its own path.

use std::borrow::Cow;

use percent_encoding::{percent_decode_str, utf8_percent_encode};

use super::search::Role;
use super::source::original_of;
use super::{source_of, tries_of, without_query};
use crate::pipeline::context::RequestContext;
use crate::route::Access;
use crate::route::files::path::tried;
use crate::route::files::source::SPECIAL;
use crate::route::key::RuleKey;
use crate::router::Entry;
use crate::router::conditions::Facts;
use crate::router::index::Index;
use crate::router::rewrite::rewritten;
use crate::router::spelling::{below, canonical};

/// Compares a rule with the rules that own other paths.
pub(in crate::pipeline::policies) struct Guard(Access);

impl Guard {
    pub(in crate::pipeline::policies) fn of(entry: &Entry) -> Guard {
        Guard(entry.route.access())
    }

    /// Whether serving the file at `path` in this role would bypass another rule.
    pub(super) fn is_bypassed(&self, context: &RequestContext<'_>, role: Role, path: &str) -> bool {
        match role {
            Role::Requested => {
                self.is_guarded_variant(context)
                    || self.has_guarded_clean_url(context, path, || without_query(&context.request.path).to_owned())
            }
            Role::Index | Role::Fixed if self.0.is_public() => false,
            Role::Index => self.ask_router(context, Index::is_stricter_for, || {
                let directory = without_query(&context.request.path).trim_end_matches('/');
                format!("{directory}/{}", path.rsplit('/').next().unwrap_or(path))
            }),
            Role::Tried | Role::Fixed => self.is_guarded(context, path),
            Role::Listing | Role::Fallback | Role::NotFound => false,
        }
    }

    /// Whether a request for the file would meet a restriction, a limit or a fixed error that this rule lacks. `path` is decoded
    /// and relative to the root.
    pub(in crate::pipeline::policies) fn is_guarded(&self, context: &RequestContext<'_>, path: &str) -> bool {
        let is_guarded = |path| self.ask_router(context, Index::is_guarded_for, || public_path(context, path));
        is_guarded(path)
            || original_of(path).is_some_and(is_guarded)
            || self.has_guarded_clean_url(context, path, || public_path(context, path))
    }

    /// Whether a stricter rule serves `file` without its extension, as `/admin` for `admin.html`. `path` gives the file's
    /// path for clients. A rule that names the file, or opens a part of the stricter rule, serves it on purpose.
    fn has_guarded_clean_url(&self, context: &RequestContext<'_>, file: &str, path: impl FnOnce() -> String) -> bool {
        let (page, prefix) = (original_of(file).unwrap_or(file), context.entry.prefix().without_final_slash());
        let Some(dot) = page.rfind('.').filter(|dot| !prefix.ends_with(&file[*dot..])) else { return false };
        let serves_page = |other: &Entry| {
            let is_opened = other.route.settings().matching.is_none()
                && below(prefix, other.prefix().without_final_slash()).is_some();
            !is_opened
                && source_of(&other.route) == source_of(&context.entry.route)
                && tries_of(&other.route).iter().any(|item| tried(item, &page[..dot]).as_deref() == Some(page))
        };
        let clean_url = || {
            let mut path = canonical(path().as_bytes());
            path.truncate(path.strip_suffix(&file[dot..]).unwrap_or(&path).len());
            path
        };
        self.ask_router(
            context,
            |index, facts, own, access| index.any_stricter(facts, own, access, serves_page),
            clean_url,
        )
    }

    /// A rule whose prefix names the variant serves it on purpose.
    fn is_guarded_variant(&self, context: &RequestContext<'_>) -> bool {
        let path = without_query(&context.request.path);
        let path: Cow<'_, str> = if path.contains('%') { canonical(path.as_bytes()).into() } else { path.into() };
        original_of(&path)
            .filter(|original| below(original, context.entry.prefix().without_final_slash()).is_some())
            .is_some_and(|original| self.ask_router(context, Index::is_stricter_for, || original.to_owned()))
    }

    /// Applies `test` to the same request with another path. False if the origin has no other rule.
    fn ask_router(
        &self,
        context: &RequestContext<'_>,
        test: impl FnOnce(&Index, &Facts<'_>, &RuleKey, &Access) -> bool,
        path: impl FnOnce() -> String,
    ) -> bool {
        let Some(key) = &context.entry.key else { return false };
        let routes = context.client.worker.shared.routes.load();
        let Some(rules) = routes.rules_of(&key.origin).filter(|rules| rules.only().is_none()) else { return false };
        let target = path() + &context.request.path[without_query(&context.request.path).len()..];
        let client = || Some(context.client_ip());
        test(rules.index(), &Facts::new(context.request, &client).with_target(&target), key, &self.0)
    }
}

/// The path by which a client requests `file`: the one that this rule rewrites to it, or else the file's own.
fn public_path(context: &RequestContext<'_>, file: &str) -> String {
    let own = format!("/{}", utf8_percent_encode(file, SPECIAL));
    let [mut from, mut to] =
        [&*context.request.path, context.path_and_query()].map(|target| without_query(target).trim_end_matches('/'));
    let is_same = |a: &str, b: &str| percent_decode_str(a).eq(percent_decode_str(b));
    // What remains are the prefix that the rule has replaced, and its replacement.
    while let (Some(sent), Some(changed)) = (from.rsplit_once('/'), to.rsplit_once('/'))
        && is_same(sent.1, changed.1)
    {
        (from, to) = (sent.0, changed.0);
    }
    let leads_to_file =
        |path: &String| matches!(rewritten(context.entry, path), Ok(Some(it)) if is_same(without_query(&it), &own));
    let mapped = below(&own, to).map(|rest| format!("{from}{rest}")).filter(leads_to_file);
    mapped.unwrap_or(own)
}
