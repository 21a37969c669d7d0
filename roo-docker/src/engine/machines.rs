//! The Swarm nodes that may have a volume of a service.

use std::collections::BTreeMap;
use std::net::IpAddr;

use super::model::task::Listed;

/// By the ID of the Swarm node: the addresses of its current tasks.
pub(crate) type Machines = BTreeMap<String, Vec<IpAddr>>;

pub(super) fn of(tasks: Vec<Listed>) -> Machines {
    let mut machines = Machines::new();
    for task in tasks {
        let has_run = task.status.container_status.is_some_and(|container| !container.id.is_empty());
        let is_current = matches!(task.desired_state.as_str(), "ready" | "running");
        if task.node.is_empty() || !(is_current || has_run) {
            continue;
        }
        // The address of a task that has ended may belong to another one.
        let attachments = task.networks_attachments.filter(|_| is_current).into_iter().flatten();
        let addresses = attachments.filter_map(|attachment| attachment.addresses).flatten();
        machines
            .entry(task.node)
            .or_default()
            .extend(addresses.filter_map(|it| it.split('/').next()?.parse::<IpAddr>().ok()));
    }
    machines
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_node_counts_if_it_has_or_had_a_container() {
        let task = |(node, desired, container): (&str, &str, &str)| {
            let task = json!({
                "ID": "t", "NodeID": node, "DesiredState": desired, "Status": { "ContainerStatus": { "ContainerID": container } },
                "NetworksAttachments": [{ "Network": {}, "Addresses": ["10.0.1.2/24"] }],
            });
            serde_json::from_value(task).expect("a task")
        };
        let tasks = [
            ("pulling", "running", ""),
            ("former", "shutdown", "c"),
            ("rejected", "shutdown", ""),
            ("", "running", ""),
        ];
        let expected = [("former".to_owned(), vec![]), ("pulling".to_owned(), vec![IpAddr::from([10, 0, 1, 2])])];
        assert_eq!(of(tasks.map(task).into()), expected.into());
    }
}
