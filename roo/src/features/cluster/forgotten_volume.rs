//! Makes a new node wait, as `--await-restore` does, while its machine has another data volume of Roo that no container uses.
//!
//! That happens when a stack is deployed under another name. The labels are still there, but their policies are in the old
//! volume, so the empty cluster would serve protected sites to everybody.

use std::fs::{DirBuilder, File};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use roo_docker::UnusedVolume;
use roo_kv::Store;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use super::restore;
use crate::config::{Config, DockerAt};
use crate::features::monitor::volumes;

/// Exists from the first start until the wait has ended, so that a restart in between waits too.
const MARKER: &str = "awaits-volume";
const DOCKER_TIMEOUT: Duration = Duration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_secs(1);
const FIX: &str = "`roo doctor` shows how to use that volume. To start without its data, run `roo restore FILE`, remove the volume, \
                   or accept its finding with `roo doctor accept`";

/// The unused volumes beside a new node.
pub(crate) struct ForgottenVolumes {
    /// `None` until Docker has listed them.
    volumes: Option<Vec<UnusedVolume>>,
    docker: DockerAt,
    data_dir: PathBuf,
    is_waived: CancellationToken,
}

impl ForgottenVolumes {
    /// `None` if the node need not wait. Call it before the store is opened.
    pub(crate) async fn find(config: &Config, is_first_start: bool) -> Option<Self> {
        let directory = &config.data_dir;
        let marker = directory.join(MARKER);
        let was_waiting = marker.exists();
        if !was_waiting && !is_first_start {
            return None;
        }

        let reads_docker = config.swarm && !config.await_restore;
        let volumes = if reads_docker { list(&config.docker, directory).await } else { Some(Vec::new()) };
        // After a reboot, Docker may not answer yet. That must not end an earlier wait.
        if !volumes.as_ref().map_or(was_waiting, |volumes| !volumes.is_empty()) {
            let _ = std::fs::remove_file(marker);
            return None;
        }

        // If this fails, so does the store, with a better message.
        let _ = DirBuilder::new().recursive(true).mode(0o700).create(directory).and_then(|()| File::create(marker));
        let docker = config.docker.clone();
        Some(Self { volumes, docker, data_dir: directory.clone(), is_waived: CancellationToken::new() })
    }

    pub(crate) fn wait(&self) -> restore::Wait {
        let names: String = self.volumes.iter().flatten().map(|volume| format!(" ({})", volume.name)).collect();
        let cause = format!("this cluster is new, and an unused volume{names} may hold its sites' policies");
        restore::Wait { cause, fix: FIX, is_waived: self.is_waived.clone() }
    }

    /// Ends the wait once each volume is removed or accepted. Call it after [`restore::hold_orders`].
    pub(crate) async fn follow(mut self, store: Store) {
        while restore::is_awaited() {
            if let Some(listed) = &self.volumes
                && volumes::are_accepted(&store, listed).await
            {
                self.is_waived.cancel();
                break;
            }

            sleep(POLL_INTERVAL).await;
            self.volumes = list(&self.docker, &self.data_dir).await.or(self.volumes);
        }

        let marker = self.data_dir.join(MARKER);
        if let Err(error) = std::fs::remove_file(&marker) {
            tracing::warn!(%error, path = %marker.display(), "cannot remove the file; the next start may wait too");
        }
    }
}

/// `None` outside a container, or if Docker does not list its volumes.
async fn list(docker: &DockerAt, data_dir: &Path) -> Option<Vec<UnusedVolume>> {
    let data_dir = data_dir.display().to_string();
    let listed = roo_docker::unused_volumes(docker.host.as_deref(), docker.tls.as_ref(), &data_dir);
    timeout(DOCKER_TIMEOUT, listed).await.ok().flatten()
}
