//! What this node's own Docker daemon reports.

use std::collections::BTreeSet;
use std::sync::Arc;

use roo_discovery::Instance;
use roo_docker::{LocalTask, OutageCause, Snapshot, State};
use roo_kv::{NodeId, Store};

use super::change::RouteWrite;
use super::desired_rules::{DesiredRules, StoredRules, service_of};
use super::document::BuiltRules;
use super::instances::{self, Door};
use super::origins::{self, Near};
use super::{PLAIN_SOURCE, PLAIN_SOURCE_PREFIX, containers, level, plan};
use crate::features::routes::stopped::Stopped;
use crate::features::routes::{self, LocalOverrides, Routes};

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

    /// Whether the daemon is a manager that responds.
    pub(crate) fn is_manager(&self) -> bool {
        self.services.as_ref().is_some_and(|snapshot| snapshot.state == State::Watching)
    }

    /// The rules that the labels of services would change in `routes`, if the daemon is a manager that responds.
    pub(crate) fn service_rules(
        &self,
        store: &Store,
        routes: &Routes,
        served: &routes::State,
    ) -> Option<LocalOverrides> {
        let snapshot = self.services.as_ref().filter(|_| self.is_manager())?;
        let lag = level::lag(store);
        let built = &mut BuiltRules::default();
        let changes = plan::plan(snapshot, routes, served, &Stopped::default(), lag.as_ref(), built).changes;

        let rules = changes.into_iter().map(|change| match change {
            RouteWrite::Put { key, route, .. } | RouteWrite::Keep { key, route, .. } => (key, Some(*route)),
            RouteWrite::Delete { key, .. } => (key, None),
        });
        Some(rules.collect())
    }

    /// The rules of this machine's containers, if the daemon responds. Those that are stored are included, since their lease
    /// may expire.
    pub(crate) fn container_rules(
        &self,
        store: &Store,
        routes: &Routes,
        served: &routes::State,
        stored: &[&Instance],
    ) -> Option<LocalOverrides> {
        let understood = routes.iter().filter_map(|(key, stored)| Some((key, stored.route()?)));
        let stored_rules: StoredRules<'_> =
            understood.filter(|(_, route)| service_of(PLAIN_SOURCE_PREFIX, route).is_some()).collect();
        let mut desired_rules =
            DesiredRules::of(PLAIN_SOURCE_PREFIX, current(self.containers.as_ref())?, &stored_rules);
        desired_rules.apply_policies(&served.table);
        if let Some(lag) = level::lag(store) {
            level::withhold_unsupported(&mut desired_rules, &lag);
        }
        let remote = || stored.iter().filter(|it| it.source.as_str() == PLAIN_SOURCE && !self.has_written(it));
        desired_rules.granted.retain(|key, desired| {
            let Some(route) = stored_rules.get(key) else { return !routes.contains_key(key) };
            let (holder, rule) = (service_of(PLAIN_SOURCE_PREFIX, route).unwrap_or_default(), desired.rule.to_string());
            // A rule that another node's container relies on may only gain a guard.
            containers::would_expose(route, desired)
                || !remote().any(|it| it.service.as_str().eq_ignore_ascii_case(holder) && origins::may_serve(it, &rule))
        });
        Some(desired_rules.granted.into_iter().map(|(key, desired)| (key, Some(desired.route))).collect())
    }

    /// The services whose containers must get no requests, although Docker's DNS may resolve their names.
    pub(crate) fn unready(&self) -> Vec<String> {
        names_without_task(self.containers.iter().flat_map(|snapshot| &snapshot.services))
    }

    /// The Swarm services that a manager knows to have no task, so that requests need not wait for Docker's DNS.
    pub(crate) fn without_tasks(&self) -> Vec<String> {
        names_without_task(current(self.services.as_ref()).into_iter().flat_map(|snapshot| &snapshot.services))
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

/// The names of the services that have an outage, in lower case. One that only runs outside Roo's networks still has tasks.
fn names_without_task<'a>(services: impl Iterator<Item = &'a roo_docker::Service>) -> Vec<String> {
    let down =
        services.filter(|it| it.outage.as_ref().is_some_and(|outage| outage.cause != OutageCause::NoSharedNetwork));
    down.map(|service| service.name.to_ascii_lowercase()).collect()
}
