//! Makes the new nodes of a cluster wait, as `--await-restore` does, while the machine of any of them has another data volume
//! of Roo that no container uses, or a backup of another cluster in `--backup-dir`.
//!
//! That happens when a stack is deployed under another name, or its data volume is lost. The labels are still there, but their
//! policies are in the old data, so the empty cluster would serve protected sites to everybody.
//!
//! A node beside such a volume stores a key, which holds the others also while that node is down. It can write the key only
//! after the cluster has formed, so a new node also asks its peers before it serves.

use std::fs::{DirBuilder, File};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use roo_docker::UnusedVolume;
use roo_kv::{NodeId, Peers, PutOptions, ReadLevel, Status, Store};
use serde::{Deserialize, Serialize};
use serde_json::json;
use tokio::time::{Instant, sleep, timeout};

use super::backups::foreign;
use super::restore;
use crate::config::{Config, DockerAt};
use crate::context::Context;
use crate::features::monitor::{foreign_backups, volumes};
use crate::store::keys;
use crate::store::loading::Token;

/// Each file exists from the first start until the wait has ended, so that a restart in between waits too. The first two are
/// for a volume and a backup on this machine, the third for those of the peers.
const OWN_MARKER: &str = "awaits-volume";
const BACKUP_MARKER: &str = "awaits-backup";
const PEERS_MARKER: &str = "awaits-peers";

/// The request is `null`, and the response a [`PeerState`] in JSON.
const TOPIC: &str = "unused-volume/1";
const CALL_TIMEOUT: Duration = Duration::from_secs(2);
/// How long a reachable peer that gives no response counts as waiting. It may still be starting.
const SILENT_PEER_GRACE: Duration = Duration::from_secs(10);
const RETRY_INTERVAL: Duration = Duration::from_millis(50);

const DOCKER_TIMEOUT: Duration = Duration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_secs(1);
const FIX: &str = "use that data, as its own finding in `roo doctor` says, or restore a backup with `roo restore FILE`. To start \
                   without it, remove the volume or the backups, or accept that finding with `roo doctor accept`";

#[derive(Serialize, Deserialize)]
struct PeerState {
    /// Whether the peer waits beside a volume on its own machine.
    is_waiting: bool,
}

/// The unused volumes for which a node may have to wait.
pub(crate) struct ForgottenVolumes {
    /// Those on this machine. `None` until Docker has listed them.
    volumes: Option<Vec<UnusedVolume>>,
    /// Whether this node waits for one of `volumes`.
    awaits_volume: bool,
    /// `--backup-dir`, while this node waits because of the backups there.
    awaited_backups: Option<PathBuf>,
    /// Whether it waits for either.
    is_waiting: Arc<AtomicBool>,
    /// Whether this node has not served yet, and may have to wait.
    is_new: bool,
    /// With `--await-restore`, only the restore ends the wait.
    awaits_restore: bool,
    docker: DockerAt,
    data_dir: PathBuf,
}

impl ForgottenVolumes {
    /// Call it before the store is opened.
    pub(crate) async fn find(config: &Config, is_first_start: bool) -> Self {
        let directory = &config.data_dir;
        let was_waiting = directory.join(OWN_MARKER).exists();
        let reads_docker = (was_waiting || is_first_start) && config.swarm && !config.await_restore;
        let volumes = if reads_docker { list(&config.docker, directory).await } else { Some(Vec::new()) };

        // After a reboot, Docker may not answer yet. That must not end an earlier wait.
        let awaits_volume = volumes.as_ref().map_or(was_waiting, |volumes| !volumes.is_empty());
        if awaits_volume {
            create_marker(directory, OWN_MARKER);
        }

        let was_awaiting_backup = directory.join(BACKUP_MARKER).exists();
        let awaited_backups = directory_with_backups(config, was_awaiting_backup || is_first_start).await;
        if awaited_backups.is_some() {
            create_marker(directory, BACKUP_MARKER);
        }

        let is_waiting = awaits_volume || awaited_backups.is_some();
        if is_first_start && config.peers != Peers::Alone {
            create_marker(directory, PEERS_MARKER);
        }

        Self {
            volumes,
            awaits_volume,
            awaited_backups,
            is_waiting: Arc::new(is_waiting.into()),
            is_new: is_waiting || was_waiting || was_awaiting_backup || directory.join(PEERS_MARKER).exists(),
            awaits_restore: config.await_restore,
            docker: config.docker.clone(),
            data_dir: directory.clone(),
        }
    }

    /// Answers the peers. On a new node, it begins `wait` if that is needed, before the node counts as loaded.
    pub(crate) fn start(self, context: &mut Context<'_>, wait: &restore::PendingWait) {
        let is_waiting = self.is_waiting.clone();
        context.store.serve_calls(TOPIC, move |_, _| {
            let state = PeerState { is_waiting: is_waiting.load(Ordering::Relaxed) };
            std::future::ready(Ok(Bytes::from(json!(state).to_string())))
        });
        if !self.is_new {
            return;
        }

        if self.awaits_volume {
            let names: String = self.volumes.iter().flatten().map(|volume| format!(" ({})", volume.name)).collect();
            wait.begin(wait_for(&format!("an unused volume{names}")));
        }
        let token = context.loading.token("routes");
        context.spawn(self.run(context.store.clone(), wait.clone(), token));
    }

    fn is_waiting(&self) -> bool {
        self.is_waiting.load(Ordering::Relaxed)
    }

    async fn run(mut self, store: Store, wait: restore::PendingWait, token: Token) {
        let _ = store.serving_revision().wait_for(Option::is_some).await;
        // Only now does a node that has joined know that the backups are those of its own cluster.
        self.check_backups(&store).await;
        if self.awaited_backups.is_some() {
            wait.begin(wait_for("a backup of another cluster in --backup-dir"));
        }
        if wait.get().is_none() && does_any_peer_wait(&store).await {
            wait.begin(wait_for("an unused volume or a backup on another node's machine"));
        }
        drop(token);

        if let Some(wait) = wait.get().filter(|_| !self.awaits_restore) {
            self.follow(&store).await;
            wait.is_waived.cancel();
        }
        self.is_waiting.store(false, Ordering::Relaxed);
        foreign_backups::report(&store, Vec::new()).await;
        while !self.store_state(&store).await {
            sleep(POLL_INTERVAL).await;
        }

        for marker in [OWN_MARKER, BACKUP_MARKER, PEERS_MARKER].map(|name| self.data_dir.join(name)) {
            if marker.exists()
                && let Err(error) = std::fs::remove_file(&marker)
            {
                tracing::warn!(%error, path = %marker.display(), "cannot remove the file; the next start may wait too");
            }
        }
    }

    /// Returns once each volume of every node is removed or accepted, or the wait has ended otherwise.
    async fn follow(&mut self, store: &Store) {
        while restore::is_awaited() {
            if let Some(listed) = self.volumes.as_ref().filter(|_| self.awaits_volume)
                && volumes::are_accepted(store, listed).await
            {
                self.awaits_volume = false;
            }
            self.check_backups(store).await;
            self.store_state(store).await;
            if !self.is_waiting() && !does_any_peer_wait(store).await {
                return;
            }

            sleep(POLL_INTERVAL).await;
            if self.awaits_volume {
                self.volumes = list(&self.docker, &self.data_dir).await.or(self.volumes.take());
            }
        }
    }

    /// Ends the wait for the backups once they are gone or accepted, and updates [`Self::is_waiting`].
    async fn check_backups(&mut self, store: &Store) {
        if let Some(directory) = &self.awaited_backups {
            let backups = foreign::list(directory, store.status().cluster_id).await;
            if !foreign_backups::report(store, backups).await {
                self.awaited_backups = None;
            }
        }
        self.is_waiting.store(self.awaits_volume || self.awaited_backups.is_some(), Ordering::Relaxed);
    }

    /// Writes or deletes this node's key. Returns whether the store agrees with [`Self::is_waiting`].
    async fn store_state(&self, store: &Store) -> bool {
        let node = store.status().node_id;
        let key = keys::unused_volume(node);
        match (self.is_waiting(), has_key(store, node).await) {
            (true, false) => store.put(key, Bytes::new(), PutOptions::default()).await.is_ok(),
            (false, true) => store.delete(&key, None).await.is_ok(),
            _ => true,
        }
    }
}

/// Without `--swarm`, an empty node has no site to expose.
async fn directory_with_backups(config: &Config, is_new: bool) -> Option<PathBuf> {
    let directory = config.backup_dir.as_ref().filter(|_| is_new && config.swarm && !config.await_restore)?;
    (!foreign::list(directory, None).await.is_empty()).then(|| directory.clone())
}

fn wait_for(volume: &str) -> restore::Wait {
    restore::Wait::new(format!("this cluster is new, and {volume} may hold its sites' policies"), FIX)
}

fn create_marker(directory: &Path, name: &str) {
    // If this fails, so does the store, with a better message.
    let created = DirBuilder::new().recursive(true).mode(0o700).create(directory);
    let _ = created.and_then(|()| File::create(directory.join(name)));
}

async fn has_key(store: &Store, node: NodeId) -> bool {
    store.get(&keys::unused_volume(node), ReadLevel::Stale).await.is_ok_and(|entry| entry.is_some())
}

async fn does_any_peer_wait(store: &Store) -> bool {
    let Status { node_id, members, .. } = store.status();
    let peers = members.iter().filter(|member| member.id != node_id);
    join_all(peers.map(|peer| does_wait(store, peer.id))).await.contains(&true)
}

/// The peer's response, or else what it has stored.
async fn does_wait(store: &Store, peer: NodeId) -> bool {
    let deadline = Instant::now() + SILENT_PEER_GRACE;
    while store.status().members.iter().any(|member| member.id == peer && member.reachable) {
        let response = store.call(peer, TOPIC, Bytes::from_static(b"null"), CALL_TIMEOUT).await;
        if let Some(PeerState { is_waiting }) = response.ok().and_then(|bytes| serde_json::from_slice(&bytes).ok()) {
            return is_waiting;
        }
        if Instant::now() >= deadline {
            break;
        }
        sleep(RETRY_INTERVAL).await;
    }
    has_key(store, peer).await
}

/// `None` outside a container, or if Docker does not list its volumes.
async fn list(docker: &DockerAt, data_dir: &Path) -> Option<Vec<UnusedVolume>> {
    let data_dir = data_dir.display().to_string();
    let listed = roo_docker::unused_volumes(docker.host.as_deref(), docker.tls.as_ref(), &data_dir);
    timeout(DOCKER_TIMEOUT, listed).await.ok().flatten()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_match_their_samples() {
        crate::store::topic_samples::check_json::<(), PeerState>(TOPIC);
    }
}
