//! The latency limits of services, from the metadata of their instances.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use roo_discovery::{Instance, Metadata};
use roo_proxy::LatencyLimits;

use crate::input::duration;

const SOFT: &str = "latency.soft";
const HARD: &str = "latency.hard";

/// The limits of each service. If its instances disagree, the most lenient value counts. A limit of 0 is none.
pub(crate) fn by_service<'a>(
    instances: impl Iterator<Item = &'a Arc<Instance>>,
    defaults: LatencyLimits,
) -> Vec<(String, LatencyLimits)> {
    let mut services: BTreeMap<&str, [Option<Duration>; 2]> = BTreeMap::new();
    for instance in instances {
        let highest = services.entry(instance.service.as_str()).or_default();
        for (highest, name) in highest.iter_mut().zip([SOFT, HARD]) {
            let own = limit(&instance.metadata, name).ok().flatten();
            *highest = own.map(|own| if own.is_zero() { Duration::MAX } else { own }).max(*highest);
        }
    }
    let or = |own: Option<Duration>, default| own.or(default).filter(|limit| *limit != Duration::MAX);
    let limits = |[soft, hard]: [_; 2]| LatencyLimits { soft: or(soft, defaults.soft), hard: or(hard, defaults.hard) };
    services.into_iter().map(|(name, own)| (name.to_owned(), limits(own))).collect()
}

/// Refuses metadata with a limit that is no duration.
pub(crate) fn check(metadata: &Metadata) -> Result<(), String> {
    [SOFT, HARD].into_iter().try_for_each(|name| limit(metadata, name).map(drop))
}

/// The label's own name is accepted too.
fn limit(metadata: &Metadata, name: &str) -> Result<Option<Duration>, String> {
    let text = metadata.value(name).or_else(|| metadata.value(&format!("roo.{name}")));
    text.map(duration).transpose().map_err(|error| format!("the metadata `{name}`: {error}"))
}
