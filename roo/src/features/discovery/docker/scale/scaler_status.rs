//! The status of scaled services on this node: the latest announcement of each scaler, which is applied to the proxy.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use roo_docker::{Service, Snapshot, State};
use roo_kv::Store;
use roo_proxy::{Control, ScaledService, ServiceUsage};
use serde::{Deserialize, Serialize};
use serde_json::json;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

use super::super::writer;
use super::service::Tracked;
use crate::features::discovery::model::Scale;
use crate::process::essential;
use crate::task;

/// The request is an [`Announcement`] and the response a [`Report`], both in JSON.
pub(super) const ANNOUNCE: &str = "scale/1";
/// Asks the scalers of a node for a round. Both messages are empty.
const WAKE: &str = "scale-wake/1";
/// Asks a node for the announcements that it has. The response is a list of [`Announcement`]s in JSON.
const COPY: &str = "scale-copy/1";

pub(super) const CALL_TIMEOUT: Duration = Duration::from_millis(700);
/// The shortest time between two calls of [`WAKE`] from one node.
const WAKE_INTERVAL: Duration = Duration::from_millis(50);
/// After this long without an announcement, a scaler's services are treated as not scaled.
const EXPIRY: Duration = Duration::from_secs(30);

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Announcement {
    /// `swarm`, or the ID of the node whose containers these are.
    pub(super) scaler: String,
    pub(super) services: Vec<Status>,
}

/// The usage of one node, by service.
pub(super) type Report = Vec<(String, ServiceUsage)>;

/// One service as its scaler sees it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Status {
    /// In lower case.
    pub(crate) service: String,
    /// `sleeping`, `waking`, `running`, `scaling`, `stopping`, `updating` or `failed`.
    pub(crate) state: String,
    pub(super) why: String,
    pub(crate) replicas: u32,
    pub(crate) min: u32,
    pub(super) max: u32,
    pub(crate) in_flight: u64,
    pub(super) group: Option<String>,
    pub(super) is_held: bool,
    /// It sleeps or starts, so requests for the rest of its group are held too.
    pub(super) holds_group: bool,
    pub(super) timeout: Duration,
    pub(super) monitors: Vec<String>,
    /// The images that a start would run, for the response cache.
    pub(super) next_images: Vec<String>,
    /// Why it does not start.
    pub(super) reason: Option<String>,
    /// The ID of the node that scales it.
    pub(super) node: Option<String>,
}

impl Status {
    pub(super) const FAILED: &str = "failed";

    /// The form that the API shows.
    pub(crate) fn describe(&self) -> Scale {
        let Self { service, state, why, replicas, min, max, in_flight, group, node, .. } = self.clone();
        Scale { service, state, why, replicas, min, max, in_flight, group, node }
    }

    fn for_proxy(&self, all: &BTreeMap<String, Self>) -> ScaledService {
        let has_failed = self.state == Self::FAILED;
        let Self { service: name, is_held, timeout, monitors, reason, .. } = self.clone();
        let awaited =
            self.group.as_ref().and_then(|_| all.values().find(|other| other.holds_group && other.group == self.group));
        let reason = reason.or_else(|| {
            awaited.filter(|_| !is_held).map(|other| format!("it waits for {} of its group", other.service))
        });
        let is_held = is_held || awaited.is_some();
        ScaledService { name, is_held, timeout, monitors, reason, has_failed }
    }
}

/// The latest status that each scaler has announced. Cheap to clone.
#[derive(Clone)]
pub(crate) struct ScalerStatus {
    store: Store,
    control: Control,
    /// Of the Swarm's services, with `--swarm`.
    snapshots: Option<watch::Receiver<Arc<Snapshot>>>,
    announced: Arc<Mutex<Announced>>,
    wakes: watch::Sender<()>,
}

/// By scaler.
type Announced = BTreeMap<String, (Instant, Vec<Status>)>;

impl ScalerStatus {
    pub(super) fn start(
        store: &Store,
        control: Control,
        snapshots: Option<watch::Receiver<Arc<Snapshot>>>,
        shutdown: CancellationToken,
    ) -> Self {
        let scaler_status =
            Self { store: store.clone(), control, snapshots, announced: Arc::default(), wakes: watch::Sender::new(()) };
        let (receiver, wakes) = (scaler_status.clone(), scaler_status.wakes.clone());
        store.serve_calls(ANNOUNCE, move |_, message| std::future::ready(receiver.receive(&message)));
        store.serve_calls(WAKE, move |_, _| {
            wakes.send_replace(());
            std::future::ready(Ok::<Bytes, String>(Bytes::new()))
        });
        let announced = scaler_status.announced.clone();
        store.serve_calls(COPY, move |_, _| {
            let all = announced.lock();
            let copy = all
                .iter()
                .map(|(scaler, (_, services))| Announcement { scaler: scaler.clone(), services: services.clone() });
            std::future::ready(Ok::<Bytes, String>(json!(copy.collect::<Vec<_>>()).to_string().into()))
        });
        essential::spawn(shutdown.run_until_cancelled_owned(scaler_status.clone().run()));
        scaler_status
    }

    /// Learns which services sleep before any scaler has announced them: from the other nodes, or else from this node's Docker
    /// daemon. A starting node calls it before it accepts requests.
    pub(crate) async fn load(&self) {
        let mut snapshots = self.snapshots.clone();
        let own = async {
            let listed = snapshots.as_mut()?.wait_for(|snapshot| snapshot.state != State::Connecting);
            let snapshot = tokio::time::timeout(CALL_TIMEOUT, listed).await.ok()?.ok()?.clone();
            let now = Instant::now();
            let status =
                |service: &Service| Some(Tracked::new(service, service.scale.as_ref()?, now).status(None, now));
            let services = snapshot.services.iter().filter_map(status).collect();
            (snapshot.state == State::Watching).then(|| Announcement { scaler: writer::LOCK.to_owned(), services })
        };
        let (copies, own) = tokio::join!(self.store.call_all(COPY, Bytes::new(), CALL_TIMEOUT), own);
        let copies =
            copies.into_iter().filter_map(|(_, copy)| serde_json::from_slice::<Vec<Announcement>>(&copy.ok()?).ok());
        self.change(|all| {
            for Announcement { scaler, services } in copies.flatten().chain(own) {
                all.entry(scaler).or_insert((Instant::now(), services));
            }
        });
    }

    /// Asks this node's scalers for a round.
    pub(super) fn wake(&self) {
        self.wakes.send_replace(());
    }

    /// All scaled services, by name.
    pub(crate) fn services(&self) -> BTreeMap<String, Status> {
        merged(&self.announced.lock())
    }

    /// Changes when some node holds a request.
    pub(super) fn wakes(&self) -> watch::Receiver<()> {
        self.wakes.subscribe()
    }

    async fn run(self) {
        loop {
            tokio::select! {
                () = self.control.request_held() => {
                    // A lost call only delays the wake until the next regular round.
                    let store = self.store.clone();
                    task::spawn(async move { store.call_all(WAKE, Bytes::new(), CALL_TIMEOUT).await });
                    sleep(WAKE_INTERVAL).await;
                }
                () = task::tick(EXPIRY / 6) => self.change(|all| all.retain(|_, (at, _)| at.elapsed() < EXPIRY)),
            }
        }
    }

    fn receive(&self, message: &[u8]) -> Result<Bytes, String> {
        let Announcement { scaler, services } =
            serde_json::from_slice(message).map_err(|error| format!("invalid announcement: {error}"))?;
        self.change(|all| drop(all.insert(scaler, (Instant::now(), services))));
        let report: Report = self.control.scaled_usage();
        Ok(json!(report).to_string().into())
    }

    fn change(&self, change: impl FnOnce(&mut Announced)) {
        let mut all = self.announced.lock();
        change(&mut all);
        let services = merged(&all);
        self.control.set_next_versions(services.iter().map(|(name, it)| (name.clone(), it.next_images.clone())));
        self.control.set_scaled(services.values().map(|status| status.for_proxy(&services)).collect());
    }
}

/// Containers on several nodes may be one service. It takes requests if any of them does.
fn merged(all: &Announced) -> BTreeMap<String, Status> {
    let mut merged: BTreeMap<String, Status> = BTreeMap::new();
    let rank = |status: &Status| (!status.is_held, status.state != Status::FAILED);
    for status in all.values().flat_map(|(_, services)| services) {
        if merged.get(&status.service).is_none_or(|known| rank(status) > rank(known)) {
            merged.insert(status.service.clone(), status.clone());
        }
    }
    merged
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_match_their_samples() {
        crate::store::topic_samples::check_json::<Announcement, Report>(ANNOUNCE);
        crate::store::topic_samples::check::<(), ()>(WAKE);
        crate::store::topic_samples::check_json::<(), Vec<Announcement>>(COPY);
    }
}
