//! Requests to the prober, which connects to instances that are not ready.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;

use parking_lot::Mutex;
use roo_route::{RuleKey, Transport};
use serde::{Deserialize, Serialize};
use tokio::sync::{Notify, oneshot};

use crate::router::Entry;
use crate::upstream::evidence::RequestFailure;

pub(crate) enum ProbeRequest {
    /// Connect to the rule's instances until they are ready.
    Watch(RuleKey),
    /// Connect to the tasks that are new in the service table.
    Services,
    /// Connect once to instances of these routes, and then watch them. The sender is dropped afterwards.
    Connect(Vec<Arc<Entry>>, ProbeScope, oneshot::Sender<()>),
    /// Request `/` from the route's upstream for as long as the route needs checks.
    Check(Arc<Entry>),
    /// Request `/` once, and reply with the result. `None` if the route cannot be checked.
    CheckOnce(Arc<Entry>, oneshot::Sender<Option<Result<(), RequestFailure>>>),
    /// Reply whether the route has an instance that can take a request now, or why not. With `true`, the connection is
    /// confirmed as during a restart.
    Verify(Arc<Entry>, bool, oneshot::Sender<Result<Verified, String>>),
}

/// Which instances of a route get a connection.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum ProbeScope {
    Unready,
    All,
}

/// What is known about a route that counts as ready, from the least to the most.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Verified {
    /// Its services are scaled on demand, and have no instance to check.
    Sleeping,
    /// An instance of a TCP or UDP route has an address. No connection was made.
    Address,
    /// An instance has accepted a connection.
    Connection,
    /// An instance has passed the route's health check.
    HealthCheck,
    /// It has no upstream.
    NoUpstream,
}

/// The requests that the prober has yet to take.
#[derive(Default)]
pub(crate) struct Probes {
    requests: Mutex<Vec<ProbeRequest>>,
    pub(crate) arrived: Notify,
    /// Whether suspect routes get checks.
    pub(crate) checks_routes: AtomicBool,
}

impl Probes {
    pub(crate) fn send(&self, request: ProbeRequest) {
        self.requests.lock().push(request);
        self.arrived.notify_one();
    }

    /// Call it when an instance of the route begins to refuse connections.
    pub(crate) fn watch(&self, entry: &Entry) {
        if let Some(key) = &entry.key {
            self.send(ProbeRequest::Watch(key.clone()));
        }
    }

    /// Starts the checks of a route that has become suspect. Further calls do nothing until those checks have ended.
    pub(crate) fn check(&self, entry: &Arc<Entry>) {
        if self.checks_routes.load(Relaxed) && entry.may_probe() && entry.upstreams.evidence.claim_checker() {
            self.send(ProbeRequest::Check(entry.clone()));
        }
    }

    pub(crate) fn take(&self) -> Vec<ProbeRequest> {
        std::mem::take(&mut self.requests.lock())
    }
}

impl Entry {
    /// Whether the prober may connect to its instances as a routine. A database behind a TCP route would count that as a
    /// failed login.
    pub(crate) fn may_probe(&self) -> bool {
        self.may_connect() && self.key.as_ref().is_some_and(|key| key.transport.is_none())
    }

    /// Whether the prober may connect to an instance that is unreachable, or because an operator asks for it.
    pub(crate) fn may_connect(&self) -> bool {
        !self.upstreams.list.is_empty()
            && self.route.settings().closed.is_none()
            && self.key.as_ref().is_some_and(|key| key.transport != Some(Transport::Udp))
    }
}
