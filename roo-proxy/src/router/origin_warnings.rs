//! Reports settings of an origin or host that do not work as they are written.

use super::rules::{Rule, Rules};
use super::{HostRoutes, RouteTable, RuleWarning};
use crate::fields::{self, Field, PerOrigin};
use crate::route::host::HostPattern;

impl RouteTable {
    /// The settings of an origin that are on the wrong rule, the settings of a host that another rule overrides, and the
    /// revocation lists that have expired. For one host or for all, sorted by key.
    pub fn origin_warnings(&self, host: Option<&HostPattern>) -> Vec<RuleWarning> {
        let hosts: Vec<&HostRoutes> = match host {
            Some(host) => self.host(host).into_iter().collect(),
            None => self.exact.values().chain(self.wildcard.values()).collect(),
        };
        let streams = self.streams.rules().filter(|rules| host.is_none_or(|host| rules.origin().host == *host));
        let origins = hosts.iter().flat_map(|routes| routes.origins()).chain(streams);
        let mut all: Vec<_> = origins.flat_map(|rules| misplaced(rules).chain(expired(rules))).collect();
        all.extend(hosts.into_iter().flat_map(overridden));
        all.sort();
        all
    }
}

fn warning(rule: &Rule, text: &str) -> RuleWarning {
    RuleWarning { key: rule.key().clone(), message: format!("{} {text}", rule.key()) }
}

fn misplaced(rules: &Rules) -> impl Iterator<Item = RuleWarning> {
    rules.iter().flat_map(|rule| {
        let all = rule.written().misplaced(rule.key()).into_iter();
        all.map(move |one| warning(rule, &format!("has a misplaced field; {}: {}", one.as_clause(), one.hint)))
    })
}

fn expired(rules: &Rules) -> impl Iterator<Item = RuleWarning> {
    let lists = rules.first().asked.iter().filter_map(|asked| asked.revocations());
    let lists = lists.flat_map(|lists| lists.expired(jiff::Timestamp::now()));
    lists.filter_map(move |(issuer, end)| {
        let text = format!(
            "has a revocation list of {issuer:?} that expired at {end}; it stays in force: set client_tls.crl to the \
             CA's current list"
        );
        Some(warning(rules.iter().next()?, &text))
    })
}

fn overridden(routes: &HostRoutes) -> Vec<RuleWarning> {
    let mut warnings = Vec::new();
    let of_host = fields::root().children().filter(|field| field.per_origin() == Some(PerOrigin::Host));
    for field in of_host.flat_map(Field::children) {
        let Some(first) = routes.setting(field) else { continue };
        let differs =
            |rule: &&Rule| rule.entry.route.value_of(field).is_some_and(|own| Some(own) != first.route.value_of(field));
        let text =
            format!("sets {}, but the value of {} holds for the whole host: remove one", field.path(), first.origin);
        let rules = routes.origins().flat_map(|rules| rules.iter());
        warnings.extend(rules.filter(differs).map(|rule| warning(rule, &text)));
    }
    warnings
}
