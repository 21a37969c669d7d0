//! The latency fields of an instance. Only services with a latency limit have them.

use std::collections::BTreeMap;
use std::time::Duration;

use roo_discovery::Instance;
use roo_proxy::{Control, InstanceLatency, LatencyLimits};

use crate::features::discovery::model::Latency;
use crate::model::name_of;

/// The limits of one service, and what this node has measured.
pub(crate) struct Latencies {
    limits: LatencyLimits,
    measured: BTreeMap<(String, String), InstanceLatency>,
}

impl Latencies {
    pub(crate) fn of(control: &Control, service: &str) -> Self {
        let limits = control.latency_limits(service);
        Self { limits, measured: if limits.is_set() { control.latencies() } else { BTreeMap::new() } }
    }

    pub(crate) fn of_instance(&self, instance: &Instance) -> Option<Latency> {
        let measured = self.measured.get(&(instance.service.to_string(), instance.address.to_string()));
        self.limits.is_set().then(|| Latency {
            latency: measured.map(|measured| milliseconds(measured.average)),
            latency_over: measured.and_then(|measured| measured.exceeded).map(name_of),
            latency_soft: self.limits.soft.map(milliseconds),
            latency_hard: self.limits.hard.map(milliseconds),
        })
    }
}

fn milliseconds(time: Duration) -> String {
    format!("{}ms", time.as_micros().div_ceil(1000))
}
