//! The released types of `roo-discovery`.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use roo_discovery::gossip::Config;
use roo_discovery::lobby::targets::TargetGroup;
use roo_discovery::lobby::*;
use roo_discovery::registry::*;
use roo_discovery::*;
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;

released! {
    struct Address { host: Host, port: u16 }
    enum AddressError {
        PortMissing { text: String }, Port { port: String }, Host { host: String }, Nowhere { ip: IpAddr },
        Service { host: String },
    }
    enum Host { Ip(IpAddr), Name(Box<str>) }
    struct HostRecord { name: HostName, labels: Labels, address: Option<IpAddr>, source: Source }
    struct Instance {
        service: ServiceName, id: InstanceId, address: Address, node: Option<NodeName>, source: Source, state: State,
        weight: Weight, metadata: Metadata, ttl: Option<Duration>,
    }
    struct LabelsError { count: usize }
    enum MetadataError { TooMany { count: usize }, Name { name: String }, Value { name: String } }
    struct NameError { text: String, what: &'static str, rule: &'static str }
    struct Node { name: NodeName, host: Host }
    enum Record { Host(Arc<HostRecord>), Instance(Arc<Instance>) }
    enum RecordError { TooLong { bytes: usize }, Version { version: u32 }, Malformed { fault: String } }
    enum RecordId { Host(HostName), Instance(ServiceName, InstanceId) }
    enum State { Up, Stopping }
    struct WeightError { number: u64 }
}

extensible! {
    enum Audience { Nobody, ClusterIfLabelled, Cluster }
    enum Cause { Deleted, Expired }
    struct Change { id: RecordId, outcome: Result<Record, Cause> }
    struct Config {
        key: String, listen: SocketAddr, fanout: usize, interval: Option<Duration>, seeds: Vec<String>,
        advertise: Option<IpAddr>, requires_tls: bool,
    }
    enum Edit { Add(Vec<Label>), Remove(Vec<Label>) }
    enum EditError { Limit(String), File(String) }
    struct Event { event_type: String, event_body: String, services: Option<BTreeSet<ServiceName>> }
    enum Interest { Everything, Services(BTreeSet<ServiceName>) }
    struct Leadership { node: u64, leader: u64 }
    enum Notice {
        Changes(Vec<Change>), Service { gone: Option<Cause>, name: ServiceName, instances: Instances },
        Event(Arc<Event>),
    }
    struct Packet { hostname: &str, labels: Vec<&str>, last_check: i64 }
    enum RegistryError {
        TooMany, TooManyLabels, HeardTooLarge, StoreFull { bytes: usize, max: usize }, Store(StoreError),
    }
    struct Scopes { read: Option<Vec<String>>, write: Option<Vec<String>> }
    struct Subscription { notices: mpsc::Receiver<Arc<Shared>>, overflow: CancellationToken }
    struct TargetGroup { targets: Vec<String>, labels: BTreeMap<String, String> }
}
