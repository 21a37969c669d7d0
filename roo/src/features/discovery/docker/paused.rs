//! Takes Swarm tasks out of rotation while their containers are paused. Only the daemon of the task's machine knows of that.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use roo_discovery::{InstanceId, ServiceName, State};
use roo_docker::Snapshot;
use tokio::sync::watch;

use crate::features::discovery::registrar::Registrar;

const RETRY_AFTER: Duration = Duration::from_secs(2);

/// Runs until the containers are no longer followed.
pub(super) async fn follow(mut containers: watch::Receiver<Arc<Snapshot>>, registrar: Registrar) {
    // The tasks that were stopped here, and not by an operator.
    let mut marked = BTreeSet::new();
    loop {
        let snapshot = containers.borrow_and_update().clone();
        marked.retain(|id| snapshot.local_tasks.contains_key(id));
        let mut is_settled = true;
        for (task_id, task) in &snapshot.local_tasks {
            let (Ok(service), Ok(id)) = (task.service.parse::<ServiceName>(), task_id.parse::<InstanceId>()) else {
                continue;
            };
            if task.is_paused == marked.contains(task_id) {
                continue;
            }
            let state = if task.is_paused { State::Stopping } else { State::Up };
            match registrar.mark(&service, &id, state).await {
                Ok(_) if !task.is_paused => drop(marked.remove(task_id)),
                Ok(Some(record)) if record.written => drop(marked.insert(task_id.clone())),
                Ok(_) => {}
                Err(_) => is_settled = false,
            }
        }
        tokio::select! {
            changed = containers.changed() => if changed.is_err() { return },
            () = tokio::time::sleep(RETRY_AFTER), if !is_settled => {}
        }
    }
}
