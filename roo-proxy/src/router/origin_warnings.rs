//! Reports settings of an origin or host that do not work as they are written.

use roo_route::policy::Domains;
use roo_route::{HostPattern, RuleKey};

use super::rules::{Rule, Rules};
use super::{HostRoutes, RouteTable, RuleFinding, RuleWarning};
use crate::trust::Validity;

impl RouteTable {
    /// The settings of an origin that are on the wrong rule, the settings of a host that another rule overrides, and the
    /// revocation lists that have expired or are not their CA's. For one host or for all, sorted by key.
    pub fn origin_warnings(&self, host: Option<&HostPattern>) -> Vec<RuleWarning> {
        let mut all: Vec<_> = self.origin_findings(host).into_iter().map(RuleWarning::from).collect();
        all.sort();
        all
    }

    /// For each origin with `client_tls`, one of its rules, and when its client CAs and revocation lists expire.
    pub fn client_tls_validities(&self) -> Vec<(&RuleKey, &[Validity])> {
        let firsts = self.origins_of(None).map(|rules| rules.first());
        firsts.filter_map(|rule| Some((rule.key.as_ref()?, rule.asked.as_ref()?.validities()))).collect()
    }

    pub(super) fn origin_findings(&self, host: Option<&HostPattern>) -> Vec<RuleFinding> {
        let of_origins = self.origins_of(host).flat_map(|rules| misplaced(rules).chain(revocation_lists(rules)));
        of_origins.chain(self.hosts_matching(host).into_iter().flat_map(overridden)).collect()
    }
}

fn misplaced(rules: &Rules) -> impl Iterator<Item = RuleFinding> {
    rules.iter().flat_map(|rule| {
        let all = rule.written().misplaced(rule.key()).into_iter();
        all.map(move |one| {
            RuleFinding::new(rule.key(), format!("has a misplaced field; {}", one.as_clause()), one.hint)
        })
    })
}

fn revocation_lists(rules: &Rules) -> Vec<RuleFinding> {
    let lists = rules.first().asked.as_ref().and_then(|asked| asked.revocations());
    let (Some(lists), Some(key)) = (lists, &rules.first().key) else { return Vec::new() };
    let expired = lists.expired(jiff::Timestamp::now());
    let expired = expired
        .map(|(issuer, end)| format!("has a revocation list of {issuer:?} that expired at {end}; it stays in force"));
    let foreign =
        lists.wrongly_signed().map(|issuer| format!("has a revocation list of {issuer:?} that this CA has not signed"));
    let finding = |problem: String| RuleFinding::new(key, problem, "set client_tls.crl to the CA's current list");
    expired.map(|problem| RuleFinding { is_expiry: true, ..finding(problem) }).chain(foreign.map(finding)).collect()
}

fn overridden(routes: &HostRoutes) -> Vec<RuleFinding> {
    let mut warnings = differing(routes, "domains.ask", |domains| domains.ask.clone());
    warnings.extend(differing(routes, "domains.max", |domains| domains.max.if_set().copied()));
    warnings
}

/// A warning for each rule that sets the field `path` to another value than the one that holds for the host.
fn differing<T: PartialEq>(routes: &HostRoutes, path: &str, value: fn(&Domains) -> Option<T>) -> Vec<RuleFinding> {
    let Some((first, holding)) = routes.domains_setting(value) else { return Vec::new() };
    let differs = |rule: &&Rule| value(&rule.settings().domains).is_some_and(|own| own != holding);
    let problem = format!("sets {path}, but the value of {} holds for the whole host", first.origin);
    let rules = routes.origins().flat_map(|rules| rules.iter());
    rules.filter(differs).map(|rule| RuleFinding::new(rule.key(), &problem, "remove one")).collect()
}
