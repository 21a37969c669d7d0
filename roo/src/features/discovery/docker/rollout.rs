//! Orders the writes of a deployment: the old containers leave, then the routes change, then the new containers join.
//!
//! So no container is reached under the routes of another. Requests in between are held.

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::time::Duration;

use roo_docker::{Service, Snapshot};
use roo_kv::{Batch, Error, LeaseId, Revision, Store, Txn};
use tokio::sync::watch;

use super::instances::{self, Change, Records};

/// Far below the TTL of the lease, which is not renewed during the wait.
const LOAD_TIMEOUT: Duration = Duration::from_secs(2);

/// The snapshot without the new containers of `pending` services, whose routes are still changing.
pub(super) fn admitted<'a>(snapshot: &'a Snapshot, own: &Records, pending: &BTreeSet<&str>) -> Cow<'a, Snapshot> {
    if pending.is_empty() {
        return Cow::Borrowed(snapshot);
    }
    let mut admitted = snapshot.clone();
    for name in pending {
        let stored = own.values().map(|record| &record.instance);
        let stored: Vec<_> = stored.filter(|one| one.service.as_str().eq_ignore_ascii_case(name)).collect();
        match admitted.services.iter_mut().find(|service| service.name == *name) {
            Some(service) => {
                let was_running = service.is_running();
                service.tasks.retain(|task| stored.iter().any(|one| one.id.as_str() == task.id));
                service.awaited |= !service.is_running() && (was_running || !stored.is_empty());
            }
            None if stored.is_empty() => {}
            // Its routes may be passing to a successor.
            None => admitted.services.push(Service { name: (*name).to_owned(), awaited: true, ..Service::default() }),
        }
    }
    Cow::Owned(admitted)
}

/// Writes instances and routes, and tracks the writes that a watch has yet to report.
pub(super) struct Writes {
    instances: Unreported,
    routes: Unreported,
    /// The revision of the last write of an instance.
    latest: Revision,
    /// The revision of the instances that this node's proxy has loaded.
    loaded: watch::Receiver<Revision>,
}

/// The revision of the last write, until the watch reports it.
type Unreported = Option<Revision>;

impl Writes {
    pub(super) fn new(loaded: watch::Receiver<Revision>) -> Self {
        Self { instances: None, routes: None, latest: Revision(0), loaded }
    }

    /// Whether a plan would see all earlier writes. Otherwise it could overlook a container that has just joined.
    pub(super) fn are_reported(&self) -> bool {
        self.instances.is_none() && self.routes.is_none()
    }

    pub(super) fn saw_instances(&mut self, batch: &Batch) {
        self.instances.take_if(|written| batch.reset || *written <= batch.revision);
        if batch.reset {
            self.latest = Revision(0);
        }
    }

    pub(super) fn saw_routes(&mut self, batch: &Batch) {
        self.routes.take_if(|written| batch.reset || *written <= batch.revision);
    }

    /// Writes each change by itself, since another node may have been first with one. Returns whether no outdated
    /// record is left. A nearly full disk takes only deletions, so a record that cannot be updated is deleted.
    pub(super) async fn instances(
        &mut self,
        store: &Store,
        mut changes: Vec<Change>,
        lease: LeaseId,
    ) -> Result<bool, Error> {
        // Held requests would fail if a service had no instance between two writes.
        changes.sort_by_key(|change| match change {
            Change::Put { instance, .. } => u8::from(!instances::is_awaited(instance)),
            Change::Delete { .. } => 2,
        });
        let (mut are_correct, mut is_full) = (true, false);
        for change in changes {
            let outdated = match change {
                Change::Put { seen, .. } => seen,
                Change::Delete { seen, .. } => Some(seen),
            };
            if !is_full {
                match self.instance(store, &change, lease).await {
                    Err(Error::DiskFull) => is_full = true,
                    is_written => are_correct &= is_written? || outdated.is_none(),
                }
            }
            if is_full && let Some(seen) = outdated {
                are_correct &= self.instance(store, &Change::Delete { key: change.key().clone(), seen }, lease).await?;
            }
        }
        Ok(are_correct)
    }

    async fn instance(&mut self, store: &Store, change: &Change, lease: LeaseId) -> Result<bool, Error> {
        let (condition, op) = change.parts(lease);
        let outcome = store.txn(Txn { compare: vec![condition], success: vec![op], failure: Vec::new() }).await?;
        if outcome.succeeded {
            (self.instances, self.latest) = (Some(outcome.revision), outcome.revision);
        }
        Ok(outcome.succeeded)
    }

    /// Writes routes once the proxy has loaded the written instances. After a timeout or a conflict, the next plan has them again.
    pub(super) async fn routes(&mut self, store: &Store, txn: Txn) -> Result<(), Error> {
        let (latest, loaded) = (self.latest, &mut self.loaded);
        let is_loaded = async move { loaded.wait_for(|loaded| *loaded >= latest).await.is_ok() };
        if tokio::time::timeout(LOAD_TIMEOUT, is_loaded).await.unwrap_or(false) {
            let outcome = store.large_txn(txn).await?;
            self.routes = outcome.succeeded.then_some(outcome.revision);
        }
        Ok(())
    }
}
