//! What a rule with `"auth": "none"` lifts besides the login.

use roo_route::{HostPattern, Scheme};

use super::opening;
use crate::router::overlap::{is_twin, precedes};
use crate::router::rules::{Rule, Rules};
use crate::router::warnings::{forwards, is_login};
use crate::router::{RouteTable, RuleFinding};

impl RouteTable {
    pub(super) fn lifted_by_no_auth(&self, host: &HostPattern) -> Vec<RuleFinding> {
        let findings = self.public_rules(host).into_iter().filter_map(|(rule, protected)| {
            let kept = rule.entry.route.protections();
            let all = protected.entry.route.protections().into_iter();
            let lifted = all.filter(|field| !is_login(field) && !kept.contains(field));
            let names: Vec<String> =
                lifted.filter_map(|field| Some(format!("{} ({})", field.protection()?.1, field.path()))).collect();

            let problem =
                format!("is public, and takes requests from {} without {}", protected.key(), names.join(" and "));
            let fix = "a public route inherits nothing, so add what this route should keep with `roo route set`";
            (!names.is_empty()).then(|| opening(rule, protected, &problem, fix))
        });
        findings.collect()
    }

    /// The public FastCGI rules of a host that have the scripts of a protected rule, each with that rule.
    pub(crate) fn public_script_rules(&self, host: &HostPattern) -> Vec<(&Rule, &Rule)> {
        let mut pairs = self.public_rules(host);
        pairs.retain(|(rule, protected)| rule.entry.route.is_fastcgi() && rule.shares_application_with(protected));
        pairs
    }

    /// The rules of a host with `"auth": "none"`, each with the nearest protected rule whose requests it takes.
    fn public_rules(&self, host: &HostPattern) -> Vec<(&Rule, &Rule)> {
        let Some(routes) = self.host(host).filter(|_| self.protected_hosts.contains_key(host)) else {
            return Vec::new();
        };
        let all = routes.origins().flat_map(|rules| rules.iter());
        let protected: Vec<&Rule> =
            all.filter(|rule| rule.entry.route.restricts_access() && rule.settings().closed.is_none()).collect();

        let mut pairs = Vec::new();
        for rules in routes.origins() {
            for rule in rules.iter().filter(|rule| forwards(rule) && self.policies.is_public(rule)) {
                let taken = protected.iter().filter(|other| takes_requests(rules, rule, other));
                let nearest = taken.max_by_key(|other| other.key().path.as_str().len());
                pairs.extend(nearest.map(|other| (rule, *other)));
            }
        }
        pairs
    }
}

/// `rule` is one of `rules`.
fn takes_requests(rules: &Rules, rule: &Rule, other: &Rule) -> bool {
    let theirs = &other.key().origin;
    if rules.origin() == theirs {
        return precedes(rule, other);
    }
    rules.origin().scheme == Scheme::Http
        && theirs.scheme == Scheme::Https
        && is_twin(rule.key(), other.key(), rules.get(other.key()).is_some())
}
