//! Finds the address lists that let in all clients of a relay, such as Docker's userland proxy.
//!
//! A relay connects from `source`, which is one address or a network. A list *covers* the relay if one of its networks
//! overlaps `source`. A list that names the relay's address by itself, or all addresses, is intended and does not count.
//!
//! `Engine::relays` in `roo-docker` decides on which ports Docker relays, and `doctor::relays` in `roo` reports the lists.

use ipnet::IpNet;

use super::Control;
use crate::fields::keys;
use crate::route::key::RuleKey;
use crate::route::policy::{Exception, Exceptions};
use crate::router::conditions::client_lists;
use crate::router::{Entry, RouteTable};
use crate::worker::admission::networks::Networks;

impl Control {
    /// Swaps the relays for [`Control::has_relayed_visitor`].
    pub fn watch_relays(&self, sources: impl IntoIterator<Item = IpNet>) {
        self.0.admission.relays.sources.store(sources.into_iter().collect());
    }

    /// Whether an HTTP route has had a request in the last hour from a watched relay that is not a trusted proxy.
    pub fn has_relayed_visitor(&self) -> bool {
        self.0.admission.relays.has_recent_visitor()
    }

    /// Whether the trusted proxies cover a relay without naming its address.
    pub fn trusted_proxies_cover(&self, source: IpNet) -> bool {
        let configured = &self.0.config.trusted_proxies;
        let listed = self.0.admission.listed_proxies.load();
        covers(configured, source) || !is_intended(configured, source) && fetched_list_covers(&listed, source)
    }

    /// The same for the senders of the PROXY protocol.
    pub fn proxy_protocol_covers(&self, source: IpNet) -> bool {
        covers(&self.0.config.proxy_protocol_from, source)
    }

    /// The rules with a list that covers a relay, each with the name of that list. `only` limits the search to one rule.
    pub fn rules_admitting(&self, table: &RouteTable, only: Option<&RuleKey>, source: IpNet) -> Vec<(RuleKey, String)> {
        let of_entry = |entry: &Entry| {
            let list = entry.versions().find_map(|version| self.list_admitting(version, source))?;
            Some((entry.key.clone()?, list))
        };
        match only {
            Some(key) => table.entry(key).and_then(|entry| of_entry(entry)).into_iter().collect(),
            None => table.entries().filter_map(|entry| of_entry(entry)).collect(),
        }
    }

    fn list_admitting(&self, entry: &Entry, source: IpNet) -> Option<String> {
        let settings = entry.route.settings();
        let is_denied = settings.deny_clients.iter().any(|network| network.contains(&source));
        let is_allowed = settings.allow_clients.iter().all(|list| overlaps(list, source));
        if is_denied || !is_allowed || settings.closed.is_some() {
            return None;
        }

        if let Some(exceptions) = entry.lifted.iter().find(|it| it.is_guard && covers(&networks_of(it), source)) {
            return Some(format!("`except` of the policy {}", exceptions.policy));
        }
        if !entry.lifted.iter().all(|exceptions| may_except(exceptions, source)) {
            return None;
        }
        if settings.allow_clients.iter().any(|list| covers(list, source)) {
            return Some("`allow_clients`".to_owned());
        }
        if privileged_clients(entry).iter().any(|list| covers(list, source)) {
            return Some("`match.clients`".to_owned());
        }

        let names = entry.route.get(keys::ALLOW_LISTS)?;
        let lists = self.0.admission.lists.load();
        let name = names.iter().find(|name| lists.get(*name).is_some_and(|list| fetched_list_covers(list, source)))?;
        Some(format!("the address list {name}"))
    }
}

/// The lists in a rule's `match` whose clients get more than others: the rule serves them, or does not restrict them.
fn privileged_clients(entry: &Entry) -> Vec<&[IpNet]> {
    let Some(conditions) = &entry.route.settings().matching else { return Vec::new() };

    let mut lists = Vec::new();
    if !entry.is_block() {
        lists.extend(client_lists(conditions, false));
    }
    if entry.is_block() || entry.route.restricts_access() {
        lists.extend(client_lists(conditions, true));
    }
    lists
}

fn networks_of(exceptions: &Exceptions) -> Vec<IpNet> {
    exceptions.items.iter().filter_map(Exception::network).collect()
}

/// Whether a request from `source` can be excepted, by its path or by its address.
fn may_except(exceptions: &Exceptions, source: IpNet) -> bool {
    exceptions.items.iter().any(|item| item.network().is_none_or(|network| overlaps(&[network], source)))
}

fn covers(list: &[IpNet], source: IpNet) -> bool {
    overlaps(list, source) && !is_intended(list, source)
}

fn overlaps(list: &[IpNet], source: IpNet) -> bool {
    list.iter().any(|network| network.contains(&source) || source.contains(network))
}

fn is_intended(list: &[IpNet], source: IpNet) -> bool {
    list.iter()
        .any(|network| [0, network.max_prefix_len()].contains(&network.prefix_len()) && overlaps(&[*network], source))
}

/// A fetched list keeps only ranges. It names the relay by itself if it lacks the other address of the relay's /31.
fn fetched_list_covers(list: &Networks, source: IpNet) -> bool {
    let pair = IpNet::from(source.addr()).supernet();
    pair.is_some_and(|pair| list.contains(pair.network()) && list.contains(pair.broadcast()))
}
