//! A compact set of addresses, searched in logarithmic time.

use std::cmp::Reverse;
use std::net::IpAddr;

use ipnet::IpNet;

use crate::net::client_address::{ClientAddress, Grant};

#[derive(Default)]
pub(crate) struct Networks {
    v4: Ranges<u32>,
    v6: Ranges<u128>,
}

#[derive(Default)]
struct Ranges<T> {
    /// First and last addresses, sorted and without overlaps.
    merged: Box<[(T, T)]>,
    /// The single addresses that were merged into another range, sorted.
    singles: Box<[T]>,
}

impl Networks {
    pub(crate) fn new(networks: &[IpNet]) -> Networks {
        networks.iter().copied().collect()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.v4.merged.is_empty() && self.v6.merged.is_empty()
    }

    pub(crate) fn contains(&self, address: IpAddr) -> bool {
        match address {
            IpAddr::V4(address) => self.v4.find(address.to_bits()).is_some(),
            IpAddr::V6(address) => self.v6.find(address.to_bits()).is_some(),
        }
    }

    /// As [`ClientAddress::is_in`].
    pub(crate) fn grants(&self, grant: Grant, client: ClientAddress) -> bool {
        let names = |ip| match ip {
            IpAddr::V4(address) => self.v4.names(address.to_bits(), (0, u32::MAX)),
            IpAddr::V6(address) => self.v6.names(address.to_bits(), (0, u128::MAX)),
        };
        client.is_granted(grant, |ip| self.contains(ip), names)
    }
}

impl FromIterator<IpNet> for Networks {
    fn from_iter<I: IntoIterator<Item = IpNet>>(networks: I) -> Networks {
        let (mut v4, mut v6) = (Vec::new(), Vec::new());
        for network in networks {
            match network {
                IpNet::V4(network) => v4.push((network.network().to_bits(), network.broadcast().to_bits())),
                IpNet::V6(network) => v6.push((network.network().to_bits(), network.broadcast().to_bits())),
            }
        }
        Networks { v4: Ranges::new(v4), v6: Ranges::new(v6) }
    }
}

impl<T: Copy + Ord> Ranges<T> {
    fn new(mut ranges: Vec<(T, T)>) -> Ranges<T> {
        // Of two ranges that start at the same address, the wider one comes first.
        ranges.sort_unstable_by_key(|(first, last)| (*first, Reverse(*last)));

        let mut singles = Vec::new();
        ranges.dedup_by(|next, kept| {
            let overlaps = next.0 <= kept.1;
            if overlaps {
                kept.1 = kept.1.max(next.1);
                singles.extend((next.0 == next.1).then_some(next.0));
            }
            overlaps
        });
        Ranges { merged: ranges.into(), singles: singles.into() }
    }

    fn find(&self, address: T) -> Option<(T, T)> {
        let before = &self.merged[..self.merged.partition_point(|(first, _)| *first <= address)];
        before.last().copied().filter(|(_, last)| address <= *last)
    }

    /// Whether the list has `address` by itself, or the range `everybody`.
    fn names(&self, address: T, everybody: (T, T)) -> bool {
        let is_whole_range = self.find(address).is_some_and(|range| range == (address, address) || range == everybody);
        is_whole_range || self.singles.binary_search(&address).is_ok()
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn nested_and_unsorted_networks_are_searched() {
        let list = ["10.1.0.0/16", "2001:db8::/32", "10.9.9.9/8", "10.0.0.0/24", "192.0.2.0/24", "255.255.255.255/32"];
        let networks = Networks::new(&list.map(|network| network.parse().unwrap()));
        for address in ["10.0.0.0", "10.2.0.1", "10.255.255.255", "192.0.2.7", "255.255.255.255", "2001:db8::1"] {
            assert!(networks.contains(address.parse().unwrap()), "{address}");
        }
        for address in ["9.255.255.255", "11.0.0.0", "192.0.3.0", "::1", "2001:db9::"] {
            assert!(!networks.contains(address.parse().unwrap()), "{address}");
        }
        assert!(!Networks::new(&["::/0".parse().unwrap()]).contains([10, 0, 0, 1].into()));
    }
}
