//! Decisions by a client's address that depend on more than its route: bans, address lists and countries.
//!
//! Bans are not a policy. They are checked when a worker accepts a connection, and for each request from a trusted proxy. A
//! new ban wakes the open connections that it covers, so that they close.

pub(crate) mod banned;
pub(crate) mod bans;
pub(crate) mod countries;
pub(crate) mod networks;
mod relays;
pub(crate) mod rules;

use std::net::IpAddr;

use arc_swap::{ArcSwap, ArcSwapOption};
use ipnet::IpNet;

use super::shared::Shared;
use super::versioned::Snapshot;
use crate::map::Map;
use bans::{BanCause, Bans};
use countries::Countries;
use networks::Networks;

/// What the proxy's owner has published about addresses.
#[derive(Default)]
pub(crate) struct Admission {
    pub(crate) bans: Bans,
    /// Trusted in addition to those of the configuration.
    pub(crate) listed_proxies: Snapshot<Networks>,
    /// By name. A list that was never fetched is missing.
    pub(crate) lists: ArcSwap<Map<String, Networks>>,
    pub(crate) countries: ArcSwapOption<Countries>,
    pub(crate) relays: relays::WatchedRelays,
}

fn contains(networks: &[IpNet], address: IpAddr) -> bool {
    networks.iter().any(|network| network.contains(&address))
}

impl Shared {
    pub(crate) fn is_trusted_proxy(&self, address: IpAddr) -> bool {
        let listed = &self.admission.listed_proxies;
        contains(&self.config.trusted_proxies, address) || listed.version() > 0 && listed.load().contains(address)
    }

    /// The first cause for which `address` is banned.
    pub(crate) fn ban_cause(&self, address: IpAddr) -> Option<BanCause> {
        let address = address.to_canonical();
        BanCause::ALL
            .into_iter()
            .find(|cause| self.admission.bans.lists(*cause, address) && !self.is_exempt(*cause, address))
    }

    /// Whether `address` is banned. If so, a refusal is counted.
    #[inline]
    pub(crate) fn refuses_banned(&self, address: IpAddr) -> bool {
        let bans = &self.admission.bans;
        !bans.is_empty() && self.ban_cause(address).inspect(|cause| bans.count_refusal(*cause)).is_some()
    }

    /// Whether bans of this cause leave `address` alone. A ban of a proxy or a node would hit all clients behind it.
    pub(crate) fn is_exempt(&self, cause: BanCause, address: IpAddr) -> bool {
        let exempt = self.admission.bans.exempt.load();
        let is_own = || {
            // 0.0.0.0 stands for every client that a trusted proxy cannot name.
            address.is_loopback()
                || address.is_unspecified()
                || exempt.local.contains(address)
                || self.cluster_listeners.load().iter().any(|listener| listener.ip() == address)
        };
        exempt.always.contains(address)
            || self.is_trusted_proxy(address)
            || contains(&self.config.proxy_protocol_from, address)
            || cause != BanCause::Manual && is_own()
    }
}
