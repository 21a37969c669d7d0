//! Replaces a host's loopback address for callers on other machines.
//!
//! A node without peers knows itself only as `127.0.0.1`, and so does an agent that connects over loopback. That address is
//! right for the node's proxy and for local programs, because the host's services may listen on loopback only. But a Prometheus
//! on another machine would scrape itself. So the records keep the address, and each answer depends on its caller.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, UdpSocket};

use super::{Registry, Snapshot};
use crate::{HostRecord, Record};

/// Documentation addresses (RFC 5737, RFC 3849), for which only a default route exists.
const UNROUTED_V4: Ipv4Addr = Ipv4Addr::new(203, 0, 113, 0);
const UNROUTED_V6: Ipv6Addr = Ipv6Addr::new(0x2001, 0xdb8, 0xffff, 0, 0, 0, 0, 0);

/// A snapshot in which this address of the machine stands for loopback.
pub(super) struct Translated {
    machine_address: Option<IpAddr>,
    snapshot: Snapshot,
}

impl Snapshot {
    /// It is kept, because DNS would otherwise sort the instances of a service again for each query.
    fn translated(&self, machine_address: Option<IpAddr>) -> Snapshot {
        let mut kept = self.for_other_machines.lock();
        if let Some(kept) = kept.as_ref().filter(|kept| kept.machine_address == machine_address) {
            return kept.snapshot.clone();
        }

        let mut snapshot = self.clone();
        snapshot.for_other_machines = Default::default();
        for host in self.loopback_hosts().map(|host| without_loopback(host, || machine_address)) {
            for instance in host.instances() {
                let record = Record::from(instance);
                snapshot.set(&record.id(), Some(record), true);
            }
            let record = Record::from(host);
            snapshot.set(&record.id(), Some(record), false);
        }
        *kept = Some(Translated { machine_address, snapshot: snapshot.clone() });
        snapshot
    }
}

impl Registry {
    /// All records, as a caller at this address needs them.
    pub fn snapshot_for(&self, caller: IpAddr) -> Snapshot {
        let snapshot = self.snapshot();
        self.translate_for(caller, &snapshot).unwrap_or(snapshot)
    }

    /// `snapshot` as a caller at this address needs it, or `None` if that is the same.
    pub(crate) fn translate_for(&self, caller: IpAddr, snapshot: &Snapshot) -> Option<Snapshot> {
        let differs = snapshot.has_loopback_hosts() && self.hides_loopback_from(caller);
        differs.then(|| snapshot.translated(default_route_address()))
    }

    /// One record, as a caller at this address needs it.
    pub fn record_for(&self, caller: IpAddr, record: Record) -> Record {
        match &record {
            Record::Host(host) if host.is_on_loopback() && self.hides_loopback_from(caller) => {
                without_loopback(host, default_route_address).into()
            }
            _ => record,
        }
    }

    /// Whether a caller at this address gets other records than the registry has.
    pub fn hides_loopback_from(&self, caller: IpAddr) -> bool {
        !caller.to_canonical().is_loopback()
            && self.0.snapshots.borrow().loopback_hosts().next().is_some()
            && self.is_cluster_on_this_machine()
            && !is_own_address(caller.to_canonical())
    }

    /// In a cluster of several machines, a loopback address may stand for any of them, so it cannot be replaced.
    fn is_cluster_on_this_machine(&self) -> bool {
        let own_address = match &self.0.cluster {
            Some(cluster) => cluster.store.address(),
            None => self.0.state.lock().link.as_ref().and_then(|link| link.local_address),
        };
        own_address.is_some_and(|address| address.to_canonical().is_loopback())
    }
}

/// The host with the address that its labels or its name give, or else with the machine's address.
fn without_loopback(host: &HostRecord, machine_address: impl FnOnce() -> Option<IpAddr>) -> HostRecord {
    let mut host = HostRecord { address: None, ..host.clone() };
    if host.ip().is_none() {
        host.address = machine_address();
    }
    host
}

/// The source address of the default route.
fn default_route_address() -> Option<IpAddr> {
    source_address(UNROUTED_V4.into()).or_else(|| source_address(UNROUTED_V6.into()))
}

/// A program that connects to an address of its own machine has that address as its source too.
fn is_own_address(address: IpAddr) -> bool {
    source_address(address) == Some(address)
}

/// The source address of packets to `target`. Connecting a UDP socket only consults the routing table, and sends nothing.
fn source_address(target: IpAddr) -> Option<IpAddr> {
    let any: IpAddr = if target.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
    let socket = UdpSocket::bind((any, 0)).ok()?;
    socket.connect((target, 9)).ok()?;
    Some(socket.local_addr().ok()?.ip())
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use crate::{Labels, Source};

    #[test]
    fn labels_come_before_the_default_route_and_the_name_comes_last() {
        for (labels, machine_address, expected) in [
            (&["ip:127.0.0.1", "public_ip4:192.0.2.1"][..], Some("10.0.0.1"), "127.0.0.1:25"),
            (&["public_ip4:192.0.2.1"], Some("10.0.0.1"), "192.0.2.1:25"),
            (&[], Some("10.0.0.1"), "10.0.0.1:25"),
            (&[], None, "web1:25"),
        ] {
            let labels = labels.iter().chain(&["service:smtp:25"]).map(|label| label.parse().unwrap());
            let host = HostRecord {
                name: "web1".parse().unwrap(),
                labels: Labels::try_new(labels).unwrap(),
                address: Some(Ipv4Addr::LOCALHOST.into()),
                source: Source::lobby(),
            };
            let shown = without_loopback(&host, || machine_address.map(|address| address.parse().unwrap()));
            assert_eq!(shown.instances()[0].address.to_string(), expected);
        }
    }
}
