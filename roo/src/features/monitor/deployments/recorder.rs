//! Writes the [`DeploymentHistory`] of each service whose release has changed.
//!
//! Each node records its own containers. Only the holder of the lock `swarm` records Swarm services, because a manager that lags
//! behind would report the former image as a rollback.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use roo_docker::{Release, Service, Snapshot, State, TaskState};
use roo_kv::{Expect, PutOptions, ReadLevel, Store};
use serde_json::json;
use tokio::sync::watch;

use super::record::{DeploymentHistory, Observation};
use crate::features::discovery::docker::{LOCK, rule_of};
use crate::store::clock::since_epoch;
use crate::store::keys;
use crate::store::lock::Locks;

const RETRY_DELAY: Duration = Duration::from_secs(2);
const RULES_MAX: usize = 10;
/// Concurrent writes share the syncs of the Raft log, so the services of a large stack are recorded together.
const WRITES_AT_ONCE: usize = 64;

struct Recorder {
    store: Store,
    source: String,
    /// The release that was last recorded, and whether it was rolled out, by service.
    recorded: HashMap<String, (Release, bool)>,
}

/// Ends with the store or the watcher.
pub(super) async fn follow_services(store: Store, mut snapshots: watch::Receiver<Arc<Snapshot>>) {
    let locks = Locks::new(store.clone());
    let mut lock_changes = store.watch(keys::lock(LOCK).as_str());
    let mut recorder = Recorder { store, source: LOCK.to_owned(), recorded: HashMap::new() };

    loop {
        if locks.holder(LOCK).await == Some(recorder.store.status().node_id.to_string()) {
            if !recorder.record_or_pause(&mut snapshots).await {
                continue;
            }
        } else {
            recorder.recorded.clear();
        }

        tokio::select! {
            changed = snapshots.changed() => if changed.is_err() { return },
            batch = lock_changes.next() => if batch.is_err() { return },
        }
    }
}

/// Ends with the watcher.
pub(super) async fn follow_containers(store: Store, mut snapshots: watch::Receiver<Arc<Snapshot>>) {
    let mut recorder = Recorder { source: store.status().node_id.to_string(), store, recorded: HashMap::new() };
    loop {
        if recorder.record_or_pause(&mut snapshots).await && snapshots.changed().await.is_err() {
            return;
        }
    }
}

impl Recorder {
    /// Records the latest snapshot. Returns `false` after a pause if that must be tried again.
    async fn record_or_pause(&mut self, snapshots: &mut watch::Receiver<Arc<Snapshot>>) -> bool {
        let snapshot = snapshots.borrow_and_update().clone();
        let Err(error) = self.record(&snapshot).await else { return true };

        tracing::debug!(%error, "cannot record deployments; retrying");
        tokio::time::sleep(RETRY_DELAY).await;
        false
    }

    async fn record(&mut self, snapshot: &Snapshot) -> Result<(), roo_kv::Error> {
        if snapshot.state != State::Watching {
            return Ok(());
        }

        let is_routed = |service: &&Service| snapshot.tasks_of.contains(&service.name.to_ascii_lowercase());
        let changed: Vec<(&Service, &Release)> = snapshot
            .services
            .iter()
            .filter(is_routed)
            .filter_map(|service| Some((service, service.release.as_ref()?)))
            .filter(|(service, release)| !self.is_recorded(service, release))
            .collect();

        for chunk in changed.chunks(WRITES_AT_ONCE) {
            let writes: Vec<_> = chunk.iter().map(|(service, release)| self.write(service, release)).collect();
            let results = join_all(writes).await;
            for ((service, release), _) in chunk.iter().zip(&results).filter(|(_, result)| result.is_ok()) {
                self.recorded.insert(service.name.clone(), ((*release).clone(), self.is_rolled_out(service, release)));
            }
            results.into_iter().collect::<Result<(), _>>()?;
        }

        let names: HashSet<&String> = snapshot.services.iter().map(|service| &service.name).collect();
        self.recorded.retain(|name, _| names.contains(name));
        Ok(())
    }

    fn is_recorded(&self, service: &Service, release: &Release) -> bool {
        let recorded = self.recorded.get(&service.name);
        recorded.is_some_and(|(own, was_rolled_out)| {
            own == release && *was_rolled_out == self.is_rolled_out(service, release)
        })
    }

    /// Whether no task of another release is running. Swarm reports that, and containers show it by their images.
    fn is_rolled_out(&self, service: &Service, release: &Release) -> bool {
        let mut running = service.tasks.iter().filter(|task| task.state == TaskState::Running);
        match self.source == LOCK {
            true => service.is_updated || running.next().is_none(),
            false => running.all(|task| task.image == release.image_id),
        }
    }

    async fn write(&self, service: &Service, release: &Release) -> Result<(), roo_kv::Error> {
        let Ok(key) = keys::deployments(&service.name) else { return Ok(()) };
        let entry = self.store.get(&key, ReadLevel::Linearizable).await?;
        let stored = entry.as_ref().and_then(|entry| DeploymentHistory::decode(&entry.value)).unwrap_or_default();

        let seen = Observation {
            service: &service.name,
            source: &self.source,
            release,
            has_new_settings: self.recorded.get(&service.name).is_some_and(|(it, _)| it.settings != release.settings),
            is_rolled_out: self.is_rolled_out(service, release),
            rules: service.routes.iter().take(RULES_MAX).map(rule_of).collect(),
        };
        let mut record = stored.clone();
        record.observe(seen, since_epoch().as_secs());
        if record == stored {
            return Ok(());
        }

        let expect = Some(entry.map_or(Expect::Absent, |entry| Expect::Revision(entry.mod_revision)));
        self.store.put(key, json!(record).to_string().into(), PutOptions { expect, lease: None }).await.map(drop)
    }
}
