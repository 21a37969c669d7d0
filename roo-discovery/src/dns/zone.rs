//! The zone `roo.`: which names exist, and their records. Pure.

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};

use hickory_proto::rr::rdata::{NS, SOA, SRV};
use hickory_proto::rr::{Name, RData, Record, RecordType};

use super::shuffle::Shuffle;
use crate::registry::{Addresses, Group, Snapshot};
use crate::{Host, Instance};

/// Seconds that a resolver may cache any answer, including a negative one.
pub(super) const TTL: u32 = 1;

/// The data that queries are answered from.
pub(super) struct Zone<'a> {
    /// The records as the client needs them.
    pub(super) snapshot: &'a Snapshot,
    /// The records as the proxy has them. It checks a labelled instance on loopback, while the client gets the machine's address.
    pub(super) checked: &'a Snapshot,
    /// Addresses that the proxy's health checks have taken out.
    pub(super) unhealthy: &'a BTreeSet<SocketAddr>,
    /// Until the cluster's records are loaded, a missing name may still exist.
    pub(super) is_loaded: bool,
}

/// Each record is built when it is taken.
pub(super) type Records<'a> = Box<dyn Iterator<Item = RData> + 'a>;

/// The result of a query.
pub(super) enum Lookup<'a> {
    /// The name exists. It may have no records of the type.
    Found(Records<'a>),
    NoSuchName,
    OutsideZone,
}

impl Zone<'_> {
    /// For a service, the records come in random order, because most clients use the first.
    pub(super) fn lookup(&self, name: &Name, kind: RecordType) -> Lookup<'_> {
        let labels: Vec<String> =
            name.iter().map(|label| String::from_utf8_lossy(label).to_ascii_lowercase()).collect();
        let labels: Vec<&str> = labels.iter().map(String::as_str).collect();
        let records = match labels.as_slice() {
            ["roo"] => Some(vec![soa_data(), RData::NS(NS(constant_name("roo.")))]),
            ["service" | "node" | "addr", "roo"] | ["_tcp", "service", "roo"] => Some(Vec::new()),
            [service, "service", "roo"] => return self.service(service, kind),
            // The form of RFC 2782.
            [service, "_tcp", "service", "roo"] => {
                let Some(service) = service.strip_prefix('_') else { return Lookup::NoSuchName };
                let has_records = matches!(kind, RecordType::SRV | RecordType::ANY);
                return self.service(service, if has_records { RecordType::SRV } else { RecordType::NULL });
            }
            [address, "addr", "roo"] => parse_address(address).map(|ip| vec![address_data(ip)]),
            [host @ .., "node", "roo"] => self.host(&host.join(".")),
            [.., "roo"] => None,
            _ => return Lookup::OutsideZone,
        };
        let Some(mut records) = records else { return Lookup::NoSuchName };
        records.retain(|data| kind == RecordType::ANY || data.record_type() == kind);
        Lookup::Found(Box::new(records.into_iter()))
    }

    fn service(&self, service: &str, kind: RecordType) -> Lookup<'_> {
        let Some(addresses) = self.snapshot.addresses(service) else { return Lookup::NoSuchName };
        if kind != RecordType::SRV {
            return Lookup::Found(Box::new(self.healthy_ips(addresses, kind).map(address_data)));
        }

        let groups = &addresses.by_host_and_port;
        let healthy = Shuffle::new(groups.len()).filter_map(move |index| self.healthy_instance(&groups[index]));
        Lookup::Found(Box::new(healthy.filter_map(srv_data)))
    }

    /// The addresses that answer a query of this type, in random order.
    pub(super) fn healthy_ips(&self, addresses: &Addresses, kind: RecordType) -> impl Iterator<Item = IpAddr> {
        let range = match kind {
            RecordType::A => 0..addresses.ipv6_start,
            RecordType::AAAA => addresses.ipv6_start..addresses.ips.len(),
            RecordType::ANY => 0..addresses.ips.len(),
            _ => 0..0,
        };
        let ips = &addresses.ips[range.clone()];
        let groups = &addresses.by_ip[range];

        let are_all_healthy = self.unhealthy.is_empty();
        let is_healthy = move |index: &usize| are_all_healthy || self.healthy_instance(&groups[*index]).is_some();
        Shuffle::new(ips.len()).filter(is_healthy).map(move |index| ips[index])
    }

    fn healthy_instance<'g>(&self, group: &'g Group) -> Option<&'g Instance> {
        group.iter().map(|instance| &**instance).rfind(|instance| self.is_healthy(instance))
    }

    fn is_healthy(&self, instance: &Instance) -> bool {
        if self.unhealthy.is_empty() {
            return true;
        }

        let address = self.checked.address_of(instance);
        match address.host {
            Host::Ip(ip) => !self.unhealthy.contains(&SocketAddr::new(ip.to_canonical(), address.port)),
            Host::Name(_) => true,
        }
    }

    fn host(&self, name: &str) -> Option<Vec<RData>> {
        if let Some(host) = self.snapshot.host(name) {
            // A dual-stack host names its other address in one of these labels.
            let labelled = ["public_ip4", "public_ip6"].into_iter().filter_map(|name| host.value(name)?.parse().ok());
            let mut addresses: Vec<IpAddr> = host.ip().into_iter().chain(labelled).collect();
            addresses.sort_by_key(IpAddr::is_ipv6);
            addresses.dedup_by_key(|ip| ip.is_ipv6());
            return Some(addresses.into_iter().map(address_data).collect());
        }
        // `example.node.roo` exists if `web.example.node.roo` does (RFC 8020).
        let suffix = format!(".{name}");
        self.snapshot.hosts().any(|host| host.name.as_str().to_ascii_lowercase().ends_with(&suffix)).then(Vec::new)
    }
}

/// The record that accompanies a negative answer (RFC 2308).
pub(super) fn soa() -> Record {
    Record::from_rdata(constant_name("roo."), TTL, soa_data())
}

/// The address of the target of an SRV record, if it is in this zone.
pub(super) fn address_of(target: &Name) -> Option<RData> {
    parse_address(target.to_ascii().strip_suffix(".addr.roo.")?).map(address_data)
}

fn soa_data() -> RData {
    // There are no zone transfers, so the serial and the timers for secondaries have no effect.
    RData::SOA(SOA::new(constant_name("roo."), constant_name("hostmaster.roo."), 1, 3600, 600, 86400, TTL))
}

fn constant_name(text: &'static str) -> Name {
    Name::from_ascii(text).expect("the constant is a valid name")
}

/// An SRV target must be a name, so an IP address becomes one below `addr.roo`.
fn srv_data(instance: &Instance) -> Option<RData> {
    let target = match &instance.address.host {
        Host::Ip(ip) => format!("{}.addr.roo", address_label(ip.to_canonical())),
        Host::Name(name) => name.trim_end_matches('.').to_owned(),
    };
    let target = Name::from_labels(target.split('.').map(str::as_bytes)).ok()?;
    Some(RData::SRV(SRV::new(1, instance.weight.get(), instance.address.port, target)))
}

fn address_data(ip: IpAddr) -> RData {
    match ip {
        IpAddr::V4(ip) => RData::A(ip.into()),
        IpAddr::V6(ip) => RData::AAAA(ip.into()),
    }
}

/// `10-0-0-7` or `2001-db8-0-0-0-0-0-7`.
fn address_label(ip: IpAddr) -> String {
    match ip {
        IpAddr::V4(ip) => ip.octets().map(|octet| octet.to_string()).join("-"),
        IpAddr::V6(ip) => ip.segments().map(|segment| format!("{segment:x}")).join("-"),
    }
}

fn parse_address(label: &str) -> Option<IpAddr> {
    label.replace('-', ".").parse().or_else(|_| label.replace('-', ":").parse()).ok()
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    fn register(snapshot: &mut Snapshot, id: usize, address: &str) {
        let text = format!(r#"{{"version":1,"service":"shop","id":"i{id}","address":"{address}","source":"api"}}"#);
        let record = crate::Record::from(Instance::parse(text.as_bytes()).unwrap());
        snapshot.set(&record.id(), Some(record), false);
    }

    /// How many records are built. They must differ.
    fn count(snapshot: &Snapshot, kind: RecordType, records_max: usize) -> usize {
        let unhealthy = BTreeSet::from(["10.0.0.1:80".parse().unwrap()]);
        let zone = Zone { snapshot, checked: snapshot, unhealthy: &unhealthy, is_loaded: true };
        let Lookup::Found(records) = zone.service("shop", kind) else { panic!("no such service") };
        let records: Vec<RData> = records.take(records_max).collect();
        assert_eq!(records.iter().map(ToString::to_string).collect::<BTreeSet<_>>().len(), records.len());
        records.len()
    }

    #[test]
    fn an_answer_builds_only_the_records_that_it_needs() {
        let mut snapshot = Snapshot::default();
        for id in 0..1000 {
            register(&mut snapshot, id, &format!("10.0.{}.{}:80", id / 250, id % 250));
        }
        register(&mut snapshot, 1000, "10.0.0.2:81");

        assert_eq!(count(&snapshot, RecordType::A, 33), 33);
        assert_eq!(count(&snapshot, RecordType::A, 2000), 999);
        assert_eq!(count(&snapshot, RecordType::SRV, 2000), 1000);
        assert_eq!(count(&snapshot, RecordType::AAAA, 33), 0);

        let before = snapshot.clone();
        assert!(std::ptr::eq(before.addresses("shop").unwrap(), snapshot.addresses("shop").unwrap()));
        register(&mut snapshot, 1001, "[fd00::1]:80");
        assert_eq!(count(&snapshot, RecordType::AAAA, 33), 1);
        assert_eq!(count(&before, RecordType::AAAA, 33), 0);
    }
}
