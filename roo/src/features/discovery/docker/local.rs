//! What this node's own Docker daemon reports, for when the store's records cannot be trusted.

use std::collections::BTreeSet;
use std::sync::Arc;

use roo_discovery::Instance;
use roo_docker::{LocalTask, OutageCause, Snapshot, State};
use roo_kv::NodeId;

use super::instances::{self, Door};
use super::origins::Near;

/// The latest snapshots of this node's daemon; `None` without `--swarm`.
pub(crate) struct Local {
    pub(crate) node: NodeId,
    pub(crate) services: Option<Arc<Snapshot>>,
    pub(crate) containers: Option<Arc<Snapshot>>,
}

impl Local {
    /// The tasks of the whole swarm, if the daemon is a manager that responds. `port` supplies ports that labels do not give.
    pub(crate) fn tasks(&self, port: impl Fn(&str) -> Option<u16>) -> Option<Vec<Instance>> {
        Some(instances::of(current(self.services.as_ref())?, &Door::SWARM, port))
    }

    /// The labelled containers of this machine, if the daemon responds.
    pub(crate) fn containers(&self, port: impl Fn(&str) -> Option<u16>) -> Option<Vec<Instance>> {
        Some(instances::of(current(self.containers.as_ref())?, &Door::plain(self.node), port))
    }

    /// The services whose containers must get no requests, although Docker's DNS may resolve their names.
    pub(crate) fn unready(&self) -> Vec<String> {
        let outages =
            self.containers.iter().flat_map(|snapshot| &snapshot.services).filter_map(|one| one.outage.as_ref());
        let unready = outages.filter(|outage| outage.cause != OutageCause::NoSharedNetwork);
        unready.map(|outage| outage.service.to_ascii_lowercase()).collect()
    }

    /// Whether this node wrote the record of a container.
    pub(crate) fn has_written(&self, container: &Instance) -> bool {
        Door::plain(self.node).has_written(container) == Some(true)
    }

    /// Whether a task was running on this machine when the daemon last responded.
    pub(crate) fn runs(&self, task: &Instance) -> bool {
        self.task(task).is_some_and(|task| !task.is_paused)
    }

    pub(crate) fn is_paused(&self, task: &Instance) -> bool {
        self.task(task).is_some_and(|task| task.is_paused)
    }

    pub(crate) fn near(&self) -> Near {
        self.containers.as_deref().map_or(Near::In(BTreeSet::new()), Near::of)
    }

    fn task(&self, task: &Instance) -> Option<&LocalTask> {
        self.containers.as_ref()?.local_tasks.get(task.id.as_str())
    }
}

fn current(snapshot: Option<&Arc<Snapshot>>) -> Option<&Snapshot> {
    snapshot.map(Arc::as_ref).filter(|snapshot| snapshot.state == State::Watching && snapshot.tasks_error.is_none())
}
