//! Reports settings of an origin or host that do not work as they are written.

use super::rules::{Rule, Rules};
use super::{HostRoutes, RouteTable, RuleFinding, RuleWarning};
use crate::fields::{self, Field, PerOrigin};
use crate::route::host::HostPattern;
use crate::route::key::RuleKey;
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
    let mut warnings = Vec::new();
    let of_host = fields::root().children().filter(|field| field.per_origin() == Some(PerOrigin::Host));
    for field in of_host.flat_map(Field::children) {
        let Some(first) = routes.setting(field) else { continue };
        let differs =
            |rule: &&Rule| rule.entry.route.value_of(field).is_some_and(|own| Some(own) != first.route.value_of(field));
        let problem = format!("sets {}, but the value of {} holds for the whole host", field.path(), first.origin);
        let rules = routes.origins().flat_map(|rules| rules.iter());
        warnings.extend(rules.filter(differs).map(|rule| RuleFinding::new(rule.key(), &problem, "remove one")));
    }
    warnings
}
