//! A client's address, as the lists that grant something see it.
//!
//! A *relay*, such as Docker's userland proxy, forwards visitors from a private address of its own. So the address of a relay
//! matches such a list only if the list names exactly that address, or everybody. For the relay 172.18.0.1:
//!
//! - No match: `172.16.0.0/12`.
//! - Match: `172.16.0.0/12, 172.18.0.1`, and `0.0.0.0/0`.
//!
//! Deny lists and bans compare [`ClientAddress::ip`], like any other address.

use std::borrow::Borrow;
use std::net::IpAddr;
use std::time::Duration;

use ipnet::IpNet;
use roo_util::LogThrottle;

const LOG_INTERVAL: Duration = Duration::from_mins(10);

#[derive(Clone, Copy)]
pub(crate) struct ClientAddress {
    /// Canonical, so never an IPv4-mapped address.
    pub(crate) ip: IpAddr,
    pub(crate) is_relay: bool,
}

/// The lists that grant something to the addresses in them.
#[derive(Clone, Copy)]
pub(crate) enum Grant {
    AllowClients,
    AllowLists,
    MatchClients,
    Except,
    Maintenance,
    TrustedProxies,
    ProxyProtocol,
}

impl Grant {
    const COUNT: usize = Grant::ProxyProtocol as usize + 1;

    fn name(self) -> &'static str {
        match self {
            Grant::AllowClients => "`allow_clients`",
            Grant::AllowLists => "a list in `allow_lists`",
            Grant::MatchClients => "`match.clients`",
            Grant::Except => "the `except` of a policy",
            Grant::Maintenance => "`maintenance.allow_clients`",
            Grant::TrustedProxies => "--trusted-proxies",
            Grant::ProxyProtocol => "--proxy-protocol-from",
        }
    }
}

impl ClientAddress {
    /// Whether `list` grants something to this client.
    pub(crate) fn is_in(self, grant: Grant, list: impl IntoIterator<Item: Borrow<IpNet>>) -> bool {
        let networks = list.into_iter().map(|network| *network.borrow());
        let mut containing = networks.filter(|network| network.contains(&self.ip)).peekable();
        let is_contained = containing.peek().is_some();
        let is_named = || containing.any(|network| [0, network.max_prefix_len()].contains(&network.prefix_len()));
        is_contained && self.passes(grant, is_named)
    }

    /// Whether a list that contains the address grants something. `is_named` is whether it has that single address, or everybody.
    pub(crate) fn passes(self, grant: Grant, is_named: impl FnOnce() -> bool) -> bool {
        let passes = !self.is_relay || is_named();
        if !passes {
            self.log_mismatch(grant);
        }
        passes
    }

    #[cold]
    fn log_mismatch(self, grant: Grant) {
        static THROTTLES: [LogThrottle; Grant::COUNT] = [const { LogThrottle::new(LOG_INTERVAL) }; Grant::COUNT];
        if THROTTLES[grant as usize].allows() {
            tracing::warn!("{}", relay_rule(self.ip, grant.name()));
        }
    }
}

/// The rule for the relay at `ip` and its opt-out, for the log and for `roo route explain`.
pub(crate) fn relay_rule(ip: IpAddr, list: &str) -> String {
    format!(
        "{ip} is Docker's relay, which hides the addresses of visitors, so it matches no wider network in {list}; \
         if no stranger can come that way, add the single address {ip} there"
    )
}

/// Whether `ip` is a loopback, private (RFC 1918, RFC 4193), link-local or shared (RFC 6598) address.
#[must_use]
pub fn is_private_address(ip: IpAddr) -> bool {
    match ip.to_canonical() {
        IpAddr::V4(ip) => {
            let [a, b, ..] = ip.octets();
            ip.is_loopback() || ip.is_private() || ip.is_link_local() || (a == 100 && b & 0xc0 == 64)
        }
        IpAddr::V6(ip) => ip.is_loopback() || ip.is_unique_local() || ip.is_unicast_link_local(),
    }
}
