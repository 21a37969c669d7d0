//! Shortens the addresses of clients in the access log, in spans and in the record of requests.

use std::net::IpAddr;

use ipnet::IpNet;

/// The leading bits of a client's address that are kept. With 24 for IPv4, `198.51.100.77` becomes `198.51.100.0`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AddressMask {
    ipv4_bits: u8,
    ipv6_bits: u8,
}

impl AddressMask {
    /// Keeps the network of a provider's customers, or of one site.
    pub const NETWORKS: AddressMask = AddressMask { ipv4_bits: 24, ipv6_bits: 48 };

    /// `None` unless the prefix lengths are at most 32 and 128.
    pub fn new(ipv4_bits: u8, ipv6_bits: u8) -> Option<AddressMask> {
        (ipv4_bits <= 32 && ipv6_bits <= 128).then_some(AddressMask { ipv4_bits, ipv6_bits })
    }

    /// The mask that keeps only the bits that both masks keep.
    pub fn and(self, other: AddressMask) -> AddressMask {
        AddressMask { ipv4_bits: self.ipv4_bits.min(other.ipv4_bits), ipv6_bits: self.ipv6_bits.min(other.ipv6_bits) }
    }

    /// The network of `address` that the mask keeps.
    pub fn network(self, address: IpAddr) -> IpNet {
        let address = address.to_canonical();
        let bits = if address.is_ipv4() { self.ipv4_bits } else { self.ipv6_bits };
        IpNet::new_assert(address, bits).trunc()
    }

    /// The address with all other bits set to zero.
    pub(crate) fn apply(self, address: IpAddr) -> IpAddr {
        self.network(address).addr()
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn each_family_keeps_its_own_prefix() {
        for (ipv4_bits, ipv6_bits, address, expected) in [
            (24, 48, "198.51.100.77", "198.51.100.0"),
            (24, 48, "::ffff:198.51.100.77", "198.51.100.0"),
            (24, 48, "2001:db8:1:2::77", "2001:db8:1::"),
            (20, 128, "198.51.100.77", "198.51.96.0"),
            (0, 0, "2001:db8::1", "::"),
            (32, 0, "198.51.100.77", "198.51.100.77"),
        ] {
            let mask = AddressMask::new(ipv4_bits, ipv6_bits).unwrap();
            assert_eq!(mask.apply(address.parse().unwrap()).to_string(), expected);
        }
    }
}
