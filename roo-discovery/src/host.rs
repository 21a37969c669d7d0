//! Hosts with their labels, and the mapping between labels and instances.

use std::collections::BTreeSet;
use std::fmt;
use std::net::IpAddr;
use std::ops::Deref;

use serde::{Deserialize, Deserializer, Serialize, de};

use crate::address::{Address, Host};
use crate::instance::Instance;
use crate::names::{HostName, InstanceId, Label, ServiceName, Source};

/// A machine that announces itself.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HostRecord {
    /// Unique among all hosts.
    pub name: HostName,
    /// A label `service:NAME[:PORT]` makes the host an instance of that service.
    #[serde(default)]
    pub labels: Labels,
    /// The address from which the host reaches the cluster, if that is known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub address: Option<IpAddr>,
    /// How it was announced.
    pub source: Source,
}

impl HostRecord {
    /// The value of the first label `name:VALUE`.
    pub fn value(&self, name: &str) -> Option<&str> {
        self.labels.iter().find_map(|label| label.as_str().strip_prefix(name)?.strip_prefix(':'))
    }

    /// The first IP address among the label `ip`, [`address`](Self::address), the labels `public_ip4` and `public_ip6`, and
    /// the name.
    pub fn ip(&self) -> Option<IpAddr> {
        let parse = |text: &str| match text.parse() {
            Ok(Host::Ip(ip)) => Some(ip),
            _ => None,
        };
        let label = |name| self.value(name).and_then(parse);
        let public = || label("public_ip4").or_else(|| label("public_ip6"));
        label("ip").or(self.address).or_else(public).or_else(|| parse(self.name.as_str()))
    }

    /// Whether the host reaches the cluster over loopback.
    pub(crate) fn is_on_loopback(&self) -> bool {
        self.address.is_some_and(|address| address.to_canonical().is_loopback())
    }

    /// One instance per label `service:NAME[:PORT]`. A label with an invalid name or port is only text.
    ///
    /// `service:NAME` has port 80, unless another label gives the service a port.
    pub fn instances(&self) -> Vec<Instance> {
        let Some(host) = self.ip().map(Host::Ip).or_else(|| self.name.as_str().parse().ok()) else { return Vec::new() };
        let services: BTreeSet<_> = self.labels.iter().filter_map(service_of).collect();
        let with_port: BTreeSet<_> = services.iter().filter(|(_, port)| port.is_some()).map(|(name, _)| name).collect();
        let instance = |(service, port): &(ServiceName, Option<u16>)| {
            let port = port.unwrap_or(DEFAULT_PORT);
            let id = InstanceId::at(&Source::lobby(), self.name.as_str(), port);
            let instance =
                Instance::new(service.clone(), id, Address { host: host.clone(), port }, self.source.clone());
            Instance { node: self.name.as_str().parse().ok(), ..instance }
        };
        services.iter().filter(|(service, port)| port.is_some() || !with_port.contains(service)).map(instance).collect()
    }

    /// The instance as a host named by its address, with the labels `service:NAME` and `service:NAME:PORT`.
    pub(crate) fn of_instance(instance: &Instance) -> Option<HostRecord> {
        let Instance { service, address: Address { host, port }, source, .. } = instance;
        let labels = [format!("service:{service}"), format!("service:{service}:{port}")];
        let labels = Labels(labels.iter().filter_map(|label| label.parse().ok()).collect());
        Some(HostRecord { name: host.to_string().parse().ok()?, labels, address: None, source: source.clone() })
    }
}

/// Whether the label starts like that of a service, but is only text.
pub(crate) fn is_invalid_service(label: &Label) -> bool {
    label.as_str().starts_with("service:") && service_of(label).is_none()
}

fn service_of(label: &Label) -> Option<(ServiceName, Option<u16>)> {
    let value = label.as_str().strip_prefix("service:")?;
    match value.split_once(':') {
        Some((name, port)) => Some((name.parse().ok()?, Some(port.parse().ok().filter(|port| *port > 0)?))),
        None => Some((value.parse().ok()?, None)),
    }
}

/// The labels of a host, sorted and unique.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Labels(Vec<Label>);

impl Labels {
    /// Sorts the labels and removes duplicates.
    ///
    /// # Errors
    /// If more than 256 remain.
    pub fn try_new(labels: impl IntoIterator<Item = Label>) -> Result<Labels, LabelsError> {
        let labels = Labels::unbounded(labels);
        if labels.len() > LABELS_MAX { Err(LabelsError { count: labels.len() }) } else { Ok(labels) }
    }

    /// As [`try_new`](Self::try_new) without the limit, for a host that is only displayed.
    pub(crate) fn unbounded(labels: impl IntoIterator<Item = Label>) -> Labels {
        Labels(labels.into_iter().collect::<BTreeSet<_>>().into_iter().collect())
    }
}

impl Deref for Labels {
    type Target = [Label];

    fn deref(&self) -> &[Label] {
        &self.0
    }
}

impl TryFrom<Vec<Label>> for Labels {
    type Error = LabelsError;

    fn try_from(labels: Vec<Label>) -> Result<Labels, LabelsError> {
        Labels::try_new(labels)
    }
}

/// Stops at the first label past the limit, so that a long list takes no memory.
impl<'de> Deserialize<'de> for Labels {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Labels, D::Error> {
        deserializer.deserialize_seq(LabelsVisitor)
    }
}

struct LabelsVisitor;

impl<'de> de::Visitor<'de> for LabelsVisitor {
    type Value = Labels;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a sequence")
    }

    fn visit_seq<A: de::SeqAccess<'de>>(self, mut items: A) -> Result<Labels, A::Error> {
        let mut labels = BTreeSet::new();
        while let Some(label) = items.next_element::<Label>()? {
            if labels.insert(label) && labels.len() > LABELS_MAX {
                return Err(de::Error::custom(format_args!("the host has more than {LABELS_MAX} labels; remove some")));
            }
        }
        Ok(Labels(labels.into_iter().collect()))
    }
}

/// A host has too many labels.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the host would have {count} labels, but the limit is {LABELS_MAX}; remove some")]
pub struct LabelsError {
    /// The number of different labels.
    pub count: usize,
}

const LABELS_MAX: usize = 256;
const DEFAULT_PORT: u16 = 80;

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    fn host(name: &str, labels: &[&str], address: Option<&str>) -> HostRecord {
        let labels = Labels::try_new(labels.iter().map(|label| label.parse().unwrap())).unwrap();
        let address = address.map(|address| address.parse().unwrap());
        HostRecord { name: name.parse().unwrap(), labels, address, source: Source::lobby() }
    }

    fn instances(host: &HostRecord) -> Vec<String> {
        host.instances().iter().map(|instance| format!("{} {}", instance.service, instance.address)).collect()
    }

    #[test]
    fn service_labels_give_instances() {
        let labels = ["service:web", "service:db", "service:db:5432", "service:a b", "service:x:0", "role:web"];
        assert_eq!(instances(&host("m.example", &labels, None)), ["db m.example:5432", "web m.example:80"]);
        assert_eq!(instances(&host(&"a.".repeat(120), &["service:web"], None)).len(), 1, "a long name is hashed");
    }

    #[test]
    fn the_address_comes_from_the_ip_label_the_connection_or_a_public_label() {
        for (labels, address, expected) in [
            (&["ip:fd00::1", "public_ip4:1.2.3.4"][..], Some("10.0.0.1"), Some("fd00::1")),
            (&["public_ip4:1.2.3.4"], Some("10.0.0.1"), Some("10.0.0.1")),
            (&["ip:0.0.0.0", "public_ip4:1", "public_ip6:2a03::1"], None, Some("2a03::1")),
            (&[], None, None),
        ] {
            assert_eq!(host("m", labels, address).ip().map(|ip| ip.to_string()).as_deref(), expected, "{labels:?}");
        }
    }

    #[test]
    fn an_instance_maps_to_a_host_and_back() {
        let instance = &host("m", &["service:db:5432", "ip:fd00::1"], None).instances()[0];
        let shown = HostRecord::of_instance(instance).unwrap();
        assert_eq!(shown, host("fd00::1", &["service:db", "service:db:5432"], None));
        assert_eq!(instances(&shown), ["db [fd00::1]:5432"]);
    }

    #[test]
    fn labels_are_bounded() {
        for text in ["", " ", "a\nb", &"a".repeat(513)] {
            assert!(text.parse::<Label>().is_err(), "{text:?}");
        }
        let many = |count| Labels::try_new((0..count).map(|n: usize| n.to_string().parse().unwrap()));
        assert_eq!((many(256).is_ok(), many(257)), (true, Err(LabelsError { count: 257 })));
    }

    #[test]
    fn parsing_stops_at_the_first_label_past_the_limit() {
        let list = |count| (0..count).map(|n| format!(r#""{n}","{n}""#)).collect::<Vec<_>>().join(",");
        assert_eq!(serde_json::from_str::<Labels>(&format!("[{}]", list(256))).unwrap().len(), 256);
        let error = serde_json::from_str::<Labels>(&format!("[{}, not read", list(257))).unwrap_err();
        assert!(error.to_string().contains("more than 256 labels"), "{error}");
    }
}
