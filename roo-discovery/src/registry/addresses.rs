//! The distinct addresses of one service, in arrays, so that a DNS answer can draw some without reading all.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

use crate::{Address, Host, Instance};

/// The instances that share an address, by id.
pub(crate) type Group = Vec<Arc<Instance>>;

pub(crate) struct Addresses {
    /// Each IP address once, those of IPv4 first.
    pub(crate) ips: Vec<IpAddr>,
    /// One group for each of `ips`.
    pub(crate) by_ip: Vec<Group>,
    /// The index of the first IPv6 address in `ips`.
    pub(crate) ipv6_start: usize,
    /// One group for each host and port.
    pub(crate) by_host_and_port: Vec<Group>,
}

impl Addresses {
    pub(super) fn of<'a>(instances: impl Iterator<Item = &'a Arc<Instance>>) -> Addresses {
        let mut by_ip = BTreeMap::<IpAddr, Group>::new();
        let mut by_host_and_port = BTreeMap::<&Address, Group>::new();
        for instance in instances {
            by_host_and_port.entry(&instance.address).or_default().push(instance.clone());
            if let Host::Ip(ip) = instance.address.host {
                by_ip.entry(ip.to_canonical()).or_default().push(instance.clone());
            }
        }

        Addresses {
            ips: by_ip.keys().copied().collect(),
            ipv6_start: by_ip.keys().filter(|ip| ip.is_ipv4()).count(),
            by_ip: by_ip.into_values().collect(),
            by_host_and_port: by_host_and_port.into_values().collect(),
        }
    }
}
