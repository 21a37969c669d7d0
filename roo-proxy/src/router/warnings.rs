//! Reports rules that no request can pass.

use std::collections::BTreeSet;

use roo_route::HostPattern;
use roo_route::fields::Field;

use super::order::shares_requests;
use super::rules::{Rule, Rules};
use super::{RouteTable, RuleFinding, RuleWarning};

impl RouteTable {
    /// The rules of a host that get no requests because of their protection, or that require both basic auth and a JWT.
    pub fn warnings(&self, host: &HostPattern) -> Vec<RuleWarning> {
        self.access_findings(Some(host)).into_iter().map(RuleWarning::from).collect()
    }

    /// [`RouteTable::warnings`] for all hosts, sorted by key.
    pub fn all_warnings(&self) -> Vec<RuleWarning> {
        let mut all: Vec<_> = self.access_findings(None).into_iter().map(RuleWarning::from).collect();
        all.sort();
        all
    }

    /// [`RouteTable::warnings`] as findings, for one host or for all.
    pub fn access_findings(&self, host: Option<&HostPattern>) -> Vec<RuleFinding> {
        let origins = self.hosts_matching(host).into_iter().flat_map(|routes| routes.origins());
        let mut all: Vec<_> = origins.flat_map(|rules| of_origin(rules)).collect();
        let keys = self.origins_of(host).filter_map(|rules| rules.first().key.as_ref());
        for key in
            keys.filter(|key| matches!(key.origin.host, HostPattern::Wildcard(_)) && self.policies.is_for_websites(key))
        {
            all.extend(self.names_withheld_from(&key.origin.host).into_iter().map(|(policy, name)| {
                let problem =
                    format!("does not serve {name}, because the policy {policy} protects that name but not this route");
                let fix = format!("add a route for {name}, or add {} to the policy's hosts", key.origin.host);
                RuleFinding::new(key, problem, fix).caused_by(policy)
            }));
        }
        all.extend(self.stream_findings(host));
        all
    }
}

/// A weighted rule that shares with no other rule gets all requests that it matches.
pub(super) fn unshared_weights(rules: &Rules) -> impl Iterator<Item = RuleFinding> {
    rules.iter().filter_map(move |rule| {
        let weight = rule.settings().weight.filter(|weight| (1..100).contains(weight))?;
        let shares = |other: &Rule| {
            other.key() != rule.key()
                && shares_requests((rule.key(), &rule.entry.route), (other.key(), &other.entry.route))
        };
        (!rules.iter().any(shares)).then(|| {
            let problem = format!("has the weight {weight}, but gets all requests that it matches");
            RuleFinding::new(rule.key(), problem, "add a rule with the same path and conditions to share them with")
        })
    })
}

/// The parser refuses such a route, but cannot know what its named policies have.
pub(super) fn challenges_without_limit(rules: &Rules) -> impl Iterator<Item = RuleFinding> {
    let lacks_limit = |rule: &&Rule| rule.settings().challenge.is_on() && !rule.settings().has_in_flight_limit();
    rules.iter().filter(lacks_limit).filter(|rule| forwards(rule)).map(|rule| {
        let fix = "add max_in_flight_per_instance or max_in_flight to the route or its policy";
        RuleFinding::new(rule.key(), "has `challenge`, which does nothing without an in-flight limit", fix)
    })
}

const FIX: &str = "give it the same protection, or set \"auth\": \"none\" (roo.auth=none or \
                   roo.routes.<name>.auth=none) if it is open on purpose";

fn of_origin(rules: &Rules) -> Vec<RuleFinding> {
    let has_shares = rules.iter().any(|rule| rule.settings().weight.is_some());
    let excluded = if has_shares && rules.restricts_access { excluded(rules) } else { BTreeSet::new() };
    let finding = |rule: &Rule| {
        let key = rule.key();
        if excluded.contains(&rule.entry.id) {
            let cause = "another rule of its weighted share restricts access more, or differently";
            return Some(RuleFinding::new(key, format!("gets no requests, because {cause}"), FIX).outage());
        }
        if rule.settings().auth.as_ref().is_some_and(|auth| auth.basic.is_some() && auth.jwt.is_some()) {
            let problem = "admits nobody, because basic auth and JWT both need the Authorization header";
            let fix = "remove auth.basic or auth.jwt, or give each a rule of its own";
            return Some(RuleFinding::new(key, problem, fix).outage());
        }
        None
    };
    rules.iter().filter_map(finding).collect()
}

pub(super) fn is_login(field: &Field) -> bool {
    field.path().starts_with("auth.")
}

pub(super) fn forwards(rule: &Rule) -> bool {
    rule.entry.route.forwards()
}

/// The ids of the entries that their weighted share gives no requests.
fn excluded(rules: &Rules) -> BTreeSet<u64> {
    let members = rules.index().choices.iter().flat_map(|choice| &choice.members);
    members.filter(|member| member.is_excluded).map(|member| member.entry.id).collect()
}
