//! Bounds what handshakes for unknown names cost: one decision per name, a cache of refusals, and a rate limit.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use roo_proxy::DomainRequest;
use roo_route::HostName;
use tokio::sync::mpsc;
use tokio::time::Instant;

use super::CustomerDomains;
use super::ask::Outcome;
use crate::features::routes::domains::check_syntax;

const QUEUE_MAX: usize = 1024;
const NAMES_IN_FLIGHT_MAX: usize = 64;
const WAITERS_PER_NAME_MAX: usize = 32;
/// 20 names per second, and 100 at once.
const INTERVAL: Duration = Duration::from_millis(50);
const BURST: u32 = 100;
const REFUSED_FOR: Duration = Duration::from_mins(1);
const DEFERRED_FOR: Duration = Duration::from_secs(5);
/// Expired refusals are dropped at this size. The rate limit keeps the others far below it.
const CACHE_MAX: usize = 4096;

struct Gate {
    /// Names that are not asked about before this time.
    refused: HashMap<HostName, Instant>,
    /// When the token bucket is full again.
    full_at: Instant,
}

impl Gate {
    fn allows(&mut self, name: &HostName, now: Instant) -> bool {
        if check_syntax(name).is_err() || self.refused.get(name).is_some_and(|until| *until > now) {
            return false;
        }
        let full_at = self.full_at.max(now) + INTERVAL;
        if full_at > now + INTERVAL * BURST {
            metrics::counter!("roo_domain_asks_total", "result" => "limited").increment(1);
            return false;
        }
        self.full_at = full_at;
        true
    }

    fn remember(&mut self, name: HostName, outcome: Outcome, now: Instant) {
        if self.refused.len() >= CACHE_MAX {
            self.refused.retain(|_, until| *until > now);
        }
        match outcome {
            Outcome::Stored => self.refused.remove(&name),
            Outcome::Refused => self.refused.insert(name, now + REFUSED_FOR),
            Outcome::Deferred => self.refused.insert(name, now + DEFERRED_FOR),
        };
    }
}

/// Dropping a request lets its handshake go on.
pub(super) async fn run(domains: Arc<CustomerDomains>) {
    let (sender, mut requests) = mpsc::channel(QUEUE_MAX);
    domains.control.send_domain_requests_to(sender);
    let mut gate = Gate { refused: HashMap::new(), full_at: Instant::now() };
    let mut waiters = HashMap::<HostName, Vec<DomainRequest>>::new();
    let mut decisions = FuturesUnordered::new();
    loop {
        tokio::select! {
            Some(request) = requests.recv() => {
                let name = request.name().clone();
                if let Some(others) = waiters.get_mut(&name) {
                    others.extend((others.len() < WAITERS_PER_NAME_MAX).then_some(request));
                } else if waiters.len() < NAMES_IN_FLIGHT_MAX && gate.allows(&name, Instant::now()) {
                    waiters.insert(name.clone(), vec![request]);
                    decisions.push(domains.clone().admit(name.clone()).map(move |outcome| (name, outcome)).boxed());
                }
            }
            Some((name, outcome)) = decisions.next() => {
                waiters.remove::<HostName>(&name);
                gate.remember(name, outcome, Instant::now());
            }
            else => return,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invented_names_cost_a_bounded_number_of_questions_and_bounded_memory() {
        let start = Instant::now();
        let mut gate = Gate { refused: HashMap::new(), full_at: start };
        let name = |text: &str| HostName::parse(text).expect("a name");
        assert!(["localhost", "192.0.2.7", "a_b.example"].iter().all(|text| !gate.allows(&name(text), start)));
        let mut asked = 0;
        // 100 per second, for 1,000 s.
        for number in 0..100_000 {
            let (name, now) = (name(&format!("n{number}.example")), start + Duration::from_millis(10 * number));
            if gate.allows(&name, now) {
                asked += 1;
                gate.remember(name.clone(), Outcome::Refused, now);
                assert!(!gate.allows(&name, now + REFUSED_FOR / 2) && gate.refused.len() <= CACHE_MAX);
            }
        }
        assert!((20_000..=20_100).contains(&asked), "{asked}");
    }
}
