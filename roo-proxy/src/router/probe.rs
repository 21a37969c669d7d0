//! Asks the rules of an origin about a path, for warnings.

use http::Version;

use super::conditions::{MatchInput, test_path};
use super::rewrite::rewritten;
use super::rules::{Rule, Rules};
use super::upstream_guard::is_same_upstream;
use super::{Entry, RouteTable, RuleFinding};
use crate::codec::{Fields, Framing, Request};
use crate::fields::keys;
use crate::route::RouteDocument;
use crate::route::key::RuleKey;
use crate::route::origin::Origin;

/// The pairs of a rule and a fixed error that are checked for one origin.
const PAIRS_MAX: usize = 64;

impl RouteTable {
    /// The rule that takes a `GET` of `path` without headers, as it is served. `None` if routing refuses the request.
    pub fn rule_for_path(&self, origin: &Origin, path: &str) -> Option<(&RuleKey, &RouteDocument)> {
        let entry = self.entry_for_path(origin, path)?;
        Some((entry.key.as_ref()?, &entry.route))
    }

    /// Whether the weights leave all requests of a rule to other rules.
    pub fn has_zero_share(&self, key: &RuleKey) -> bool {
        let Some(rules) = self.rules_of(&key.origin) else { return false };
        if rules.iter().all(|rule| rule.settings().weight.is_none()) {
            return false;
        }

        let choices = &rules.index().choices;
        let served = choices.iter().filter(|choice| choice.members.iter().any(|member| member.share > 0));
        served
            .flat_map(|choice| &choice.members)
            .any(|member| member.share == 0 && member.entry.key.as_ref() == Some(key))
    }

    fn entry_for_path(&self, origin: &Origin, path: &str) -> Option<&Entry> {
        let (request, client) = (get(path), || None);
        let choice = self.rules_of(origin)?.index().select(&MatchInput::new(&request, &client)).ok()??;
        Some(&choice.members[0].entry)
    }

    /// Warnings about the paths by which a rule that removes a prefix reaches what a fixed error hides. One of the two rules
    /// is `written`, and the other `is_shown`.
    pub fn hidden_path_warnings(&self, written: &RuleKey, is_shown: impl Fn(&RuleKey) -> bool) -> Vec<String> {
        let all = self.rules_of(&written.origin).map(|rules| self.hidden_path_findings(rules, Some(written)));
        let may_name = |key: &RuleKey| key == written || is_shown(key);
        let shown = all.into_iter().flatten().filter(|it| may_name(&it.key) && it.reveals.iter().all(may_name));
        shown.map(|it| format!("route {}: {}", it.problem, it.fix)).collect()
    }

    /// The same as findings of the fixed errors. One of the two rules is `involved`, if that is set.
    pub(super) fn hidden_path_findings(&self, rules: &Rules, involved: Option<&RuleKey>) -> Vec<RuleFinding> {
        let mounts: Vec<&Rule> = rules.iter().filter(|rule| rule.settings().changes_path()).collect();
        let hidden =
            rules.iter().filter(|_| !mounts.is_empty()).filter_map(|rule| Some((rule.key(), hidden_path(rule)?)));
        let pairs = hidden.flat_map(|(hidden, path)| mounts.iter().map(move |mount| (*mount, hidden, path)));
        let pairs = pairs.filter(|(mount, hidden, _)| involved.is_none_or(|key| key == mount.key() || key == *hidden));

        pairs
            .take(PAIRS_MAX)
            .filter_map(|(mount, hidden, path)| self.hidden_path_finding(rules, mount, hidden, path))
            .collect()
    }

    /// A finding if `mount` serves the `path` that the rule `hidden` hides.
    fn hidden_path_finding(&self, rules: &Rules, mount: &Rule, hidden: &RuleKey, path: &str) -> Option<RuleFinding> {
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
                && self.entry_for_path(&hidden.origin, public).is_some_and(|entry| entry.key == mount.entry.key)
        };
        let public = removed_prefixes(mount).map(|prefix| format!("{prefix}{path}")).find(reaches)?;

        // Otherwise the fixed error hides a path of another service.
        let shares_upstream = |other: &Rule| {
            let is_shared = |to| mount.entry.route.upstreams().any(|own| is_same_upstream(to, own));
            other.entry.route.upstreams().any(is_shared)
        };
        hidden_rule.is_some_and(shares_upstream).then(|| {
            let problem = format!("hides {path}, but {} serves it at {public}", mount.key());
            let fix = format!("hide that too, with `roo route add '{}{public}' --respond-status 404`", hidden.origin);
            RuleFinding { reveals: Some(mount.key().clone()), ..RuleFinding::new(hidden, problem, fix).exposure() }
        })
    }
}

fn get(path: &str) -> Request<'_> {
    Request {
        method: "GET",
        version: Version::HTTP_11,
        scheme: None,
        authority: None,
        path: if path.starts_with('/') { path.into() } else { format!("/{path}").into() },
        fields: Fields::of(std::iter::empty::<(&str, &[u8])>()),
        framing: Framing::None,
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
