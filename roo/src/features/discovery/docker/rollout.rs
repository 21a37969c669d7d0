//! Orders the writes of a deployment: the old containers leave, then the routes change, then the new containers join.
//!
//! So no container is reached under the routes of another. Requests in between are held.

use std::borrow::Cow;
use std::collections::BTreeSet;

use roo_docker::{Service, Snapshot};
use roo_kv::{Error, LeaseId, Store, Txn};

use super::instances::{self, Change, Records};

/// The snapshot without the new containers of `unsettled` services, whose routes are still changing.
pub(super) fn admitted<'a>(snapshot: &'a Snapshot, own: &Records, unsettled: &BTreeSet<&str>) -> Cow<'a, Snapshot> {
    if unsettled.is_empty() {
        return Cow::Borrowed(snapshot);
    }
    let mut admitted = snapshot.clone();
    for name in unsettled {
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

/// Writes each change by itself, since another node may have been first with one. Returns whether all deletions succeeded.
pub(super) async fn write_instances(store: &Store, mut changes: Vec<Change>, lease: LeaseId) -> Result<bool, Error> {
    // Held requests would fail if a service had no instance between two writes.
    changes.sort_by_key(|change| match change {
        Change::Put { instance, .. } => u8::from(!instances::is_awaited(instance)),
        Change::Delete { .. } => 2,
    });
    let mut are_deleted = true;
    for change in changes {
        let (condition, op) = change.parts(lease);
        let outcome = store.txn(Txn { compare: vec![condition], success: vec![op], failure: Vec::new() }).await?;
        are_deleted &= outcome.succeeded || matches!(change, Change::Put { .. });
    }
    Ok(are_deleted)
}
