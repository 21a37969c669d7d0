//! Customer domains in the store, and the aliases that follow from them.

use roo_kv::{Batch, Key, Revision};
use roo_route::{HostName, HostPattern, RuleKey};
use rpds::{RedBlackTreeMapSync, RedBlackTreeSetSync};
use serde::{Deserialize, Serialize};

use super::table_builder::{TableBuilder, changes};
use super::{RouteFinding, State};
use crate::model::domains::Source;
use crate::store::keys;

const MAX_DEFAULT: u32 = 10_000;

/// The stored value. New fields need a default.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Record {
    pub(crate) route: String,
    pub(crate) source: Source,
    /// What is wrong with its DNS records. It is no alias until this is gone.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) dns: Option<String>,
    /// What has become wrong with its DNS records since. It stays an alias, since the check may be mistaken.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) changed_dns: Option<String>,
}

impl Record {
    pub(crate) fn new(host: &HostPattern, source: Source) -> Self {
        Self { route: host.to_string(), source, dns: None, changed_dns: None }
    }

    /// With the result of a DNS check.
    pub(crate) fn checked(self, problem: Option<String>, is_served: bool) -> Self {
        let (dns, changed_dns) = if is_served { (None, problem) } else { (problem, None) };
        Self { dns, changed_dns, ..self }
    }

    pub(crate) fn dns_problem(&self) -> Option<&String> {
        self.dns.as_ref().or(self.changed_dns.as_ref())
    }
}

/// A stored domain.
#[derive(Debug, Clone)]
pub(crate) struct Domain {
    pub(crate) host: HostPattern,
    pub(crate) record: Record,
    pub(crate) revision: Revision,
}

/// All domains. Cheap to clone.
#[derive(Clone, Default)]
pub(crate) struct Domains {
    pub(crate) all: RedBlackTreeMapSync<HostName, Domain>,
    /// Those that wait for DNS.
    pub(crate) waiting: RedBlackTreeSetSync<HostName>,
    counts: RedBlackTreeMapSync<HostPattern, u32>,
}

pub(crate) fn key(name: &HostName) -> Key {
    Key::try_from(format!("{}{name}", keys::DOMAIN_PREFIX)).expect("a host name is shorter than a key")
}

/// Why no CA issues a certificate for `name`.
pub(crate) fn check_syntax(name: &HostName) -> Result<(), &'static str> {
    match name.as_str().rsplit_once('.') {
        None => Err("it has only one label"),
        Some((_, last)) if last.bytes().all(|byte| byte.is_ascii_digit()) => Err("it is an IP address"),
        Some(_) if name.as_str().contains('_') => Err("it contains an underscore"),
        Some(_) => Ok(()),
    }
}

impl Domains {
    fn set(&mut self, name: &HostName, domain: Option<Domain>) {
        if let Some(host) = self.all.get(name).map(|former| former.host.clone()) {
            match self.count(&host) {
                0 | 1 => drop(self.counts.remove_mut(&host)),
                count => self.counts.insert_mut(host, count - 1),
            }
        }
        self.all.remove_mut(name);
        self.waiting.remove_mut(name);
        let Some(domain) = domain else { return };
        self.counts.insert_mut(domain.host.clone(), self.count(&domain.host) + 1);
        if domain.record.dns_problem().is_some() {
            self.waiting.insert_mut(name.clone());
        }
        self.all.insert_mut(name.clone(), domain);
    }

    pub(crate) fn count(&self, host: &HostPattern) -> u32 {
        self.counts.get(host).copied().unwrap_or_default()
    }

    /// The names whose certificate depends on the routes of `host`, besides its own.
    pub(super) fn affected_by(&self, host: &HostPattern) -> Vec<String> {
        if self.count(host) == 0 && matches!(host, HostPattern::Exact(_)) {
            return Vec::new();
        }
        let affected = self.all.iter().filter(|(name, domain)| domain.host == *host || host.matches(name));
        affected.map(|(name, _)| name.to_string()).collect()
    }
}

impl State {
    /// The `domains.max` of `host`, if it has that many domains.
    pub(crate) fn reached_domains_max(&self, host: &HostPattern) -> Option<u32> {
        Some(self.table.domains_max(host).unwrap_or(MAX_DEFAULT)).filter(|max| self.domains.count(host) >= *max)
    }

    /// Why customer domains are not served. `rules` are all those of `host`, or of all hosts.
    pub(super) fn domain_findings(&self, host: Option<&HostPattern>, rules: &[RuleKey]) -> Vec<RouteFinding> {
        let is_meant = |own: &&HostPattern| host.is_none_or(|host| host == *own);
        let hosts = self.domains.counts.keys().filter(is_meant).filter(|host| !self.table.has_https(host));
        let unserved = hosts.map(|host| {
            let count = self.domains.count(host);
            let problem = format!("{host} has no HTTPS route, so its customer domains ({count}) are not served");
            RouteFinding::of_host(&https_rule(host), problem, "add the route, or remove them with `roo domain rm`")
                .outage()
        });
        let shared = self.table.asking_hosts().filter(is_meant).filter_map(|host| self.shared_endpoint(host));
        unserved.chain(shared).chain(rules.iter().filter_map(|rule| self.overridden_domain(rule))).collect()
    }

    fn overridden_domain(&self, rule: &RuleKey) -> Option<RouteFinding> {
        let host = &rule.origin.host;
        let name = match host {
            HostPattern::Exact(name) => Some(name).filter(|name| self.domains.all.contains_key(*name)),
            HostPattern::Wildcard(_) => self.domains.all.keys().find(|name| host.matches(name)),
        }?;
        let problem = format!(
            "route {rule} overrides the customer domain {name}, which loses all rules and policies of its route"
        );
        self.table.rule(rule).map(|_| RouteFinding::of_host(rule, problem, "remove one of them"))
    }

    /// Two applications with one `domains.ask` endpoint both approve each name, so neither gets it.
    fn shared_endpoint(&self, host: &HostPattern) -> Option<RouteFinding> {
        let table = &self.table;
        let other = table.asking_hosts().find(|other| {
            *other != host && table.asks_same_endpoint(host, other) && !table.asks_for_same_application(host, other)
        })?;
        let problem = format!("{host} and {other} have the same domains.ask, and a name that both approve is refused");
        Some(RouteFinding::of_host(&https_rule(host), problem, "remove it from one").revealing(https_rule(other)))
    }

    pub(crate) fn is_dashboard_host(&self, host: &HostPattern) -> bool {
        matches!(host, HostPattern::Exact(name) if Some(name) == self.dashboard_host.as_ref())
    }
}

fn https_rule(host: &HostPattern) -> RuleKey {
    roo_route::Origin::new(host.clone(), None, roo_route::Scheme::Https).into()
}

impl TableBuilder {
    /// Applies changes of domains. Returns whether the names that need a certificate have changed.
    pub(super) fn apply_domains(&mut self, batch: Batch) -> bool {
        self.state.revisions.domains = batch.revision;
        let mut names_changed = false;
        for (key, entry) in changes(batch, self.state.domains.all.keys().map(key)) {
            let name = key.as_str().strip_prefix(keys::DOMAIN_PREFIX).unwrap_or_default();
            let Ok(name) = HostName::parse(name) else { continue };
            let domain = entry.and_then(|entry| {
                let record = serde_json::from_slice::<Record>(&entry.value);
                let record =
                    record.inspect_err(|error| tracing::warn!(%key, %error, "a stored domain is invalid")).ok()?;
                Some(Domain { host: record.route.parse().ok()?, record, revision: entry.mod_revision })
            });
            match domain.as_ref().filter(|it| it.record.dns.is_none() && !self.state.is_dashboard_host(&it.host)) {
                Some(domain) => self.state.table.set_alias(name.clone(), domain.host.clone()),
                None => self.state.table.remove_alias(&name),
            }
            self.state.domains.set(&name, domain);
            names_changed |= self.note(name.as_str());
        }
        names_changed
    }
}
