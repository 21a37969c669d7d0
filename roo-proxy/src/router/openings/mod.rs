//! Finds *openings*: rules that give visitors more, or less, than the writer of another rule may expect.
//!
//! Each may be intended, and Roo cannot tell. So only the write that causes an opening warns of it.

mod backend_index;
mod no_auth;
mod open_class;
mod second_names;

use roo_route::{HostName, HostPattern};

pub(super) use self::backend_index::{BackendIndex, only_in};
use super::inheritance::report::InheritanceEffect;
use super::rules::{Rule, Rules};
use super::warnings::forwards;
use super::{RouteTable, RuleFinding};

impl RouteTable {
    /// The openings that the rules of these hosts are.
    pub(crate) fn openings(&self, hosts: &[&HostPattern]) -> Vec<RuleFinding> {
        let mut found = self.second_names(hosts);
        for host in hosts {
            let Some(routes) = self.host(host) else { continue };
            found.extend(self.lifted_by_no_auth(host));
            found.extend(routes.origins().flat_map(|rules| rules.iter()).flat_map(inherited));
            found.extend(routes.origins().filter_map(|rules| self.taken_from_wildcard(rules)));
        }
        found
    }

    /// With only a rule for `a.shop.example/metrics`, the other paths of that host no longer reach `*.shop.example`.
    fn taken_from_wildcard(&self, rules: &Rules) -> Option<RuleFinding> {
        let origin = rules.origin();
        let HostPattern::Exact(name) = &origin.host else { return None };
        let takes_all = |rule: &Rule| rule.key().path.is_root() && rule.settings().matching.is_none();
        if rules.iter().any(takes_all) {
            return None;
        }

        let wildcard = name.parent().and_then(|parent| self.wildcard.get(parent));
        let wider = wildcard.or_else(|| self.exact.get(HostName::any()))?;
        let served = wider.scheme(origin.scheme).find(origin.port)?.iter().find(|it| takes_all(it) && forwards(it))?;

        let problem = format!("takes all of {name} away from {}, so the host's other requests get 404", served.key());
        let fix = format!("add the route {origin} with the settings of {}", served.key());
        Some(opening(rules.iter().next()?, served, &problem, &fix))
    }
}

/// What a rule inherits for all its requests.
fn inherited(rule: &Rule) -> impl Iterator<Item = RuleFinding> {
    rule.entry.inherited().iter().map(|inherited| {
        let inheritance = inherited.report();
        let mut finding = inheritance.finding(rule.key());
        if inheritance.effect == InheritanceEffect::Closed {
            finding.problem.push_str(", so it answers 503");
        }
        finding
    })
}

/// A finding about `rule` that names `other`.
fn opening(rule: &Rule, other: &Rule, problem: &str, fix: &str) -> RuleFinding {
    RuleFinding { reveals: Some(other.key().clone()), ..RuleFinding::new(rule.key(), problem, fix) }
}
