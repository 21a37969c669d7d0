//! The named policies of a route table, and the rules that they apply to by their `hosts`.

use std::cmp::Reverse;
use std::sync::Arc;

use super::RouteTable;
use super::rules::Rules;
use crate::map::{Shared, shared};
use crate::route::RouteDocument;
use crate::route::host::{HostName, HostPattern};
use crate::route::key::RuleKey;
use crate::route::policy::{NamedPolicy, PolicyName};

#[derive(Clone)]
pub(super) struct NamedPolicies {
    all: Shared<PolicyName, NamedPolicy>,
    /// Those that have `hosts`.
    with_hosts: Arc<[HostPolicy]>,
    /// A host that they do not apply to.
    exempt: Option<HostPattern>,
}

struct HostPolicy {
    name: PolicyName,
    policy: NamedPolicy,
    restricts_access: bool,
}

impl NamedPolicies {
    pub(super) fn new() -> NamedPolicies {
        NamedPolicies { all: shared(), with_hosts: Arc::default(), exempt: None }
    }

    /// The same policies, of which none applies by its `hosts`.
    pub(super) fn without_host_policies(&self) -> NamedPolicies {
        NamedPolicies { with_hosts: Arc::default(), ..self.clone() }
    }

    /// The route with the policies that it names and then those that cover it, or closed if they cannot be merged.
    /// `None` if there are none.
    pub(super) fn merged(&self, key: &RuleKey, route: &RouteDocument) -> Option<RouteDocument> {
        let covering = self.covering(key);
        let merged = || self.merge(route.clone(), &covering).unwrap_or_else(|reason| route.to_closed_document(reason));
        (!route.settings().policies.is_empty() || !covering.is_empty()).then(merged)
    }

    fn merge(&self, mut own: RouteDocument, covering: &[(&PolicyName, &NamedPolicy)]) -> Result<RouteDocument, String> {
        // A policy that the route also names counts once, as one that it cannot override.
        if !own.settings().policies.is_empty() {
            own.settings_mut().policies.retain(|name| covering.iter().all(|(other, _)| *other != name));
        }
        let named = own.with_policies(|name| self.all.get(name)).map_err(|error| error.to_string())?;
        match &named.settings().closed {
            Some(reason) => Err(format!("a policy that it names cannot be read: {reason}")),
            None => named.with_host_policies(covering),
        }
    }

    /// The most specific first.
    fn covering(&self, key: &RuleKey) -> Vec<(&PolicyName, &NamedPolicy)> {
        if self.exempt.as_ref() == Some(&key.origin.host) {
            return Vec::new();
        }
        let ranked = self.with_hosts.iter().filter_map(|own| Some((Reverse(own.policy.hosts()?.rank(key)?), own)));
        let mut ranked: Vec<_> = ranked.collect();
        ranked.sort_by_key(|(rank, own)| (*rank, &own.name));
        ranked.into_iter().map(|(_, own)| (&own.name, &own.policy)).collect()
    }

    fn set(&mut self, name: &PolicyName, policy: Option<NamedPolicy>) {
        let has_hosts = policy.iter().chain(self.all.get(name)).any(|policy| policy.hosts().is_some());
        match policy {
            Some(policy) => self.all.insert_mut(name.clone(), policy),
            None => drop(self.all.remove_mut(name)),
        }
        if has_hosts {
            let with_hosts = self.all.iter().filter(|(_, policy)| policy.hosts().is_some());
            self.with_hosts = with_hosts
                .map(|(name, policy)| HostPolicy {
                    name: name.clone(),
                    policy: policy.clone(),
                    restricts_access: policy.restricts_access(),
                })
                .collect();
        }
    }
}

impl RouteTable {
    /// Adds or replaces a named policy, and applies it to the rules that name it or that its `hosts` cover.
    pub fn set_policy(&mut self, name: &PolicyName, policy: NamedPolicy) {
        self.change_policy(name, Some(policy));
    }

    /// Removes a named policy, which closes the rules that name it.
    pub fn remove_policy(&mut self, name: &PolicyName) {
        self.change_policy(name, None);
    }

    fn change_policy(&mut self, name: &PolicyName, policy: Option<NamedPolicy>) {
        let before = self.policies.all.get(name).cloned();
        if before == policy {
            return;
        }
        self.policies.set(name, policy.clone());
        self.merge_streams_again(name);
        let hosts: Vec<_> = before.iter().chain(&policy).filter_map(NamedPolicy::hosts).collect();
        let is_covered = |rules: &Rules| hosts.iter().any(|hosts| rules.iter().any(|rule| hosts.covers(rule.key())));
        let users: Vec<_> = self.all_rules().filter(|rules| rules.uses(name) || is_covered(rules)).cloned().collect();
        for rules in users {
            self.replace(rules.origin(), Some(rules.merged_again(&self.policies)));
        }
    }

    /// Keeps policies with `hosts` from one host, such as that of a built-in route. Call it before the host has rules.
    pub fn exempt_from_host_policies(&mut self, host: HostName) {
        self.policies.exempt = Some(host.into());
    }

    /// The policies that apply to a rule by their `hosts`, the most specific first.
    pub fn host_policies(&self, key: &RuleKey) -> Vec<&PolicyName> {
        self.policies.covering(key).into_iter().map(|(name, _)| name).collect()
    }

    /// The names of all policies that have `hosts`.
    pub fn policies_with_hosts(&self) -> impl Iterator<Item = &PolicyName> {
        self.policies.with_hosts.iter().map(|own| &own.name)
    }

    /// A route whose named policies are merged in, with the [host policies](RouteTable::host_policies) of `key` too.
    ///
    /// # Errors
    ///
    /// Why the rule would be closed.
    pub fn with_host_policies(&self, key: &RuleKey, route: &RouteDocument) -> Result<RouteDocument, String> {
        route.with_host_policies(&self.policies.covering(key))
    }

    /// The names that a policy restricts, and that the wildcard route `host` therefore refuses to serve without it.
    pub(super) fn names_withheld_from(&self, host: &HostPattern) -> Vec<(&PolicyName, &HostName)> {
        let restricting = self.policies.with_hosts.iter().filter(|own| own.restricts_access);
        let names = restricting.filter_map(|own| Some((&own.name, own.policy.hosts()?))).flat_map(|(policy, hosts)| {
            hosts.names().filter(|name| hosts.is_bypassed(name, host)).map(move |name| (policy, name))
        });
        names.filter(|(_, name)| host.matches(name) && !self.exact.contains_key(*name)).collect()
    }

    /// Whether the rules of a wider host would serve `name` without a policy that restricts access to it.
    #[inline]
    pub(super) fn bypasses_policy(&self, name: &HostName, rules: &Rules) -> bool {
        let mut restricting = self.policies.with_hosts.iter().filter(|own| own.restricts_access);
        restricting.any(|own| own.policy.hosts().is_some_and(|hosts| hosts.is_bypassed(name, &rules.origin().host)))
    }
}
