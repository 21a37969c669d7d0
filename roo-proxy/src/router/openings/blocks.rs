//! Rules that serve requests which another rule of the host blocks with a fixed error.

use roo_route::RuleKey;

use super::backend::share_backend;
use super::opening;
use crate::router::conditions::tests_path;
use crate::router::overlap::{is_within, literal_start, precedes};
use crate::router::rules::{Rule, Rules};
use crate::router::warnings::forwards;
use crate::router::{HostRoutes, RuleFinding};

/// The most findings for one block and one origin.
const PER_BLOCK_MAX: usize = 20;

pub(super) fn bypassed(routes: &HostRoutes) -> Vec<RuleFinding> {
    let mut found = Vec::new();
    for blocking in routes.origins() {
        for block in blocking.iter().filter(|rule| is_block(rule)) {
            // The rule that would get the requests without the block.
            let site = serving(blocking, block);
            for rules in routes.origins() {
                let bypassing = bypassing(rules, block, site).into_iter();
                let bypassing = bypassing.filter(|rule| !has_same_block(rules, rule, block));
                found.extend(bypassing.take(PER_BLOCK_MAX).map(|rule| finding(rule, block)));
            }
        }
    }
    found
}

/// A fixed error for a whole host is only the default for paths without a rule.
fn is_block(rule: &Rule) -> bool {
    rule.entry.is_block() && (!rule.key().path.is_root() || rule.settings().matching.is_some())
}

/// The rule among `rules` that forwards the path of `block`.
fn serving<'a>(rules: &'a Rules, block: &Rule) -> Option<&'a Rule> {
    let wider = rules.iter().filter(|rule| is_within(block.key(), rule.key()) && forwards(rule));
    wider.max_by_key(|rule| (rule.key().path.as_str().len(), rule.key().name.is_none()))
}

/// A block of bots concerns every application below its path. A block by a path condition, and any block on another scheme
/// or port, concerns only the application of its `site`.
fn bypassing<'a>(rules: &'a Rules, block: &Rule, site: Option<&Rule>) -> Vec<&'a Rule> {
    let is_same_site = |rule: &Rule| site.is_some_and(|site| share_backend(rule, site));
    if *rules.origin() != block.key().origin {
        return serving(rules, block).into_iter().filter(|rule| is_same_site(rule)).collect();
    }

    let has_path_condition = block.settings().matching.iter().any(tests_path);
    let earlier = rules.iter().filter(|rule| forwards(rule) && precedes(*rule, block) && may_share_paths(rule, block));
    earlier.filter(|rule| !has_path_condition || is_same_site(rule)).collect()
}

/// A block for the prefix `/private`, or for the pattern `^/private`, does not concern the rule for `/static`.
fn may_share_paths(rule: &Rule, block: &Rule) -> bool {
    let Some(conditions) = &block.settings().matching else { return true };
    let of_prefix = conditions.prefix.as_ref().map(|prefix| prefix.as_str());
    let of_regex = conditions.regex.as_ref().and_then(|regex| literal_start(regex.as_str()));

    let path = rule.key().path.as_str();
    of_prefix.into_iter().chain(of_regex).all(|start| start.starts_with(path) || path.starts_with(start))
}

fn has_same_block(rules: &Rules, rule: &Rule, block: &Rule) -> bool {
    let path = (&rule.key().path).max(&block.key().path);
    rules.iter().any(|other| {
        other.key().path == *path
            && other.entry.is_block()
            && other.settings().matching == block.settings().matching
            && precedes(other, rule)
    })
}

fn finding(rule: &Rule, block: &Rule) -> RuleFinding {
    let path = (&rule.key().path).max(&block.key().path).clone();
    let missing = RuleKey { origin: rule.key().origin.clone(), path, ..block.key().clone() };
    let fix = if missing == *rule.key() || missing.name.is_none() && missing == *block.key() {
        "remove the route, unless it is an intended exception".to_owned()
    } else if missing == *block.key() {
        format!("give {missing} the higher `priority`")
    } else {
        format!("add the same block as the route {missing}")
    };
    opening(rule, block, &format!("is not covered by the block {}", block.key()), &fix)
}
