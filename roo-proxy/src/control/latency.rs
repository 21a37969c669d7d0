//! The latency of the instances of a service, as this proxy has measured it.

use std::collections::BTreeMap;
use std::time::Duration;

use super::Control;
use crate::services::LatencyLimits;
use crate::upstream::group::Member;
use crate::upstream::limits::LatencyLimit;

/// The latency of one instance.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct InstanceLatency {
    /// The highest limit that its last response exceeded.
    pub exceeded: Option<LatencyLimit>,
    /// The peak-weighted average as of its last response.
    pub average: Duration,
}

impl Control {
    /// The latency limits of a service.
    pub fn latency_limits(&self, service: &str) -> LatencyLimits {
        self.0.services.load().latency_limits(service)
    }

    /// The instances that have a measured latency, by service and address. Where routes differ, the worst counts.
    pub fn latencies(&self) -> BTreeMap<(String, String), InstanceLatency> {
        let (routes, dispatched) = (self.0.routes.load(), self.0.dispatch.entries());
        let mut all = BTreeMap::new();
        for entry in routes.entries_and_standbys().chain(&dispatched) {
            let group = entry.upstreams.group();
            for (key, latency) in group.iter().flat_map(|group| &group.members).filter_map(measured) {
                all.entry(key)
                    .and_modify(|worst: &mut InstanceLatency| *worst = latency.max(*worst))
                    .or_insert(latency);
            }
        }
        all
    }
}

fn measured(member: &Member) -> Option<((String, String), InstanceLatency)> {
    let instance = &member.instance;
    let latency = InstanceLatency { exceeded: instance.slowness.exceeded(), average: instance.latency.last()? };
    Some(((instance.upstream.service()?.to_owned(), instance.address.to_string()), latency))
}
