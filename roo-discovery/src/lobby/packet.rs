//! Lobby's discovery packet: a host as its API, its bus and the callback show it.

use std::sync::Arc;

use schemars::JsonSchema;
use serde::Serialize;

use crate::registry::Registry;
use crate::{HostRecord, Label, RecordId};

/// One host.
#[derive(Serialize, JsonSchema)]
#[schemars(rename = "Host")]
pub struct Packet<'a> {
    /// Its name.
    pub hostname: &'a str,
    /// Its labels, sorted.
    pub labels: Vec<&'a str>,
    /// When the host was last seen, in Unix seconds.
    pub last_check: i64,
}

impl<'a> Packet<'a> {
    /// A host that is known to be alive now.
    pub fn alive(host: &'a HostRecord) -> Self {
        Self::seen_at(host, jiff::Timestamp::now().as_second())
    }

    /// Hosts of the registry.
    pub fn list(hosts: &'a [Arc<HostRecord>], registry: &Registry) -> Vec<Self> {
        hosts.iter().map(|host| Self::seen_at(host, registry.last_seen(&RecordId::Host(host.name.clone())))).collect()
    }

    fn seen_at(host: &'a HostRecord, last_check: i64) -> Self {
        Self { hostname: host.name.as_str(), labels: host.labels.iter().map(Label::as_str).collect(), last_check }
    }
}
