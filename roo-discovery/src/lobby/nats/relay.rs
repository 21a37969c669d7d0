//! Decides which hosts of the cluster this node announces on the bus. Pure.
//!
//! Hosts that joined the cluster without NATS need somebody to speak for them. Every node with `--nats-url` is a
//! candidate, and stays silent about a host while it hears that host itself or a relay with a lower ID. Hosts that
//! were learned from the bus are never relayed, so there are no loops.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use super::envelope::Kind;
use crate::{HostName, HostRecord};

/// After this many keep-alive intervals of silence, another relay takes over.
const MISSED_KEEP_ALIVES: u32 = 3;

pub(super) struct Relay {
    pub(super) id: u32,
    silence_max: Duration,
    hosts: BTreeMap<HostName, Publisher>,
}

/// The process that publishes a host's announcements.
enum Publisher {
    /// This node, which last sent this record.
    This(Arc<HostRecord>),
    /// The host or another relay, last heard at this time.
    Other(Instant),
}

impl Relay {
    pub(super) fn new(id: u32, keep_alive: Duration) -> Self {
        Self { id, silence_max: keep_alive.saturating_mul(MISSED_KEEP_ALIVES), hosts: BTreeMap::new() }
    }

    /// Notes a message about a host of the cluster, sent by the relay `from` or by the host itself.
    pub(super) fn heard(&mut self, name: &HostName, from: Option<u32>, now: Instant) {
        if from.is_none_or(|id| id < self.id) {
            self.hosts.insert(name.clone(), Publisher::Other(now));
        }
    }

    /// The messages to send, given the hosts of the cluster. Unchanged hosts are repeated only for a keep-alive.
    pub(super) fn step<'a>(
        &mut self,
        hosts: impl Iterator<Item = &'a Arc<HostRecord>>,
        is_keep_alive: bool,
        now: Instant,
    ) -> Vec<(Kind, Arc<HostRecord>)> {
        let mut gone = std::mem::take(&mut self.hosts);
        let mut messages = Vec::new();
        for host in hosts {
            let publisher = match gone.remove(&host.name) {
                Some(Publisher::Other(heard)) if now.duration_since(heard) < self.silence_max => {
                    Publisher::Other(heard)
                }
                Some(Publisher::This(sent)) if sent == *host && !is_keep_alive => Publisher::This(sent),
                _ => {
                    messages.push((Kind::Hi, host.clone()));
                    Publisher::This(host.clone())
                }
            };
            self.hosts.insert(host.name.clone(), publisher);
        }
        for publisher in gone.into_values() {
            if let Publisher::This(sent) = publisher {
                messages.push((Kind::Goodbye, sent));
            }
        }
        messages
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use crate::{Labels, Source};

    const KEEP_ALIVE: Duration = Duration::from_secs(5);

    fn host(label: &str) -> Arc<HostRecord> {
        let labels = Labels::try_new([label.parse().unwrap()]).unwrap();
        Arc::new(HostRecord { name: "web".parse().unwrap(), labels, address: None, source: Source::lobby() })
    }

    fn sent(relay: &mut Relay, host: Option<&Arc<HostRecord>>, is_keep_alive: bool, now: Instant) -> Vec<Kind> {
        relay.step(host.into_iter(), is_keep_alive, now).into_iter().map(|(kind, _)| kind).collect()
    }

    #[test]
    fn a_host_is_announced_when_it_changes_and_gets_one_goodbye() {
        let (mut relay, now) = (Relay::new(5, KEEP_ALIVE), Instant::now());
        assert_eq!(sent(&mut relay, Some(&host("a")), false, now), [Kind::Hi]);
        assert_eq!(sent(&mut relay, Some(&host("a")), false, now), []);
        assert_eq!(sent(&mut relay, Some(&host("a")), true, now), [Kind::Hi]);
        assert_eq!(sent(&mut relay, Some(&host("b")), false, now), [Kind::Hi]);
        assert_eq!(sent(&mut relay, None, false, now), [Kind::Goodbye]);
        assert_eq!(sent(&mut relay, None, true, now), []);
    }

    #[test]
    fn the_host_and_lower_relays_take_precedence_until_they_fall_silent() {
        let (web, now) = (host("a"), Instant::now());
        for (from, expected) in [(None, &[][..]), (Some(4), &[]), (Some(6), &[Kind::Hi])] {
            let mut relay = Relay::new(5, KEEP_ALIVE);
            relay.heard(&web.name, from, now);
            assert_eq!(sent(&mut relay, Some(&web), true, now + KEEP_ALIVE), expected, "{from:?}");
            assert_eq!(sent(&mut relay, Some(&web), true, now + KEEP_ALIVE * 3), [Kind::Hi], "{from:?}");
        }
    }

    #[test]
    fn a_silent_relay_sends_no_goodbye() {
        let (mut relay, web, now) = (Relay::new(5, KEEP_ALIVE), host("a"), Instant::now());
        assert_eq!(sent(&mut relay, Some(&web), true, now), [Kind::Hi]);
        relay.heard(&web.name, None, now);
        assert_eq!(sent(&mut relay, None, true, now), []);
    }
}
