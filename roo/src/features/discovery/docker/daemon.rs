//! Decides whether the addresses of local containers stay valid while the Docker daemon cannot be read.

use std::sync::Arc;
use std::time::{Duration, Instant};

use roo_docker::{Config, DaemonProbe, DaemonStatus, Snapshot, State};
use tokio::sync::watch;

use super::instances::CONFIRMED_FOR;

const PROBE_INTERVAL: Duration = Duration::from_secs(1);
/// A daemon that is still restoring its containers might not restart this one.
const PROBES_BEFORE_EXIT: u32 = 3;

/// Which of the last listed addresses may be dialled. The other containers are resolved by id.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Addresses {
    Valid,
    /// The daemon is stopped, so it reassigns no address. The swarm may reassign those of overlay networks.
    ValidLocally,
    Unconfirmed,
}

/// Keeps `addresses` current. Returns when the watch ends, or when the process must restart to reach the daemon again.
pub(super) async fn follow(
    config: Config,
    mut snapshots: watch::Receiver<Arc<Snapshot>>,
    addresses: watch::Sender<Addresses>,
) {
    let is_watching = |snapshot: &Arc<Snapshot>| snapshot.state == State::Watching;
    while snapshots.wait_for(is_watching).await.is_ok() {
        addresses.send_replace(Addresses::Valid);
        let probe = DaemonProbe::new(config.clone()).await;
        if snapshots.wait_for(|snapshot| !is_watching(snapshot)).await.is_err() {
            return;
        }

        let lost = Instant::now();
        let mut replaced = 0;
        let mut may_have_run = false;
        while !is_watching(&snapshots.borrow()) {
            let status = probe.status().await;
            let is_late = lost.elapsed() >= CONFIRMED_FOR;
            may_have_run |= is_late && status != DaemonStatus::Stopped;
            if is_late {
                addresses.send_replace(if may_have_run { Addresses::Unconfirmed } else { Addresses::ValidLocally });
            }

            replaced = if status == DaemonStatus::SocketReplaced { replaced + 1 } else { 0 };
            if replaced == PROBES_BEFORE_EXIT {
                if probe.has_restart_policy() {
                    return tracing::error!(
                        "the Docker daemon has replaced the mounted socket; exiting, so that Docker restarts Roo with the new one"
                    );
                }
                tracing::error!(
                    "the Docker daemon has replaced the mounted socket, so routes are not updated; restart Roo's container"
                );
            }

            tokio::time::sleep(PROBE_INTERVAL).await;
        }
    }
}
