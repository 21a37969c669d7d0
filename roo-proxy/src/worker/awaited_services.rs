//! The services whose agent has stopped. Their applications may still run, and be registered again in a moment.

use std::collections::HashMap;
use std::time::Duration;

use arc_swap::ArcSwap;
use tokio::time::Instant;

/// How long a stop is remembered. It exceeds any useful `replacement_timeout`.
const KEPT_FOR: Duration = Duration::from_secs(3600);

/// When the agent of each service last stopped.
#[derive(Default)]
pub(crate) struct AwaitedServices(ArcSwap<HashMap<String, Instant>>);

impl AwaitedServices {
    pub(crate) fn add(&self, services: &[String]) {
        let now = Instant::now();
        self.0.rcu(|known| {
            let mut stops = HashMap::clone(known);
            stops.retain(|_, stopped| now.duration_since(*stopped) < KEPT_FOR);
            stops.extend(services.iter().map(|service| (service.clone(), now)));
            stops
        });
    }

    /// Whether the service's agent has stopped less than `duration` ago.
    pub(crate) fn contains(&self, service: &str, duration: Duration) -> bool {
        self.0.load().get(service).is_some_and(|stopped| stopped.elapsed() < duration)
    }
}
