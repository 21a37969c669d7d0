//! Reports open rules that take requests from protected ones, and rules that no request can pass.

use std::collections::BTreeSet;

use super::choice::shares_requests;
use super::rules::{Rule, Rules};
use super::{HostRoutes, RouteTable, RuleFinding, RuleWarning};
use crate::fields::Field;
use crate::route::Access;
use crate::route::host::HostPattern;

impl RouteTable {
    /// The rules of a host that lie below or beside a stricter one, or that serve its paths over HTTP. A rule with
    /// `"auth": "none"` is not reported. Also the rules that require both basic auth and a JWT.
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
        let mut all: Vec<_> = self.hosts_matching(host).into_iter().flat_map(|routes| self.of_host(routes)).collect();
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

const FIX: &str = "give it the same protection, or set \"auth\": \"none\" (roo.auth=none) if it is open on purpose";
const FIX_WITH_LOGIN: &str = "give it the same protection, or a list of its own in that field";

impl RouteTable {
    fn of_host(&self, routes: &HostRoutes) -> Vec<RuleFinding> {
        let mut warnings = Vec::new();
        let protected_https = Vec::from_iter(routes.https.rules().flat_map(|rules| self.protected(rules)));
        let http = routes.http.rules().map(|rules| (rules, true));
        for (rules, is_http) in http.chain(routes.https.rules().map(|rules| (rules, false))) {
            if !rules.restricts_access && protected_https.is_empty() {
                continue;
            }

            let protected = self.protected(rules);
            let excluded = excluded(rules);
            for (rule, [own, _]) in rules.iter().zip(rules.accesses(&self.policies)) {
                let takes = |(other, theirs): &(&Rule, &Access)| {
                    let lack = precedes(rule, other).then(|| lack(rule, own, theirs))??;
                    Some(format!(
                        "{lack}, but takes requests from the protected {}; policies are not inherited",
                        other.key()
                    ))
                };
                let over_http = |(other, theirs): &(&Rule, &Access)| {
                    let lack = (is_http && is_twin(rules, rule, other)).then(|| lack(rule, own, theirs))??;
                    Some(format!("{lack} over HTTP, but {} is protected", other.key()))
                };

                let key = rule.key();
                let fix = if own.fields().any(is_login) { FIX_WITH_LOGIN } else { FIX };
                if excluded.contains(&rule.entry.id) {
                    let cause = "another rule of its weighted share restricts access more, or differently";
                    warnings.push(RuleFinding::new(key, format!("gets no requests, because {cause}"), FIX).outage());
                } else if rule.settings().auth.as_ref().is_some_and(|auth| auth.basic.is_some() && auth.jwt.is_some()) {
                    let problem = "admits nobody, because basic auth and JWT both need the Authorization header";
                    let fix = "remove auth.basic or auth.jwt, or give each a rule of its own";
                    warnings.push(RuleFinding::new(key, problem, fix).outage());
                } else if let Some(problem) = protected.iter().find_map(takes) {
                    warnings.push(RuleFinding { is_overlap: true, ..RuleFinding::new(key, problem, fix).exposure() });
                } else if let Some(problem) = protected_https.iter().find_map(over_http) {
                    warnings.push(RuleFinding::new(key, problem, fix).exposure());
                }
            }
        }
        warnings
    }

    /// A policy with `hosts` does not count: another rule of the host lacks it only if its `except` says so.
    fn protected<'a>(&self, rules: &'a Rules) -> Vec<(&'a Rule, &'a Access)> {
        let accesses = if rules.restricts_access { rules.accesses(&self.policies) } else { &[] };
        let all = rules.iter().zip(accesses).map(|(rule, [own, _])| (rule, own));
        all.filter(|(rule, own)| own.is_restricted() && rule.settings().closed.is_none()).collect()
    }
}

pub(super) fn is_login(field: &Field) -> bool {
    field.path().starts_with("auth.")
}

/// Whether some requests reach an upstream or files.
pub(super) fn forwards(rule: &Rule) -> bool {
    rule.entry.route.upstreams().next().is_some()
        && rule.settings().redirects.iter().all(|redirect| redirect.from.is_some())
}

/// How some version of `rule` is less strict than `theirs`. A login or a list of its `own` differs on purpose.
fn lack(rule: &Rule, own: &Access, theirs: &Access) -> Option<String> {
    let forwards = forwards(rule);
    let is_meant = |field: &Field| own.is_public() || own.has(field) || is_login(field) && own.fields().any(is_login);
    rule.entry.versions().filter(|_| forwards).map(|version| version.route.access()).find_map(|access| {
        let field = access.weaker_fields(theirs).into_iter().find(|field| !is_meant(field))?;
        Some(if access.refuses_strangers() { format!("lacks {}", field.path()) } else { "is open".to_owned() })
    })
}

/// The ids of the entries that their weighted share gives no requests.
fn excluded(rules: &Rules) -> BTreeSet<u64> {
    let members = rules.index().choices.iter().flat_map(|choice| &choice.members);
    members.filter(|member| member.is_excluded).map(|member| member.entry.id).collect()
}

pub(super) fn is_within(inner: &Rule, outer: &Rule) -> bool {
    inner.key().path.as_str().starts_with(outer.key().path.as_str())
}

/// Whether `open` is tried before `other`, for some path of `other`.
pub(super) fn precedes(open: &Rule, other: &Rule) -> bool {
    if other.settings().weight == Some(0)
        && shares_requests((open.key(), &open.entry.route), (other.key(), &other.entry.route))
    {
        return true;
    }
    if open.key().path == other.key().path {
        let order = |rule: &Rule| {
            (rule.key().name.is_none(), std::cmp::Reverse(rule.settings().priority), rule.key().name.clone())
        };
        let is_fallback = open.settings().weight.is_some()
            && open.settings().matching.is_none()
            && other.settings().matching.is_some();
        return order(open) < order(other) && !is_fallback;
    }
    let only_path = other.settings().matching.as_ref().and_then(|own| own.exact.as_deref());
    is_within(open, other) && only_path.is_none_or(|path| format!("{path}/").starts_with(open.key().path.as_str()))
}

/// Whether `open`, one of the `http` rules, serves paths of `other`.
pub(super) fn is_twin(http: &Rules, open: &Rule, other: &Rule) -> bool {
    let is_covered =
        || http.iter().any(|rule| rule.key().path == other.key().path && rule.key().name == other.key().name);
    is_within(open, other) && (other.key().name.is_none() || !is_covered())
        || is_within(other, open) && !is_within(open, other) && !is_covered()
}
