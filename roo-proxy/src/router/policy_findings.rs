//! Reports where a policy with `hosts` does not do what it says.

use roo_route::policy::{Exception, Match, PolicyName};
use roo_route::{HostName, HostPattern};

use super::policies::HostPolicy;
use super::rules::{Rule, Rules};
use super::{RouteTable, RuleFinding};

/// For one policy.
const DOMAINS_NAMED_MAX: usize = 10;

/// An item of `hosts` or `except` that does not have the effect that it suggests.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PolicyFinding {
    /// The policy.
    pub policy: PolicyName,
    /// The item, or the customer domain that the policy takes out of service.
    pub item: String,
    /// What is wrong. It starts with the name of the policy.
    pub problem: String,
    /// What to do.
    pub fix: String,
}

/// The rest of a sentence that starts with the policy, and the fix.
type Problem = (String, String);

impl RouteTable {
    /// The items of `hosts` and `except` that change no rule, and the customer domains that a policy takes out of service.
    pub fn policy_findings(&self) -> Vec<PolicyFinding> {
        self.policies_with_hosts().flat_map(|name| self.findings_of_policy(name)).collect()
    }

    /// The [`RouteTable::policy_findings`] of one policy.
    pub fn findings_of_policy(&self, name: &PolicyName) -> Vec<PolicyFinding> {
        let mut all = Vec::new();
        if let Some(own) = self.policies.with_hosts.iter().find(|own| own.name == *name) {
            let hosts = own.hosts.items().iter();
            let hosts = hosts.filter_map(|item| self.unused_host(own, item).map(|it| (item.to_string(), it)));
            let exceptions = own.hosts.exceptions().iter();
            let exceptions =
                exceptions.filter_map(|item| self.unused_exception(own, item).map(|it| (item.to_string(), it)));
            let problems = hosts.chain(exceptions).chain(self.withheld_domains(own));
            all.extend(problems.map(|(item, (problem, fix))| PolicyFinding {
                policy: own.name.clone(),
                item,
                problem: format!("{} {problem}", own.name),
                fix,
            }));
        }
        all
    }

    fn unused_host(&self, own: &HostPolicy, item: &HostPattern) -> Option<Problem> {
        // A policy for `*` or for previews is best written before the first route, and outlives the last one.
        if item.is_any() || matches!(item, HostPattern::Wildcard(_)) || self.has_rule_within(item, |_| true) {
            return None;
        }
        let unused = |cause: &str, fix: String| Some((format!("has {item} in `hosts`, but {cause}"), fix));
        if self.policies.exempt.as_ref() == Some(item) {
            return unused("no policy applies to the dashboard's host", "remove the item".to_owned());
        }
        let name = exact(item);
        match name.and_then(|name| self.wider_host(name)) {
            Some(route) if own.hosts.has(&route) => None,
            // Such a name is reported as one that the route does not serve.
            Some(route) if own.restricts_access && !route.is_any() => None,
            Some(route) => unused(
                &format!("only the route {route} has that name, and the policy does not cover it"),
                format!("add a route for {item}, or add {route} to the policy's hosts"),
            ),
            None => unused(
                "no route has such a host yet",
                "if you add that route next, the policy applies from its first request; otherwise correct the item, or \
                 remove it"
                    .to_owned(),
            ),
        }
    }

    fn unused_exception(&self, own: &HostPolicy, item: &Exception) -> Option<Problem> {
        let Exception::Requests(host, path) = item else { return None };
        let is_changed = |rule: &Rule| {
            let key = rule.key();
            (own.hosts.has(&key.origin.host) || rule.written().settings().policies.contains(&own.name))
                && (item.includes(&key.origin.host, &key.path) || key.transport.is_none() && item.is_for(key))
        };
        if self.has_rule_within(host, is_changed) {
            return None;
        }
        let (cause, fix) = match exact(host).filter(|_| own.hosts.has(host)).and_then(|name| self.wider_host(name)) {
            Some(route) if own.hosts.has(&route) => (
                format!("the policy still applies, because the route {route} serves it"),
                format!("add a route for {host}"),
            ),
            // It lets that route serve the name.
            Some(_) if path.is_root() => return None,
            _ if path.is_root() && host.to_string().parse::<std::net::IpAddr>().is_ok() => {
                ("no route has that host".to_owned(), format!("write {host}/32 for a client, or remove the item"))
            }
            _ => ("it matches no route that the policy covers".to_owned(), "correct the item, or remove it".to_owned()),
        };
        Some((format!("has {item} in `except`, but {cause}"), fix))
    }

    fn withheld_domains(&self, own: &HostPolicy) -> Vec<(String, Problem)> {
        if !own.restricts_access || own.hosts.has(&HostPattern::any()) {
            return Vec::new();
        }
        let is_withheld =
            |(name, host): &(&HostName, &HostPattern)| own.hosts.is_bypassed(name, host) && self.alias(name).is_some();
        let problem = |(name, host): (&HostName, &HostPattern)| {
            let problem =
                format!("protects the customer domain {name} but not its route {host}, so the domain is not served");
            let fix = format!("add {host} to the policy's hosts, or give {name} a route of its own");
            (name.to_string(), (problem, fix))
        };
        self.aliases.iter().filter(is_withheld).take(DOMAINS_NAMED_MAX).map(problem).collect()
    }

    /// Whether a policy could apply to a rule that passes `test`, and whose host is among `hosts`.
    pub(super) fn has_rule_within(&self, hosts: &HostPattern, test: impl Fn(&Rule) -> bool) -> bool {
        let passes = |rule: &Rule| self.policies.is_for_websites(rule.key()) && test(rule);
        let mut within = self.index.within(hosts).filter(|host| self.policies.exempt.as_ref() != Some(host));
        within.any(|host| self.origins_of(Some(host)).any(|rules| rules.iter().any(passes)))
    }

    /// The host whose rules get the requests for a name that has none of its own.
    fn wider_host(&self, name: &HostName) -> Option<HostPattern> {
        if self.exact.contains_key(name) {
            return None;
        }
        let wildcard = name.parent().and_then(|parent| HostName::parse(parent).ok()).map(HostPattern::Wildcard);
        let mut hosts = wildcard.into_iter().chain(self.alias(name).cloned()).chain([HostPattern::any()]);
        hosts.find(|host| self.host(host).is_some())
    }

    /// The TCP rules that avoid a login, and the rules that ask in vain to be open.
    pub(super) fn host_policy_findings(&self, rules: &Rules) -> Vec<RuleFinding> {
        let mut all = Vec::new();
        for rule in rules.iter().filter(|rule| rule.settings().closed.is_none()) {
            for own in self.policies.with_hosts.iter() {
                let Some((problem, fix)) = self.unused_setting(own, rule) else { continue };
                let finding = RuleFinding::new(rule.key(), problem, fix).caused_by(&own.name);
                all.push(if rule.key().transport.is_some() { finding.exposure() } else { finding });
            }
        }
        all
    }

    fn unused_setting(&self, own: &HostPolicy, rule: &Rule) -> Option<Problem> {
        let key = rule.key();
        let name = &own.name;
        let written = rule.written();
        let item = || format!("{}{}", key.origin.host, key.path.without_final_slash());

        if written.settings().policies.contains(name) && own.hosts.leaves_out(key) {
            return Some(match rule.entry.lifted.iter().any(|it| it.policy == *name) {
                true => (
                    format!("names the policy {name}, which does not apply, because its `except` has this path"),
                    "remove the path from `except`, or the policy from the route".to_owned(),
                ),
                false => (
                    format!("has the policy {name} although its `except` has this host, because the route names it"),
                    "remove the policy from the route, or name a policy without `hosts`".to_owned(),
                ),
            });
        }

        let has_login = own.policy.has_login() && self.policies.selects(own, key);
        if key.transport.is_some() {
            let problem = format!("is served without the login of the policy {name}, which cannot apply to TCP");
            let fix = format!("make it an HTTPS route, or add {} to the policy's `except`", item());
            return (has_login && !self.has_https(&key.origin.host)).then_some((problem, fix));
        }

        (has_login && written.settings().auth.is_some() && written.access().is_public()).then_some(())?;
        let Match { clients, exact, prefix, .. } = rule.settings().matching.clone().unwrap_or_default();
        let mut paths = exact.as_deref().into_iter().chain(prefix.iter().chain([&key.path]).map(|it| it.as_str()));
        let is_excepted = rule.entry.exceptions().find(|it| it.policy == *name).is_some_and(|it| {
            paths.any(|path| it.has_path(path))
                || !clients.is_empty() && clients.iter().all(|network| it.contains(&Exception::Clients(*network)))
        });

        let item = if clients.is_empty() { item() } else { "its clients".to_owned() };
        let problem = format!("has `auth: none`, but the login of the policy {name} applies to it");
        (!is_excepted).then(|| (problem, format!("remove `auth: none`, or add {item} to the policy's `except`")))
    }
}

/// `None` for a wildcard and for `*`.
fn exact(host: &HostPattern) -> Option<&HostName> {
    match host {
        HostPattern::Exact(name) if !host.is_any() => Some(name),
        _ => None,
    }
}
