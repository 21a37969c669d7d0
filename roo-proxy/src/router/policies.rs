//! The named policies of a route table, and the rules that they apply to by their `hosts`.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::sync::Arc;

use roo_route::policy::{Auth, NamedPolicy, PolicyHosts, PolicyName};
use roo_route::{Access, HostName, HostPattern, Restrictions, Route, RuleKey, Scheme, Transport};

use super::RouteTable;
use super::exceptions::Lifted;
use super::rules::{Rule, Rules};
use crate::map::{Shared, shared};

#[derive(Clone)]
pub(super) struct NamedPolicies {
    pub(super) all: Shared<PolicyName, NamedPolicy>,
    /// Those that have `hosts`.
    pub(super) with_hosts: Arc<[HostPolicy]>,
    /// A host that they do not apply to.
    pub(super) exempt: Option<HostPattern>,
    /// The ports on which their client lists cover TCP rules too.
    pub(super) https_ports: Arc<[u16]>,
}

pub(super) struct HostPolicy {
    pub(super) name: PolicyName,
    pub(super) policy: NamedPolicy,
    pub(super) hosts: PolicyHosts,
    pub(super) restricts_access: bool,
    for_tcp: Option<NamedPolicy>,
}

/// A policy that applies to a rule by its `hosts`.
pub(super) type Covering<'a> = (&'a PolicyName, &'a NamedPolicy);

impl NamedPolicies {
    pub(super) fn new() -> NamedPolicies {
        NamedPolicies {
            all: shared(),
            with_hosts: Arc::default(),
            exempt: None,
            https_ports: Arc::new([Scheme::Https.default_port()]),
        }
    }

    /// The route with the policies that it names and then those of its host, apart from the `lifted` ones, or closed if they
    /// cannot be merged. `None` if there are none.
    pub(super) fn merged(&self, key: &RuleKey, route: &Route, lifted: &Lifted) -> Option<Route> {
        let is_lifted = |name: &PolicyName| lifted.iter().any(|own| own.policy == *name);
        let mut covering = self.of_host(key);
        if route.settings().policies.is_empty() && covering.is_empty() {
            return None;
        }
        covering.retain(|(name, _)| !is_lifted(name));
        let mut own = route.clone();
        // A policy that the route also names counts once, as one that it cannot override. Only a part of it covers a TCP rule.
        if !own.settings().policies.is_empty() && own.settings().stream.is_none() {
            own.settings_mut().policies.retain(|name| !is_lifted(name) && covering.iter().all(|(it, _)| *it != name));
        }
        Some(self.merge(&own, &covering).unwrap_or_else(|reason| route.to_closed(reason)))
    }

    /// What a rule restricts without the policies of its host.
    pub(super) fn own_access(&self, rule: &Rule) -> Access {
        self.own_document(rule.key(), rule.written()).map_or_else(|_| rule.written().access(), |own| own.access())
    }

    /// Whether a rule has `"auth": "none"`, by itself or by a policy that it names. It merges them only if one says so.
    pub(super) fn is_public(&self, rule: &Rule) -> bool {
        let own = rule.written().settings();
        let named = own.policies.iter().filter_map(|name| self.all.get(name)).map(NamedPolicy::settings);
        let mut logins = named.chain([own]).filter_map(|settings| settings.auth.as_deref());
        logins.any(Auth::is_none) && self.own_access(rule).is_public()
    }

    /// A route with the policies that it names, apart from those of its host. The error is why the route is closed.
    pub(super) fn own_document(&self, key: &RuleKey, written: &Route) -> Result<Route, String> {
        let mut own = written.clone();
        if !own.settings().policies.is_empty() {
            let covering = self.of_host(key);
            own.settings_mut().policies.retain(|name| covering.iter().all(|(it, _)| *it != name));
        }
        self.merge(&own, &[])
    }

    /// What policies restrict on the host of `key`, and not on the `wildcard` above it.
    pub(super) fn restrictions_of_host(&self, key: &RuleKey, wildcard: &HostPattern) -> Restrictions {
        let own = self.with_hosts.iter().filter(|own| self.selects(own, key) && own.hosts.rank(wildcard).is_none());
        own.map(|own| Restrictions::of(own.policy.settings())).collect()
    }

    /// Whether a policy with `hosts` keeps strangers from all requests of a rule.
    pub(super) fn refuse_strangers_on(&self, key: &RuleKey) -> bool {
        self.with_hosts.iter().filter(|own| self.selects(own, key)).any(|own| {
            Restrictions::of(own.policy.settings()).refuses_strangers()
                && own.policy.exceptions(&own.name, key).is_none()
        })
    }

    fn merge(&self, own: &Route, covering: &[Covering<'_>]) -> Result<Route, String> {
        let named = own.with_policies(|name| self.all.get(name)).map_err(|error| error.to_string())?;
        match &named.settings().closed {
            Some(reason) => Err(format!("a policy that it names cannot be read: {reason}")),
            None => named.with_host_policies(covering),
        }
    }

    /// The policies that [select](NamedPolicies::selects) a rule, the most specific first. For a TCP rule they have only their
    /// client lists.
    fn of_host<'a>(&'a self, key: &RuleKey) -> Vec<Covering<'a>> {
        let mut all = Vec::from_iter(self.with_hosts.iter().filter(|own| self.selects(own, key)));
        all.sort_by_key(|own| (Reverse(own.hosts.rank(&key.origin.host)), &own.name));
        let applying = |own: &'a HostPolicy| match key.transport {
            Some(_) => Some((&own.name, own.for_tcp.as_ref()?)),
            None => Some((&own.name, &own.policy)),
        };
        all.into_iter().filter_map(applying).collect()
    }

    /// Those of them whose `except` does not have the rule's whole path.
    pub(super) fn covering<'a>(&'a self, key: &RuleKey) -> Vec<Covering<'a>> {
        let mut all = self.of_host(key);
        all.retain(|(_, policy)| policy.hosts().is_none_or(|hosts| !hosts.leaves_out(key)));
        all
    }

    /// Whether a policy has the rule's host in `hosts`, and not in `except`.
    pub(super) fn selects(&self, own: &HostPolicy, key: &RuleKey) -> bool {
        let host = &key.origin.host;
        self.exempt.as_ref() != Some(host) && self.is_for_websites(key) && own.hosts.rank(host).is_some()
    }

    /// Whether browsers reach the rule by its name: it is for HTTP, or for TCP on the HTTPS port.
    pub(super) fn is_for_websites(&self, key: &RuleKey) -> bool {
        key.stream_port().is_none_or(|(transport, port)| {
            transport == Transport::Tcp && !key.origin.host.is_any() && self.https_ports.contains(&port)
        })
    }

    fn set(&mut self, name: &PolicyName, policy: Option<NamedPolicy>) {
        let has_hosts = policy.iter().chain(self.all.get(name)).any(|policy| policy.hosts().is_some());
        match policy {
            Some(policy) => self.all.insert_mut(name.clone(), policy),
            None => drop(self.all.remove_mut(name)),
        }
        if has_hosts {
            let host_policy = |(name, policy): (&PolicyName, &NamedPolicy)| {
                Some(HostPolicy {
                    hosts: policy.hosts()?.clone(),
                    name: name.clone(),
                    policy: policy.clone(),
                    restricts_access: policy.restricts_access(),
                    for_tcp: policy.for_tcp(),
                })
            };
            self.with_hosts = self.all.iter().filter_map(host_policy).collect();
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
        let mut affected: BTreeSet<HostPattern> = self.hosts_affected_by(name).into_iter().cloned().collect();
        self.policies.set(name, policy.clone());
        affected.extend(self.hosts_of(name).into_iter().flat_map(|hosts| self.hosts_within(hosts)).cloned());

        let hosts: Vec<_> = before.iter().chain(&policy).filter_map(NamedPolicy::hosts).collect();
        let is_user =
            |rules: &&Arc<Rules>| rules.uses(name) || hosts.iter().any(|hosts| hosts.has(&rules.origin().host));
        let streams = affected.iter().flat_map(|host| self.streams.of_host(host));
        let streams: Vec<_> = streams.filter(is_user).cloned().collect();
        let origins = affected.iter().filter_map(|host| self.host(host));
        let origins = origins.flat_map(|routes| routes.http.rules().chain(routes.https.rules()));
        let origins: Vec<_> = origins.filter(is_user).cloned().collect();

        streams.iter().for_each(|rules| self.rebuild_stream(rules));
        origins.iter().for_each(|rules| self.rebuild(rules));
    }

    /// Keeps policies with `hosts` from one host, such as that of a built-in route. Call it while neither that host nor
    /// the formerly exempt one has rules.
    pub fn exempt_from_host_policies(&mut self, host: Option<HostName>) {
        self.policies.exempt = host.map(Into::into);
    }

    /// The policies that apply to a rule by their `hosts`, the most specific first.
    pub fn host_policies(&self, key: &RuleKey) -> Vec<&PolicyName> {
        self.policies.covering(key).into_iter().map(|(name, _)| name).collect()
    }

    /// The `hosts` and `except` of a policy, also of an [unreadable](NamedPolicy::unreadable) one.
    pub fn hosts_of(&self, name: &PolicyName) -> Option<&PolicyHosts> {
        self.policies.all.get(name)?.hosts()
    }

    /// A policy whose login is for the host of this TCP rule on the HTTPS port, and cannot apply to it.
    pub fn bypassed_login(&self, key: &RuleKey) -> Option<&PolicyName> {
        let mut all = self.policies.with_hosts.iter().filter(|_| key.transport.is_some());
        all.find(|own| own.policy.has_login() && self.policies.selects(own, key)).map(|own| &own.name)
    }

    /// The names of all policies that have `hosts`.
    pub fn policies_with_hosts(&self) -> impl Iterator<Item = &PolicyName> {
        self.policies.with_hosts.iter().map(|own| &own.name)
    }

    /// A route with the policies that it names, apart from those that cover `key` by their `hosts` anyway.
    ///
    /// # Errors
    ///
    /// Why the rule would be closed.
    pub fn with_named_policies(&self, key: &RuleKey, route: &Route) -> Result<Route, String> {
        self.policies.own_document(key, route)
    }

    /// A route whose named policies are merged in, with the [host policies](RouteTable::host_policies) of `key` too.
    ///
    /// # Errors
    ///
    /// Why the rule would be closed.
    pub fn with_host_policies(&self, key: &RuleKey, route: &Route) -> Result<Route, String> {
        route.with_host_policies(&self.policies.covering(key))
    }

    /// The names that a policy restricts, and that the wildcard route `host` therefore refuses to serve without it.
    pub(super) fn names_withheld_from(&self, host: &HostPattern) -> Vec<(&PolicyName, &HostName)> {
        let restricting = self.policies.with_hosts.iter().filter(|own| own.restricts_access);
        let names = restricting.flat_map(|HostPolicy { name: policy, hosts, .. }| {
            hosts
                .names()
                .filter(|name| host.matches(name) && hosts.is_bypassed(name, host))
                .map(move |name| (policy, name))
        });
        let has_rule = |name: &HostName| self.has_rule_within(&HostPattern::Exact(name.clone()), |_| true);
        names.filter(|(_, name)| !self.exact.contains_key(*name) && !has_rule(name)).collect()
    }

    /// Whether the rules of a wider host would serve `name` without a policy that restricts access to it.
    #[inline]
    pub(super) fn bypasses_policy(&self, name: &HostName, rules: &Rules) -> bool {
        let mut restricting = self.policies.with_hosts.iter().filter(|own| own.restricts_access);
        restricting.any(|own| own.hosts.is_bypassed(name, &rules.origin().host))
    }
}
