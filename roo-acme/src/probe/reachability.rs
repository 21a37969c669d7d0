//! The probe's HTTP check: whether the addresses that a CA would dial for a name belong to this cluster.
//!
//! CAs prefer IPv6 and pick any address of a family, so each address is checked.

use std::net::{IpAddr, Ipv6Addr, UdpSocket};
use std::time::Duration;

use roo_util::with_sources;
use tokio::task::JoinSet;

use super::request;

/// The text that any node of the cluster gives at `/.well-known/acme-challenge/<token>`.
#[derive(Clone)]
pub(crate) struct SelfCheck {
    pub(crate) token: String,
    pub(crate) text: String,
}

/// What a request to one address has shown.
enum Outcome {
    Ours,
    /// Another server responded with this status.
    Foreign(u16),
    NoResponse(String),
    /// This node has no route to the IPv6 address, as in most Docker networks.
    NoIpv6,
}

/// Whether requests for a name reach this cluster, with the finding if they do not.
pub(crate) enum Reachability {
    Cluster,
    Elsewhere(String),
    /// An address does not respond to this node. It may respond to the CA.
    Unknown(String),
}

impl Reachability {
    pub(crate) async fn of(name: &str, addresses: &[IpAddr], port: u16, check: &SelfCheck) -> Self {
        let outcomes = outcomes(name, addresses, port, check).await;
        let decisive = outcomes.iter().min_by_key(|(_, outcome)| match outcome {
            Outcome::Foreign(_) => 0,
            Outcome::NoResponse(_) => 1,
            Outcome::Ours => 2,
            Outcome::NoIpv6 => 3,
        });
        let Some((address, outcome)) = decisive else { return Self::no_address(name) };
        match (finding(name, *address, port, outcome, true), outcome) {
            (None, _) => Self::Cluster,
            (Some(finding), Outcome::Foreign(_)) => Self::Elsewhere(finding),
            (Some(finding), _) => Self::Unknown(finding),
        }
    }

    pub(crate) fn no_address(name: &str) -> Self {
        Self::Elsewhere(format!("the DNS has no address for {name}"))
    }

    pub(crate) fn problem(self) -> Option<String> {
        match self {
            Self::Cluster => None,
            Self::Elsewhere(finding) | Self::Unknown(finding) => Some(finding),
        }
    }
}

/// One finding for each address that does not serve `check`, IPv6 first. An address that cannot be checked is reported only
/// if the name `has_failed`.
pub(crate) async fn findings(
    name: &str,
    addresses: &[IpAddr],
    port: u16,
    check: &SelfCheck,
    has_failed: bool,
) -> Vec<String> {
    let outcomes = outcomes(name, addresses, port, check).await;
    outcomes.iter().filter_map(|(address, outcome)| finding(name, *address, port, outcome, has_failed)).collect()
}

async fn outcomes(name: &str, addresses: &[IpAddr], port: u16, check: &SelfCheck) -> Vec<(IpAddr, Outcome)> {
    let family = |is_ipv6| addresses.iter().filter(move |ip| ip.is_ipv6() == is_ipv6).take(ADDRESSES_MAX);
    let mut requests = JoinSet::new();
    for &address in family(true).chain(family(false)) {
        let (name, check) = (name.to_owned(), check.clone());
        requests.spawn(async move { (address, fetch(&name, address, port, &check).await) });
    }
    let mut outcomes = requests.join_all().await;
    outcomes.sort_by_key(|(address, _)| (address.is_ipv4(), *address));
    outcomes
}

async fn fetch(name: &str, address: IpAddr, port: u16, check: &SelfCheck) -> Outcome {
    // Connecting a UDP socket looks up the route and sends nothing.
    let route = || UdpSocket::bind((Ipv6Addr::UNSPECIFIED, 0))?.connect((address, port));
    if address.is_ipv6() && route().is_err() {
        return Outcome::NoIpv6;
    }
    let path = format!("/.well-known/acme-challenge/{}", check.token);
    match tokio::time::timeout(TIMEOUT, request::get(name, (address, port).into(), &path)).await {
        Ok(Ok(response)) if response.body() == check.text.as_bytes() => Outcome::Ours,
        Ok(Ok(response)) => Outcome::Foreign(response.status().as_u16()),
        Ok(Err(error)) => Outcome::NoResponse(with_sources(&*error)),
        Err(_) => Outcome::NoResponse(format!("no response within {} s", TIMEOUT.as_secs())),
    }
}

fn finding(name: &str, address: IpAddr, port: u16, outcome: &Outcome, has_failed: bool) -> Option<String> {
    let problem = match outcome {
        Outcome::Ours => return None,
        Outcome::NoIpv6 if !has_failed => return None,
        Outcome::NoIpv6 => "which this node cannot check because it has no IPv6 route".to_owned(),
        Outcome::Foreign(status) => {
            format!(
                "where another server responds on port {port} (status {status}): check that the address belongs to the cluster"
            )
        }
        Outcome::NoResponse(reason) => format!("where port {port} does not respond: {reason}"),
    };
    let hint = if address.is_ipv6() { " (CAs dial IPv6 first: correct or remove a stale AAAA record)" } else { "" };
    Some(format!("{name} resolves to {address}, {problem}{hint}"))
}

/// Of each family.
const ADDRESSES_MAX: usize = 4;
/// A CDN waits some seconds for the temporary certificate.
const TIMEOUT: Duration = Duration::from_secs(8);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_ipv6_address_that_cannot_be_checked_is_reported_after_a_failure() {
        let of = |outcome, has_failed| finding("a.example", Ipv6Addr::LOCALHOST.into(), 80, &outcome, has_failed);
        assert_eq!((of(Outcome::NoIpv6, false), of(Outcome::Ours, true)), (None, None));
        for found in [of(Outcome::NoIpv6, true), of(Outcome::Foreign(404), false)] {
            assert!(found.is_some_and(|text| text.contains("::1") && text.contains("AAAA record")));
        }
    }
}
