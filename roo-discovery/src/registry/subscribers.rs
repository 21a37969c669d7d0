//! Delivers changes and events to subscribers. Each has a bounded queue; one that fills it is dropped.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, OnceLock};

use serde::{Deserialize, Serialize};
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;

use super::snapshot::{Instances, Snapshot};
use super::table::{Cause, Change};
use crate::{Record, RecordId, ServiceName, State};

/// Notices that a subscriber may lag behind.
const QUEUE_MAX: usize = 1024;
/// The notices in all queues. Beyond that, the subscriber with the longest queue is dropped.
const QUEUED_BYTES_MAX: usize = 64 << 20;

/// A message from one client to the subscribers of some services.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Event {
    /// Chosen by the client.
    pub event_type: String,
    /// Any text.
    pub event_body: String,
    /// `None`: all subscribers.
    pub services: Option<BTreeSet<ServiceName>>,
}

impl Event {
    /// An event for the subscribers of `services`, or for all.
    pub fn new(event_type: String, event_body: String, services: Option<BTreeSet<ServiceName>>) -> Self {
        Self { event_type, event_body, services }
    }
}

/// What a subscriber wants to hear of.
#[derive(Clone)]
pub enum Interest {
    /// Every record and every event, to keep a copy of the registry.
    Everything,
    /// The instances and events of these services.
    Services(BTreeSet<ServiceName>),
}

/// One item of a subscription.
pub enum Notice {
    /// For [`Interest::Everything`]. Instances that follow from the labels of a host are left out.
    Changes(Vec<Change>),
    /// For [`Interest::Services`].
    Service {
        /// Why an instance takes requests no more. `None` if one is up or has changed.
        gone: Option<Cause>,
        /// The service.
        name: ServiceName,
        /// Its instances after the change.
        instances: Instances,
    },
    /// For both.
    Event(Arc<Event>),
}

/// A notice that subscribers of one kind share, so that it is encoded once.
pub struct Shared {
    notice: Notice,
    encoded: OnceLock<bytes::Bytes>,
    bytes: usize,
    queued_bytes: Arc<AtomicUsize>,
}

impl Shared {
    /// What has happened.
    pub fn notice(&self) -> &Notice {
        &self.notice
    }

    /// The notice as text. Only its first receiver calls `encode`.
    pub fn encoded(&self, encode: impl FnOnce() -> String) -> bytes::Bytes {
        self.encoded.get_or_init(|| encode().into()).clone()
    }

    fn new(notice: Notice, queued_bytes: &Arc<AtomicUsize>) -> Arc<Self> {
        // Twice, for the encoded copy.
        let bytes = 2 * notice.bytes();
        queued_bytes.fetch_add(bytes, Relaxed);
        Arc::new(Self { notice, encoded: OnceLock::new(), bytes, queued_bytes: queued_bytes.clone() })
    }
}

impl Drop for Shared {
    fn drop(&mut self) {
        self.queued_bytes.fetch_sub(self.bytes, Relaxed);
    }
}

impl Notice {
    /// An estimate of its size.
    fn bytes(&self) -> usize {
        const ITEM: usize = 16;
        match self {
            Self::Changes(changes) => changes
                .iter()
                .map(|change| change.outcome.as_ref().map_or(size_of::<Change>(), Record::footprint))
                .sum(),
            Self::Service { instances, .. } => ITEM * instances.0.size(),
            Self::Event(event) => {
                let services = event.services.iter().flatten().map(|service| ITEM + service.as_str().len());
                event.event_type.len() + event.event_body.len() + services.sum::<usize>()
            }
        }
    }
}

struct Subscriber {
    interest: Interest,
    queue: mpsc::Sender<Arc<Shared>>,
    overflow: CancellationToken,
}

#[derive(Default)]
pub(super) struct Subscribers {
    last_id: u64,
    queued_bytes: Arc<AtomicUsize>,
    all: BTreeMap<u64, Subscriber>,
    of_everything: BTreeSet<u64>,
    of_service: BTreeMap<ServiceName, BTreeSet<u64>>,
}

impl Subscribers {
    pub(super) fn add(&mut self, interest: Interest) -> (u64, mpsc::Receiver<Arc<Shared>>, CancellationToken) {
        self.last_id += 1;
        let (id, (queue, notices), overflow) = (self.last_id, mpsc::channel(QUEUE_MAX), CancellationToken::new());
        match &interest {
            Interest::Everything => drop(self.of_everything.insert(id)),
            Interest::Services(services) => {
                for service in services {
                    self.of_service.entry(service.clone()).or_default().insert(id);
                }
            }
        }
        self.all.insert(id, Subscriber { interest, queue, overflow: overflow.clone() });
        (id, notices, overflow)
    }

    pub(super) fn remove(&mut self, id: u64) {
        self.of_everything.remove(&id);
        let Some(Subscriber { interest: Interest::Services(services), .. }) = self.all.remove(&id) else { return };
        for service in services {
            if self.of_service.get_mut(&service).is_some_and(|ids| ids.remove(&id) && ids.is_empty()) {
                self.of_service.remove(&service);
            }
        }
    }

    /// Reports changes that happened together: once per service and kind of change.
    pub(super) fn changed(&self, mut changes: Vec<Change>, snapshot: &Snapshot) {
        let watched = changes.iter().filter_map(service_change).filter(|(name, _)| self.of_service.contains_key(*name));
        for (name, gone) in watched.collect::<BTreeSet<_>>() {
            let notice = Notice::Service { gone, name: name.clone(), instances: Instances(snapshot.of_service(name)) };
            self.send(self.of_service.get(name).into_iter().flatten(), notice);
        }
        changes.retain(|change| !change.is_derived);
        if !changes.is_empty() {
            self.send(&self.of_everything, Notice::Changes(changes));
        }
    }

    /// Sends the event once to each subscriber that it is for.
    pub(super) fn deliver(&self, event: Arc<Event>) {
        let ids: BTreeSet<&u64> = match &event.services {
            Some(services) => services.iter().filter_map(|service| self.of_service.get(service)).flatten().collect(),
            None => self.all.keys().filter(|id| !self.of_everything.contains(id)).collect(),
        };
        self.send(ids, Notice::Event(event.clone()));
        self.send(&self.of_everything, Notice::Event(event));
    }

    fn send<'a>(&self, ids: impl IntoIterator<Item = &'a u64>, notice: Notice) {
        if self.queued_bytes.load(Relaxed) > QUEUED_BYTES_MAX {
            self.drop_slowest();
        }
        let shared = Shared::new(notice, &self.queued_bytes);
        for subscriber in ids.into_iter().filter_map(|id| self.all.get(id)) {
            if !subscriber.overflow.is_cancelled() && subscriber.queue.try_send(shared.clone()).is_err() {
                subscriber.overflow.cancel();
            }
        }
    }

    /// Picks the same one again until it has disconnected, or another has fallen further behind.
    fn drop_slowest(&self) {
        let behind = self.all.values().filter(|subscriber| subscriber.queue.capacity() < QUEUE_MAX);
        if let Some(slowest) = behind.min_by_key(|subscriber| subscriber.queue.capacity()) {
            slowest.overflow.cancel();
        }
    }
}

/// What a change means to the subscribers of a service, who only see instances that are up.
fn service_change(change: &Change) -> Option<(&ServiceName, Option<Cause>)> {
    let RecordId::Instance(service, _) = &change.id else { return None };
    match &change.outcome {
        Ok(Record::Instance(instance)) if instance.state == State::Up => Some((service, None)),
        Ok(_) => change.was_up.then_some((service, Some(Cause::Deleted))),
        Err(cause) => change.was_up.then_some((service, Some(*cause))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn large_notices_drop_the_slowest_subscriber_before_its_queue_is_full() {
        let mut subscribers = Subscribers::default();
        let (_, _unread, slow) = subscribers.add(Interest::Everything);
        let (_, mut notices, fast) = subscribers.add(Interest::Everything);
        let event = Arc::new(Event { event_type: String::new(), event_body: "x".repeat(64 << 10), services: None });
        for _ in 0..QUEUE_MAX {
            subscribers.deliver(event.clone());
            assert!(notices.try_recv().is_ok());
            assert!(subscribers.queued_bytes.load(Relaxed) <= QUEUED_BYTES_MAX + (128 << 10));
        }
        assert!(slow.is_cancelled() && !fast.is_cancelled());
    }
}
