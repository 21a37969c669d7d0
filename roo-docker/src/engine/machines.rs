//! The Swarm nodes that may have a volume of a service.

use std::collections::BTreeMap;
use std::net::IpAddr;

use jiff::Timestamp;
use roo_route::ShellWord;
use serde_json::Value;

use super::model::task::Listed;
use super::{Engine, EngineError};

/// Begins Swarm's error for a container whose process was never started, as with a port that is taken.
const START_FAILED: &str = "starting container failed";

/// By the ID of the Swarm node.
pub(crate) type Machines = BTreeMap<String, Machine>;

/// What the task history shows of one Swarm node. Swarm keeps only the last few tasks of each.
#[derive(Debug, Default)]
pub(crate) struct Machine {
    /// The addresses of its current tasks.
    pub(crate) addresses: Vec<IpAddr>,
    /// Whether Swarm wants a task on it.
    pub(crate) is_scheduled: bool,
    /// When its current task was created.
    pub(crate) scheduled_at: Option<Timestamp>,
    /// Whether one of its tasks had a container.
    pub(crate) had_container: bool,
    /// Whether all of those containers failed to start.
    pub(crate) never_started: bool,
    /// Swarm's latest error, unless a task runs.
    pub(crate) error: Option<String>,
}

pub(super) fn of(tasks: Vec<Listed>) -> Machines {
    let mut by_node = BTreeMap::<String, Vec<Listed>>::new();
    for task in tasks.into_iter().filter(|task| !task.node.is_empty()) {
        by_node.entry(task.node.clone()).or_default().push(task);
    }
    let machines = by_node.into_iter().map(|(node, tasks)| (node, machine(tasks)));
    machines.filter(|(_, machine)| machine.is_scheduled || machine.had_container).collect()
}

fn machine(mut tasks: Vec<Listed>) -> Machine {
    let created_at = |task: &Listed| task.created_at.parse::<Timestamp>().ok();
    tasks.sort_by_key(created_at);
    let has_container = |task: &Listed| task.status.container_status.as_ref().is_some_and(|it| !it.id.is_empty());
    let failed_to_start = |task: &Listed| task.status.err.starts_with(START_FAILED);
    // Swarm creates the next container before the restart delay, and ends that task if the node leaves the placement.
    let is_next = |task: &Listed| {
        matches!(task.status.state.as_str(), "ready" | "starting" | "shutdown" | "rejected")
            && tasks.last().is_some_and(|last| last.id == task.id)
    };
    let current = || tasks.iter().filter(|task| matches!(task.desired_state.as_str(), "ready" | "running"));
    // The address of a task that has ended may belong to another one.
    let attachments = current().flat_map(|task| task.networks_attachments.iter().flatten());
    let addresses = attachments.flat_map(|attachment| attachment.addresses.iter().flatten());
    let error = tasks.iter().rev().map(|task| &task.status.err).find(|error| !error.is_empty());
    Machine {
        addresses: addresses.filter_map(|address| address.split('/').next()?.parse().ok()).collect(),
        is_scheduled: current().next().is_some(),
        scheduled_at: current().next_back().and_then(created_at),
        had_container: tasks.iter().any(has_container),
        never_started: tasks.iter().any(failed_to_start)
            && tasks.iter().all(|task| !has_container(task) || failed_to_start(task) || is_next(task)),
        error: error.filter(|_| current().all(|task| task.status.state != "running")).cloned(),
    }
}

/// A node of the swarm.
#[derive(Debug, Default)]
pub(crate) struct SwarmNode {
    pub(crate) id: String,
    /// Its host name and address.
    pub(crate) name: String,
    pub(crate) is_down: bool,
    pub(crate) is_manager: bool,
}

impl Engine {
    /// `None` if the node was removed from the swarm.
    pub(crate) async fn swarm_node(&self, id: &str) -> Result<Option<SwarmNode>, EngineError> {
        let node: Value = match self.get("inspect a node", &format!("/nodes/{id}")).await {
            Ok(node) => node,
            Err(EngineError::Refused { status: 404, .. }) => return Ok(None),
            // A socket proxy may hide nodes.
            Err(EngineError::Refused { .. }) => Value::Null,
            Err(error) => return Err(error),
        };
        let host = node["Description"]["Hostname"].as_str().unwrap_or(id);
        Ok(Some(SwarmNode {
            id: id.to_owned(),
            name: node["Status"]["Addr"].as_str().map_or(host.to_owned(), |address| format!("{host} at {address}")),
            is_down: node["Status"]["State"] == "down",
            is_manager: node["Spec"]["Role"] == "manager",
        }))
    }

    /// The facts are unknown on a worker, and behind a socket proxy that hides them.
    pub(crate) async fn swarm_service(&self, name: &str) -> SwarmService {
        let inspected = self.get::<Value>("inspect a service", &format!("/services/{name}")).await;
        SwarmService::of(name, &inspected.unwrap_or_default())
    }
}

/// A service of the swarm.
#[derive(Debug)]
pub(crate) struct SwarmService {
    pub(crate) name: String,
    pub(crate) created_at: Option<Timestamp>,
    /// The key and value of a node label that its placement requires.
    label: Option<(String, String)>,
}

impl SwarmService {
    pub(crate) fn of(name: &str, inspected: &Value) -> Self {
        let is_plain = |word: &str| word.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"._-".contains(&byte));
        let label = |constraint: &Value| {
            let (key, value) = constraint.as_str()?.trim().strip_prefix("node.labels.")?.split_once("==")?;
            let (key, value) = (key.trim(), value.trim());
            (is_plain(key) && is_plain(value)).then(|| (key.to_owned(), value.to_owned()))
        };
        let constraints = inspected["Spec"]["TaskTemplate"]["Placement"]["Constraints"].as_array();
        Self {
            name: name.to_owned(),
            created_at: inspected["CreatedAt"].as_str().and_then(|at| at.parse().ok()),
            label: constraints.into_iter().flatten().find_map(label),
        }
    }

    /// The command that takes a node out of the placement. It prefers a label: an update of the service restarts all tasks.
    pub(crate) fn exclude(&self, node: &str) -> String {
        match &self.label {
            Some((key, _)) => format!("docker node update --label-rm {} {node}", ShellWord(key)),
            None => {
                format!("docker service update --detach --constraint-add 'node.id!={node}' {}", ShellWord(&self.name))
            }
        }
    }

    /// The command that undoes [`exclude`](Self::exclude).
    pub(crate) fn include(&self, node: &str) -> String {
        match &self.label {
            Some((key, value)) => {
                format!("docker node update --label-add {}={} {node}", ShellWord(key), ShellWord(value))
            }
            None => {
                format!("docker service update --detach --constraint-rm 'node.id!={node}' {}", ShellWord(&self.name))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    const PORT_TAKEN: &str = "starting container failed: port is already allocated";

    /// The machine of these tasks, oldest first: desired state, state, container and error.
    fn machine(tasks: &[(&str, &str, &str, &str)]) -> Option<Machine> {
        let task = |(number, (desired, state, container, error)): (usize, &(&str, &str, &str, &str))| {
            let task = json!({
                "ID": format!("t{number}"), "NodeID": "n", "DesiredState": desired, "CreatedAt": format!("2026-01-01T00:00:0{number}Z"),
                "Status": { "State": state, "Err": error, "ContainerStatus": { "ContainerID": container } },
                "NetworksAttachments": [{ "Network": {}, "Addresses": ["10.0.1.2/24"] }],
            });
            serde_json::from_value(task).expect("a task")
        };
        of(tasks.iter().enumerate().rev().map(task).collect()).remove("n")
    }

    #[test]
    fn a_node_counts_if_it_is_scheduled_or_had_a_container() {
        let rejected = ("shutdown", "rejected", "", "No such image");
        assert!(machine(&[rejected]).is_none());
        let pulling = machine(&[rejected, ("ready", "preparing", "", "")]).expect("a machine");
        assert_eq!(pulling.addresses, [IpAddr::from([10, 0, 1, 2])]);
        assert_eq!(pulling.error.as_deref(), Some("No such image"));
        assert!(machine(&[("shutdown", "shutdown", "c", "")]).expect("a machine").addresses.is_empty());
        assert_eq!(machine(&[rejected, ("running", "running", "c", "")]).expect("a machine").error, None);
    }

    #[test]
    fn a_node_leaves_the_placement_by_its_label_if_the_service_requires_one() {
        let exclude = |constraint: &str| {
            let service = json!({ "Spec": { "TaskTemplate": { "Placement": { "Constraints": [constraint] } } } });
            SwarmService::of("roo", &service).exclude("n1")
        };
        assert_eq!(exclude("node.labels.edge == true"), "docker node update --label-rm edge n1");
        for constraint in ["node.role==manager", "node.labels.edge!=true", "node.labels.a b==true"] {
            assert!(exclude(constraint).ends_with("--constraint-add 'node.id!=n1' roo"), "{constraint}");
        }
    }

    #[test]
    fn only_containers_that_failed_to_start_never_ran() {
        let (taken, stopped) = (("shutdown", "failed", "c", PORT_TAKEN), ("shutdown", "shutdown", "c", ""));
        let (crashed, running) =
            (("shutdown", "failed", "c", "task: non-zero exit (1)"), ("shutdown", "running", "c", ""));
        for (tasks, never_started) in [
            (&[taken, taken][..], true),
            (&[taken, stopped], true),
            (&[stopped], false),
            (&[stopped, taken], false),
            (&[taken, crashed], false),
            (&[taken, running], false),
        ] {
            assert_eq!(machine(tasks).expect("a machine").never_started, never_started, "{tasks:?}");
        }
    }
}
