//! The zone `roo.`: which names exist, and their records. Pure.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};

use hickory_proto::rr::rdata::{NS, SOA, SRV};
use hickory_proto::rr::{Name, RData, Record, RecordType};

use crate::registry::Snapshot;
use crate::{Host, Instance};

/// Seconds that a resolver may cache any answer, including a negative one.
const TTL: u32 = 1;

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

/// The result of a query.
pub(super) enum Lookup {
    /// The name exists. It may have no records of the type.
    Found(Vec<RData>),
    NoSuchName,
    OutsideZone,
}

impl Zone<'_> {
    pub(super) fn lookup(&self, name: &Name, kind: RecordType) -> Lookup {
        let labels: Vec<String> =
            name.iter().map(|label| String::from_utf8_lossy(label).to_ascii_lowercase()).collect();
        let labels: Vec<&str> = labels.iter().map(String::as_str).collect();
        let records = match labels.as_slice() {
            ["roo"] => Some(vec![soa_data(), RData::NS(NS(constant_name("roo.")))]),
            ["service" | "node" | "addr", "roo"] | ["_tcp", "service", "roo"] => Some(Vec::new()),
            [service, "service", "roo"] => self.service(service, kind),
            // The form of RFC 2782.
            [service, "_tcp", "service", "roo"] => {
                service.strip_prefix('_').and_then(|service| self.service(service, RecordType::SRV))
            }
            [address, "addr", "roo"] => parse_address(address).map(|ip| vec![address_data(ip)]),
            [host @ .., "node", "roo"] => self.host(&host.join(".")),
            [.., "roo"] => None,
            _ => return Lookup::OutsideZone,
        };
        let Some(mut records) = records else { return Lookup::NoSuchName };
        records.retain(|data| kind == RecordType::ANY || data.record_type() == kind);
        Lookup::Found(records)
    }

    fn service(&self, service: &str, kind: RecordType) -> Option<Vec<RData>> {
        self.snapshot.instances(service).next()?;
        let healthy = self.snapshot.up(service).filter(|instance| self.is_healthy(instance));
        Some(if kind == RecordType::SRV {
            let unique: BTreeMap<_, _> = healthy.map(|instance| (&instance.address, instance)).collect();
            unique.into_values().filter_map(|instance| srv_data(instance)).collect()
        } else {
            let unique: BTreeSet<IpAddr> = healthy.filter_map(|instance| ip(instance)).collect();
            unique.into_iter().map(address_data).collect()
        })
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

pub(super) fn record(name: Name, data: RData) -> Record {
    Record::from_rdata(name, TTL, data)
}

/// The record that accompanies a negative answer (RFC 2308).
pub(super) fn soa() -> Record {
    record(constant_name("roo."), soa_data())
}

/// The address of the target of an SRV record, if it is in this zone.
pub(super) fn glue(data: &RData) -> Option<Record> {
    let RData::SRV(srv) = data else { return None };
    let name = srv.target.to_ascii();
    let ip = parse_address(name.strip_suffix(".addr.roo.")?)?;
    Some(record(srv.target.clone(), address_data(ip)))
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

fn ip(instance: &Instance) -> Option<IpAddr> {
    match instance.address.host {
        Host::Ip(ip) => Some(ip.to_canonical()),
        Host::Name(_) => None,
    }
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
