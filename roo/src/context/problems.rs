//! The problems that this node's background tasks have found. The monitor lists them for `roo doctor` and the dashboard.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use roo_route::HostPattern;
use tokio::time::Instant;

use crate::model::check::Check;

/// Requests can cause problems of routes, so those are limited in number and expire.
const OF_ROUTES_MAX: usize = 100;
const OF_ROUTES_TTL: Duration = Duration::from_hours(24);

/// The subject of the problem of a node that has closed the proxy's ports.
pub(crate) const CLOSED_PORTS: &str = "ports";

#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct TaskProblem {
    /// The routes that have it. If there are none, the node has it, and `message` follows the node's name.
    pub(crate) hosts: Vec<HostPattern>,
    pub(crate) is_error: bool,
    pub(crate) message: String,
    pub(crate) fix: &'static str,
}

/// The check, and the subject, which may be empty.
type Id = (Check, String);

/// Cheap to clone.
#[derive(Clone, Default)]
pub(crate) struct Problems(Arc<Mutex<BTreeMap<Id, (Instant, TaskProblem)>>>);

impl Problems {
    /// Returns the problem that it replaces.
    pub(crate) fn set(&self, check: Check, subject: &str, problem: TaskProblem) -> Option<TaskProblem> {
        let (mut all, id) = (self.0.lock(), (check, subject.to_owned()));
        all.retain(|_, entry| is_current(entry));
        let previous = all.remove(&id).map(|(_, problem)| problem);
        if problem.hosts.is_empty() || all.len() < OF_ROUTES_MAX {
            all.insert(id, (Instant::now(), problem));
        }
        previous
    }

    /// Returns whether there was a problem.
    pub(crate) fn clear(&self, check: Check, subject: &str) -> bool {
        self.0.lock().remove(&(check, subject.to_owned())).is_some()
    }

    /// Whether the node has closed the proxy's ports because of its disk, or waits for a restore or a file before it opens them.
    pub(crate) fn keep_ports_closed(&self) -> bool {
        let all = self.0.lock();
        all.contains_key(&(Check::Disk, CLOSED_PORTS.to_owned())) || all.contains_key(&(Check::Node, String::new()))
    }

    pub(crate) fn list(&self) -> Vec<(Id, TaskProblem)> {
        let all = self.0.lock();
        all.iter()
            .filter(|(_, entry)| is_current(entry))
            .map(|(id, (_, problem))| (id.clone(), problem.clone()))
            .collect()
    }
}

fn is_current((at, problem): &(Instant, TaskProblem)) -> bool {
    problem.hosts.is_empty() || at.elapsed() < OF_ROUTES_TTL
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_problems_of_routes_are_limited_and_expire() {
        let problems = Problems::default();
        let of_route = TaskProblem { hosts: vec!["app.test".parse().expect("a host")], ..TaskProblem::default() };
        for number in 0..2 * OF_ROUTES_MAX {
            problems.set(Check::Domain, &number.to_string(), of_route.clone());
        }
        problems.set(Check::Update, "list", TaskProblem::default());
        assert_eq!(problems.list().len(), OF_ROUTES_MAX + 1);
        tokio::time::advance(OF_ROUTES_TTL).await;
        assert_eq!(problems.list().len(), 1);
        assert!(problems.clear(Check::Update, "list") && problems.list().is_empty());
    }
}
