//! Asks the rules of an origin about a path, for warnings.

use http::Version;

use super::conditions::{MatchInput, test_path};
use super::rewrite::rewritten;
use super::rules::Rule;
use super::upstream_guard::is_same_upstream;
use super::{Entry, RouteTable};
use crate::codec::{Fields, Framing, Request};
use crate::fields::keys;
use crate::route::RouteDocument;
use crate::route::key::RuleKey;
use crate::route::origin::Origin;

/// The pairs of a rule and a fixed error that one write checks.
const PAIRS_MAX: usize = 64;

impl RouteTable {
    /// The rule that takes a `GET` of `path` without headers, as it is served. `None` if routing refuses the request.
    pub fn rule_for_path(&self, origin: &Origin, path: &str) -> Option<(&RuleKey, &RouteDocument)> {
        let entry = self.entry_for_path(origin, path)?;
        Some((entry.key.as_ref()?, &entry.route))
    }

    fn entry_for_path(&self, origin: &Origin, path: &str) -> Option<&Entry> {
        let request = Request {
            method: "GET",
            version: Version::HTTP_11,
            scheme: None,
            authority: None,
            path: if path.starts_with('/') { path.into() } else { format!("/{path}").into() },
            fields: Fields::of(std::iter::empty::<(&str, &[u8])>()),
            framing: Framing::None,
        };
        let client = || None;
        let choice = self.rules_of(origin)?.index().select(&MatchInput::new(&request, &client)).ok()??;
        Some(&choice.members[0].entry)
    }

    /// Warnings about the paths by which a rule that removes a prefix reaches what a fixed error hides. One of the two rules
    /// is `written`, and the other `is_shown`.
    pub fn hidden_path_warnings(&self, written: &RuleKey, is_shown: impl Fn(&RuleKey) -> bool) -> Vec<String> {
        let Some(rules) = self.rules_of(&written.origin) else { return Vec::new() };
        let Some(own) = rules.get(written) else { return Vec::new() };
        let pairs = rules.iter().filter(|other| is_shown(other.key())).flat_map(|other| [(own, other), (other, own)]);
        let pairs = pairs.filter(|(mount, _)| mount.settings().changes_path());
        let pairs = pairs.filter_map(|(mount, hidden)| Some((mount, hidden.key(), hidden_path(hidden)?)));
        let warning = |(mount, hidden, path): (&Rule, &RuleKey, &str)| {
            // Otherwise the fixed error hides a path of another service.
            let shares_upstream = |other: &Rule| {
                let is_shared = |to| mount.entry.route.upstreams().any(|own| is_same_upstream(to, own));
                other.entry.route.upstreams().any(is_shared)
            };
            // A path below a removed prefix is not the upstream's own.
            let has_path = |other: &&Rule| {
                let is_served = other.entry.route.upstreams().next().is_some();
                let is_matched = match &other.settings().matching {
                    Some(conditions) => test_path(conditions, path, false).is_ok(),
                    None => true,
                };
                is_served && is_matched && path.starts_with(other.key().path.as_str())
            };
            let hidden_rule = rules.iter().filter(has_path).max_by_key(|other| other.key().path.as_str().len());
            let hidden_rule = hidden_rule.filter(|other| !matches!(rewritten(&other.entry, path), Ok(Some(_))));
            let reaches = |public: &String| {
                matches!(rewritten(&mount.entry, public), Ok(Some(changed)) if changed == path)
                    && self.entry_for_path(&written.origin, public).is_some_and(|entry| entry.id == mount.entry.id)
            };
            let public = removed_prefixes(mount).map(|prefix| format!("{prefix}{path}")).find(reaches)?;
            hidden_rule.is_some_and(shares_upstream).then(|| {
                format!(
                    "route {hidden} hides {path}, but {} serves it at {public}: hide that too, with \
                     `roo route add '{}{public}' --respond-status 404`",
                    mount.key(),
                    written.origin
                )
            })
        };
        pairs.take(PAIRS_MAX).filter_map(warning).collect()
    }
}

/// The path of a rule with a fixed error, unless an expression describes it.
fn hidden_path(rule: &Rule) -> Option<&str> {
    let route = &rule.entry.route;
    let path = match &rule.settings().matching {
        Some(own) => own.exact.as_deref().or(own.prefix.as_ref().map(|prefix| prefix.without_final_slash()))?,
        None => rule.key().path.without_final_slash(),
    };
    (!path.is_empty() && route.has(keys::RESPOND_STATUS) && route.get(keys::RESPOND_STATUS).as_u16() >= 400)
        .then_some(path)
}

/// What a rule may remove: its prefix, or a literal in the expression of a rewrite.
fn removed_prefixes(rule: &Rule) -> impl Iterator<Item = String> {
    let is_syntax = |c: char| !c.is_ascii_alphanumeric() && !"/-_".contains(c);
    let literals = rule.settings().rewrites.iter().flat_map(move |rewrite| rewrite.from.as_str().split(is_syntax));
    let own = rule.entry.stripped_prefix().unwrap_or(rule.entry.prefix()).as_str();
    let all = [own].into_iter().chain(literals).map(|text| text.trim_matches('/'));
    all.filter(|text| !text.is_empty()).take(16).map(|text| format!("/{text}"))
}
