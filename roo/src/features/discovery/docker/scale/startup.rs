//! The time from a wake until the application accepts connections. Without a health check, Docker calls a task running before that.

use std::io::ErrorKind;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use roo_docker::{Service, Snapshot, TaskState};
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;
use url::Url;

use crate::task;

const PROBE_INTERVAL: Duration = Duration::from_millis(50);
const PROBE_TIMEOUT: Duration = Duration::from_millis(500);
/// An overlay network needs a moment to learn of a task. After that only a refusal counts: this node may have no way to it.
const UNREACHABLE_MAX: Duration = Duration::from_secs(5);
/// The port of a service without a route may be one that its image exposes and that a worker never opens.
const UNROUTED_MAX: Duration = Duration::from_secs(10);

/// Probes a service in the background until it is ready or this is dropped.
pub(super) struct Startup(CancellationToken);

impl Startup {
    /// Calls `notify` when a task accepts a connection, or has run for `limit` without.
    pub(super) fn begin(
        id: String,
        snapshots: watch::Receiver<Arc<Snapshot>>,
        limit: Duration,
        notify: impl FnOnce() + Send + 'static,
    ) -> Self {
        let over = CancellationToken::new();
        let own = over.clone();
        task::spawn(async move {
            own.run_until_cancelled(wait_until_ready(&id, snapshots, limit)).await;
            own.cancel();
            notify();
        });
        Self(over)
    }

    pub(super) fn is_over(&self) -> bool {
        self.0.is_cancelled()
    }
}

impl Drop for Startup {
    fn drop(&mut self) {
        self.0.cancel();
    }
}

async fn wait_until_ready(id: &str, mut snapshots: watch::Receiver<Arc<Snapshot>>, limit: Duration) -> Option<()> {
    let mut running_since = None;
    loop {
        let snapshot = snapshots.borrow_and_update().clone();
        let service = snapshot.services.iter().find(|service| service.id == id)?;
        if !service.is_running() {
            snapshots.changed().await.ok()?;
            continue;
        }
        let waited = running_since.get_or_insert_with(Instant::now).elapsed();
        let limit = if service.routes.is_empty() { limit.min(UNROUTED_MAX) } else { limit };
        let probes = addresses(service).into_iter().map(|address| timeout(PROBE_TIMEOUT, TcpStream::connect(address)));
        let outcomes = join_all(probes).await;
        let is_ready = outcomes.iter().any(|outcome| match outcome {
            Ok(Ok(_)) => true,
            Ok(Err(error)) if error.kind() == ErrorKind::ConnectionRefused => false,
            _ => waited >= UNREACHABLE_MAX,
        });
        if is_ready || outcomes.is_empty() || waited >= limit {
            return Some(());
        }
        sleep(PROBE_INTERVAL).await;
    }
}

/// The TCP ports of its running tasks: those that its routes lead to, or without routes the one that is known.
fn addresses(service: &Service) -> Vec<SocketAddr> {
    let name = Some(service.name.to_ascii_lowercase());
    let own = service.routes.iter().flat_map(|route| &route.to).filter(|target| target.service() == name);
    let urls = own.filter_map(|target| Url::parse(&target.url).ok());
    let ports = urls.filter(|url| url.scheme() != "udp").filter_map(|url| url.port_or_known_default());
    let mut ports: Vec<u16> = ports.chain(service.port.filter(|_| service.routes.is_empty())).collect();
    ports.sort_unstable();
    ports.dedup();
    let tasks = service.tasks.iter().filter(|task| task.state == TaskState::Running);
    tasks.flat_map(|task| ports.iter().map(|port| SocketAddr::new(task.address, *port))).collect()
}
