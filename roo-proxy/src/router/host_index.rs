//! Finds the hosts below a wildcard, and the hosts that a policy is for, without a look at any other host.

use std::cmp::Ordering;
use std::collections::BTreeSet;

use roo_route::policy::{PolicyHosts, PolicyName};
use roo_route::{HostName, HostPattern, Transport, WildcardDepth};
use rpds::{RedBlackTreeMapSync, RedBlackTreeSetSync};

use super::RouteTable;
use super::rules::Rules;

/// The HTTP rules of a host, or its TCP or UDP rule for one port.
#[derive(Clone, PartialEq, Eq)]
pub(super) struct Listing {
    pub(super) host: HostPattern,
    pub(super) stream_port: Option<(Transport, u16)>,
}

impl Listing {
    /// `example`, then `shop`, for `shop.example` and for `*.shop.example`.
    fn labels_from_right(&self) -> impl Iterator<Item = &str> {
        let (HostPattern::Exact(name) | HostPattern::Wildcard(name)) = &self.host;
        name.as_str().rsplit('.')
    }
}

/// In this order, the hosts below a name follow that name.
impl Ord for Listing {
    fn cmp(&self, other: &Self) -> Ordering {
        let by_domain = self.labels_from_right().cmp(other.labels_from_right());
        by_domain.then_with(|| (&self.host, self.stream_port).cmp(&(&other.host, other.stream_port)))
    }
}

impl PartialOrd for Listing {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

#[derive(Clone, Default)]
pub(super) struct HostIndex {
    /// Each with the policies that its rules name.
    by_domain: RedBlackTreeMapSync<Listing, BTreeSet<PolicyName>>,
    /// `None` sorts first, for searches.
    by_policy: RedBlackTreeSetSync<(PolicyName, Option<Listing>)>,
}

impl HostIndex {
    /// `origins` are all that the listing stands for now.
    pub(super) fn update<'a>(&mut self, listing: Listing, origins: impl Iterator<Item = &'a Rules>) {
        let mut rules = origins.flat_map(Rules::iter).peekable();
        let has_rules = rules.peek().is_some();
        let named = has_rules.then(|| rules.flat_map(|rule| rule.written().settings().policies.clone()).collect());
        let former = self.by_domain.get(&listing);
        if former == named.as_ref() {
            return;
        }

        for name in former.into_iter().flatten() {
            self.by_policy.remove_mut(&(name.clone(), Some(listing.clone())));
        }
        for name in named.iter().flatten() {
            self.by_policy.insert_mut((name.clone(), Some(listing.clone())));
        }
        match named {
            Some(named) => self.by_domain.insert_mut(listing, named),
            None => drop(self.by_domain.remove_mut(&listing)),
        }
    }

    /// The hosts that an item of a policy's `hosts` has, so a wildcard stands for any depth.
    pub(super) fn within<'a>(&'a self, item: &HostPattern) -> impl Iterator<Item = &'a HostPattern> + use<'a> {
        let (HostPattern::Exact(name) | HostPattern::Wildcard(name)) = item;
        let first = (!item.is_any()).then(|| Listing { host: HostPattern::Exact(name.clone()), stream_port: None });
        let first = first.or_else(|| self.by_domain.first().map(|(listing, _)| listing.clone()));
        let listings = first.into_iter().flat_map(|first| self.by_domain.range(first..));

        // A host with several listings counts once.
        let mut previous = None;
        let hosts = listings.map(|(it, _)| &it.host).filter(move |host| previous.replace(*host) != Some(*host));

        // `example` itself comes before the hosts of `*.example`, and is none of them.
        let apex = matches!(item, HostPattern::Wildcard(_)).then(|| HostPattern::Exact(name.clone()));
        let item = item.clone();
        hosts
            .skip_while(move |host| apex.as_ref() == Some(host))
            .take_while(move |host| item.contains(host, WildcardDepth::Any))
    }

    /// The hosts with a rule that names the policy.
    fn naming<'a>(&'a self, policy: &PolicyName) -> impl Iterator<Item = &'a HostPattern> {
        let entries = self.by_policy.range((policy.clone(), None)..).take_while(move |(name, _)| name == policy);
        entries.filter_map(|(_, listing)| Some(&listing.as_ref()?.host))
    }
}

impl RouteTable {
    /// The hosts with a rule that `hosts` has, whatever `except` says.
    pub fn hosts_within(&self, hosts: &PolicyHosts) -> BTreeSet<&HostPattern> {
        hosts.items().iter().flat_map(|item| self.index.within(item)).collect()
    }

    /// The hosts whose rules a policy may change: by its `hosts`, because they name it, or because a wildcard above them does.
    pub fn hosts_affected_by(&self, policy: &PolicyName) -> BTreeSet<&HostPattern> {
        let mut hosts = self.hosts_of(policy).map(|hosts| self.hosts_within(hosts)).unwrap_or_default();
        for host in self.index.naming(policy) {
            if hosts.insert(host) && matches!(host, HostPattern::Wildcard(_)) {
                hosts.extend(self.index.within(host));
            }
        }
        hosts
    }

    /// The names with rules of their own that the wildcard `host` would serve otherwise.
    pub(super) fn names_below<'a>(&'a self, host: &'a HostPattern) -> impl Iterator<Item = &'a HostName> {
        let within = matches!(host, HostPattern::Wildcard(_)).then(|| self.index.within(host));
        within.into_iter().flatten().filter_map(|below| match below {
            HostPattern::Exact(name) if host.matches(name) => Some(name),
            _ => None,
        })
    }
}
