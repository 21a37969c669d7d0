//! Reports rules whose client lists together admit nobody.

use ipnet::IpNet;
use roo_route::policy::Settings;

use super::rules::Rule;
use super::{Entry, RouteTable, RuleFinding};

impl RouteTable {
    /// One finding for each policy whose lists take part. An empty `allow_clients` admits nobody on purpose.
    pub(super) fn lockout_findings(&self, rule: &Rule) -> Vec<RuleFinding> {
        if rule.entry.versions().any(|version| admits_somebody(version, &rule.entry)) {
            return Vec::new();
        }
        let names = rule.written().settings().policies.iter().chain(self.host_policies(rule.key()));
        let policies = names.filter_map(|name| Some((Some(name), self.policies.all.get(name)?.settings())));
        let has_list = |own: &Settings| own.allow_clients.is_some() || !own.deny_clients.is_empty();
        let mut lists = Vec::from_iter(policies.filter(|(_, own)| has_list(own)));
        let mut all = lists.iter().map(|(_, own)| *own).chain([rule.written().settings()]);
        let is_meant = all.any(|own| own.allow_clients.as_ref().is_some_and(Vec::is_empty));
        lists.extend(lists.is_empty().then_some((None, rule.written().settings())));
        let findings = lists.into_iter().filter(|_| !is_meant).map(|(name, _)| {
            let source = name.map(|name| format!(", with those of the policy {name}")).unwrap_or_default();
            let problem = format!("admits nobody, because no client passes all of its client lists{source}");
            let fix = "add the route's clients to each allow list, and remove them from the deny lists";
            RuleFinding { policy: name.cloned(), ..RuleFinding::new(rule.key(), problem, fix).outage() }
        });
        findings.collect()
    }
}

/// A derived rule counts only for the clients of excepted networks.
fn admits_somebody(version: &Entry, written: &Entry) -> bool {
    let Settings { allow_clients, deny_clients, .. } = version.route.settings();
    let is_excepted = |allowed: Option<&IpNet>| {
        version.lifted.iter().filter(|own| !written.lifted.contains(own)).all(|own| {
            let mut networks = own.items.iter().filter_map(|item| item.network());
            networks.any(|network| allowed.is_none_or(|it| it.contains(&network) || network.contains(it)))
        })
    };
    if version.route.settings().allow_countries.as_ref().is_some_and(|countries| countries.is_empty()) {
        return false;
    }
    let Some(allowed) = allow_clients else { return is_excepted(None) };
    allowed.iter().any(|network| !deny_clients.iter().any(|it| it.contains(network)) && is_excepted(Some(network)))
}
