//! Fails `/.roo/health` while the node stops, knows that it stays outdated, or has no quorum and is isolated from its upstreams.
//!
//! Also decides when the node must close the proxy's ports: once it was removed, or knows that it has missed a route change.

use std::time::Duration;

use roo_kv::Store;
use roo_proxy::Control;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

use super::missed_changes::{self, Missed};
use crate::context::Context;
use crate::context::problems::{CLOSED_PORTS, Problems, TaskProblem};
use crate::features::routes::RouteCache;
use crate::model::check::Check;

const QUORUM_INTERVAL: Duration = Duration::from_millis(100);
/// Shorter than what makes a node unready, because visitors fail meanwhile. A false alarm costs only a probe.
const QUORUM_SILENCE: Duration = Duration::from_millis(900);
/// A ready node without other members confirms its quorum once a second, not twice.
const LONE_QUORUM_SILENCE: Duration = Duration::from_millis(1400);
const PROBE_INTERVAL: Duration = Duration::from_secs(1);
const PROBE_TIMEOUT: Duration = Duration::from_millis(300);
/// Between two questions to the peers, while the node cannot store entries.
const PEER_INTERVAL: Duration = Duration::from_millis(500);

const REMOVED: &str = "it was removed from the cluster";
const CANNOT_STORE: &str = "it cannot store entries, while the other nodes have a leader";
const ROUTES_CHANGED: &str = "it cannot store entries, and a route or a policy has changed";

const REPAIR_FIX: &str =
    "repair its disk or free space on it; the node serves again once it has caught up with a leader";
const QUORUM_FIX: &str = "start the other nodes; this node serves again once it has caught up with a leader. To serve its \
                          outdated routes without them, restart this node";

/// Returns why the proxy's ports must be closed, while they must. Cancels `is_checked` once the routes are not known
/// to be outdated.
pub(crate) fn start(
    context: &mut Context<'_>,
    routes: &RouteCache,
    is_checked: CancellationToken,
) -> watch::Receiver<Option<&'static str>> {
    missed_changes::serve(&context.store, routes);
    let health = NodeHealth {
        store: context.store.clone(),
        control: context.control.clone(),
        routes: routes.clone(),
        problems: context.problems.clone(),
        outdated: watch::Sender::new(None),
        is_checked,
    };
    let outdated = health.outdated.subscribe();

    let loading = context.loading.clone();
    let stopping = context.stopping.clone();
    let handover = context.handover.clone();
    context.tasks.spawn(async move {
        stopping.run_until_cancelled(loading.wait()).await;
        stopping.run_until_cancelled(health.follow()).await;
        // In an upgrade, the next process serves the same sockets.
        if !handover.is_cancelled() {
            health.control.set_healthy(false);
        }
    });
    outdated
}

struct NodeHealth {
    store: Store,
    control: Control,
    routes: RouteCache,
    problems: Problems,
    outdated: watch::Sender<Option<&'static str>>,
    is_checked: CancellationToken,
}

impl NodeHealth {
    async fn follow(&self) {
        let Self { store, control, .. } = self;
        let mut status_changes = store.status_changes();
        let mut former = None;
        let mut last_open = Instant::now();
        loop {
            let is_alone = {
                let status = status_changes.borrow_and_update();
                status.is_ready() && status.members.len() == 1
            };
            let silence = if is_alone { LONE_QUORUM_SILENCE } else { QUORUM_SILENCE };
            let has_quorum = store.had_quorum_within(silence);
            let cannot_store = store.cannot_store();
            let missed = if cannot_store { missed_changes::ask(store, &self.routes).await } else { Missed::Nothing };

            let outdated = self.update_outdated(missed, last_open);
            if outdated.is_none() {
                last_open = Instant::now();
                self.is_checked.cancel();
            }

            let mut cause = outdated.or_else(|| store.outdated_because());
            cause = cause.or((missed == Missed::Entries).then_some(CANNOT_STORE));
            if cause.is_none() && !has_quorum && is_isolated(store, control, silence).await {
                cause = Some("it has no quorum and reaches no upstream");
            }

            control.set_healthy(cause.is_none());
            match (std::mem::replace(&mut former, cause), cause) {
                (None, Some(cause)) => tracing::warn!("/.roo/health fails on this node: {cause}"),
                (Some(_), None) => tracing::info!("/.roo/health passes again"),
                _ => {}
            }

            if is_alone && has_quorum && cause.is_none() {
                // A ready node without other members is its own quorum, and cannot miss a change.
                drop(status_changes.changed().await);
            }
            let interval = match (cannot_store, has_quorum) {
                (true, _) => PEER_INTERVAL,
                (false, true) => QUORUM_INTERVAL,
                (false, false) => PROBE_INTERVAL,
            };
            sleep(interval).await;
        }
    }

    /// Once the routes are outdated, they stay so until the node has caught up, even if its peers become unreachable.
    fn update_outdated(&self, missed: Missed, last_open: Instant) -> Option<&'static str> {
        // For some seconds after it has missed a change, a node is still ready by an earlier read.
        let has_caught_up =
            || self.store.status().is_ready() && self.store.staleness().is_some_and(|age| age < last_open.elapsed());
        let before = *self.outdated.borrow();
        let now = match missed {
            _ if self.store.was_removed() => Some(REMOVED),
            Missed::Removal => Some(REMOVED),
            Missed::RouteChange => Some(ROUTES_CHANGED),
            _ => before.filter(|_| self.store.cannot_store() || !has_caught_up()),
        };

        // A node that a user has removed says so in its status.
        if let Some(cause) = now.filter(|_| !self.store.was_removed()) {
            self.report_closed_ports(cause);
        }
        if now != before {
            self.outdated.send_replace(now);
        }
        now
    }

    fn report_closed_ports(&self, cause: &str) {
        let is_repaired = !self.store.cannot_store() && !self.store.status().disk_full;
        let (message, fix) = if is_repaired {
            ("has closed the proxy's ports, because it has missed changes and has not caught up".to_owned(), QUORUM_FIX)
        } else {
            (format!("has closed the proxy's ports, because {cause}"), REPAIR_FIX)
        };
        let problem = TaskProblem { is_error: true, message, fix, ..TaskProblem::default() };
        self.problems.set(Check::Disk, CLOSED_PORTS, problem);
    }
}

async fn is_isolated(store: &Store, control: &Control, silence: Duration) -> bool {
    reaches_no_upstream(control).await && !store.had_quorum_within(silence)
}

/// Probes twice, because a packet may be lost, or a name not be resolved yet.
async fn reaches_no_upstream(control: &Control) -> bool {
    tokio::join!(control.reaches_no_upstream(PROBE_TIMEOUT), sleep(PROBE_TIMEOUT)).0
        && control.reaches_no_upstream(PROBE_TIMEOUT).await
}
