//! A client's address, as the lists that grant something see it.
//!
//! A private address may stand for somebody else. Such an address matches a list in any case if the list names exactly that
//! address, or everybody. Otherwise:
//!
//! - A *relay*, such as Docker's userland proxy, hides its visitors, so it matches no network. The relay 172.18.0.1 does not
//!   match `172.16.0.0/12`, but `172.16.0.0/12, 172.18.0.1` and `0.0.0.0/0`.
//! - A proxy that `--trusted-proxies` lacks names its visitor in a [forwarding header](super::stands_for), so the list must have both addresses.
//!   The header may be forged, but it can only take something away.
//!
//! Deny lists and bans compare [`ClientAddress::ip`], like any other address.

use std::borrow::Borrow;
use std::net::IpAddr;
use std::time::{Duration, Instant};

use ipnet::IpNet;
use parking_lot::Mutex;
use roo_util::LogThrottle;

const LOG_INTERVAL: Duration = Duration::from_mins(10);

/// How long `roo doctor` names a proxy that a list has refused.
const REFUSAL_REPORTED_FOR: Duration = Duration::from_hours(1);

/// The last such proxies, oldest first, each with the time of its last refusal.
static REFUSED_PROXIES: Mutex<Vec<(IpAddr, Instant)>> = Mutex::new(Vec::new());
const REFUSED_PROXIES_MAX: usize = 8;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ClientAddress {
    /// Canonical, so never an IPv4-mapped address.
    pub(crate) ip: IpAddr,
    pub(crate) is_relay: bool,
    /// Whom the client's own forwarding headers name, if the client is private.
    pub(crate) visitor: Option<Visitor>,
}

/// The client of a proxy that is not trusted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Visitor {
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
    Challenge,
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
            Grant::Challenge => "`challenge.except`",
            Grant::TrustedProxies => "--trusted-proxies",
            Grant::ProxyProtocol => "--proxy-protocol-from",
        }
    }
}

impl ClientAddress {
    /// Whether `list` grants something to this client.
    pub(crate) fn is_in(self, grant: Grant, list: impl IntoIterator<Item: Borrow<IpNet>> + Clone) -> bool {
        let containing =
            |ip| list.clone().into_iter().map(|it| *it.borrow()).filter(move |it: &IpNet| it.contains(&ip));
        let is_name = |network: IpNet| [0, network.max_prefix_len()].contains(&network.prefix_len());
        self.is_granted(grant, |ip: IpAddr| containing(ip).next().is_some(), |ip| containing(ip).any(is_name))
    }

    /// The same for any kind of list. `names` is whether it has that single address, or everybody.
    pub(crate) fn is_granted(
        self,
        grant: Grant,
        contains: impl Fn(IpAddr) -> bool,
        names: impl Fn(IpAddr) -> bool,
    ) -> bool {
        if !contains(self.ip) {
            return false;
        }
        if !self.stands_for_others() || names(self.ip) {
            return true;
        }

        let is_listed = |visitor: Visitor| contains(visitor.ip) && (!visitor.is_relay || names(visitor.ip));
        let passes = !self.is_relay && self.visitor.is_some_and(is_listed);
        if !passes {
            self.log_mismatch(grant);
            self.remember_refused_proxy();
        }
        passes
    }

    /// Whether the request may be that of somebody with another address.
    pub(crate) fn stands_for_others(self) -> bool {
        self.is_relay || self.visitor.is_some()
    }

    /// The rule by which `list` treats an address that stands for others, and its opt-out. It is for the log and for
    /// `roo route explain`.
    pub(crate) fn rule(self, list: &str) -> Option<String> {
        let ip = self.ip;
        // In `except`, an address without a prefix length is a host.
        let single = IpNet::from(ip);
        match self.visitor {
            _ if self.is_relay => Some(format!(
                "{ip} may be Docker's relay, which hides the addresses of visitors, so it matches no wider network in \
                 {list}; if no stranger can come that way, add the single address {single} there"
            )),
            Some(Visitor { ip: visitor, .. }) if visitor.is_unspecified() => Some(format!(
                "{ip} forwards the request for an unknown visitor, by a header such as Via or Forwarded, so it matches no \
                 wider network in {list}; if {ip} is your proxy, make it send X-Forwarded-For and add it to \
                 --trusted-proxies, or else add the single address {single} to the list"
            )),
            Some(Visitor { ip: visitor, .. }) => Some(format!(
                "{ip} forwards the request for {visitor} (X-Forwarded-For, Forwarded or X-Real-IP), so {list} must admit both addresses; \
                 if {ip} is your proxy, add it to --trusted-proxies, or else add the single address {single} to \
                 the list"
            )),
            None => None,
        }
    }

    #[cold]
    fn log_mismatch(self, grant: Grant) {
        static THROTTLES: [LogThrottle; Grant::COUNT] = [const { LogThrottle::new(LOG_INTERVAL) }; Grant::COUNT];
        if THROTTLES[grant as usize].allows()
            && let Some(rule) = self.rule(grant.name())
        {
            tracing::warn!("{rule}");
        }
    }

    #[cold]
    fn remember_refused_proxy(self) {
        // A request does not wait for another worker. The proxy's next request is remembered instead.
        let Some(mut proxies) = REFUSED_PROXIES.try_lock().filter(|_| !self.is_relay) else { return };
        proxies.retain(|(proxy, _)| *proxy != self.ip);
        if proxies.len() == REFUSED_PROXIES_MAX {
            proxies.remove(0);
        }
        proxies.push((self.ip, Instant::now()));
    }
}

/// Private addresses that a list has refused in the last hour, only because they forwarded a request for somebody else.
pub(crate) fn recently_refused_proxies() -> Vec<IpAddr> {
    let proxies = REFUSED_PROXIES.lock();
    proxies.iter().filter(|(_, time)| time.elapsed() < REFUSAL_REPORTED_FOR).map(|(proxy, _)| *proxy).collect()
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_refused_proxy_is_remembered_but_no_relay() {
        let lan: IpNet = "192.168.77.0/24".parse().expect("a network");
        let address = |last| IpAddr::from([192, 168, 77, last]);
        let visitor = Some(Visitor { ip: IpAddr::from([203, 0, 113, 5]), is_relay: false });
        for (last, is_relay) in [(1, false), (2, false), (1, false), (3, true)] {
            assert!(!ClientAddress { ip: address(last), is_relay, visitor }.is_in(Grant::AllowClients, [lan]));
        }

        let refused = Vec::from_iter(recently_refused_proxies().into_iter().filter(|proxy| lan.contains(proxy)));
        assert_eq!(refused, [address(2), address(1)]);
    }
}
