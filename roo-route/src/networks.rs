//! Lists of networks in a document.

use std::collections::{BTreeSet, HashSet};
use std::net::IpAddr;

use ipnet::IpNet;
use serde_json::Value;

use crate::error::RouteError;
use crate::input::{Input, Result};
use crate::parse::shortened;
use crate::parsed::Parsed;
use crate::view::View;

/// A bare address stands for itself alone.
fn network(text: &str) -> Option<IpNet> {
    text.parse().or_else(|_| text.parse::<IpAddr>().map(IpNet::from)).ok()
}

/// `allow_addresses`.
pub(crate) fn read_addresses(input: &Input<'_>) -> Result<Parsed> {
    let texts = input.value.as_array().and_then(|items| items.iter().map(Value::as_str).collect::<Option<Vec<_>>>());
    let texts = texts.ok_or_else(|| input.error(r#"write a list of networks such as ["169.254.0.0/16"]"#))?;
    let read = |text: &str| {
        network(input.trimmed(text)).map(Parsed::Network).ok_or_else(|| RouteError::Address { text: shortened(text) })
    };
    texts.into_iter().map(read).collect::<Result<_>>().map(Parsed::List)
}

/// One network of clients. Clients with an IPv4-mapped address are known by their IPv4 address.
pub(crate) fn read_client(input: &Input<'_>) -> Result<Parsed> {
    let network = network(input.value.as_str().unwrap_or_default().trim());
    let network = network.ok_or_else(|| input.error("write a network or an address, such as 10.0.0.0/8 or ::1"))?;
    Ok(Parsed::Network(canonical(network)))
}

/// An IPv4-mapped network as IPv4.
pub(crate) fn canonical(network: IpNet) -> IpNet {
    let mapped = network.prefix_len().checked_sub(96).filter(|_| network.addr().to_canonical() != network.addr());
    mapped.and_then(|length| IpNet::new(network.addr().to_canonical(), length).ok()).unwrap_or(network)
}

/// Tells whether a network is within one of a list, in time that does not grow with the list.
pub(crate) struct NetworkSet {
    networks: HashSet<IpNet>,
    lengths: BTreeSet<u8>,
}

impl NetworkSet {
    pub(crate) fn new(list: &[Parsed]) -> NetworkSet {
        let networks: HashSet<IpNet> = list.iter().filter_map(IpNet::read).map(|network| network.trunc()).collect();
        NetworkSet { lengths: networks.iter().map(IpNet::prefix_len).collect(), networks }
    }

    pub(crate) fn contains(&self, network: &Parsed) -> bool {
        let Parsed::Network(network) = network else { return false };
        let outer = |length: &u8| IpNet::new(network.addr(), *length).ok().map(|outer| outer.trunc());
        self.lengths.range(..=network.prefix_len()).filter_map(outer).any(|outer| self.networks.contains(&outer))
    }
}
