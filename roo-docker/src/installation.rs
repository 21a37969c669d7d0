//! The Swarm commands with which an operator handles one task of this process's service.

use std::net::IpAddr;
use std::path::Path;

use roo_route::ShellWord;
use serde_json::Value;

use crate::engine::Engine;
use crate::engine::machines::SwarmService;
use crate::engine::tls::Tls;
use crate::peers::{own_container, within};

/// Commands for one task, for use in messages.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TaskCommands {
    /// The machine that runs the task.
    pub machine: String,
    /// Runs `roo` in the task of the machine on which it is typed.
    pub program: String,
    /// How to restart the task without its data.
    pub reset_steps: String,
}

/// The commands for the task at `address`, or for this process's own. `data_dir` is the data directory in the container.
/// `None` if this process is no task, or the daemon fails. Bounded as [`kin`](crate::kin) is.
pub async fn task_commands(
    host: Option<&str>,
    tls: Option<&Tls>,
    address: Option<IpAddr>,
    data_dir: &str,
) -> Option<TaskCommands> {
    let engine = Engine::connect(host, tls).ok()?;
    within(async { Ok(commands(&engine, address, data_dir).await) }).await.ok()?
}

/// A shell word for the path at which the host sees the files of this process's container. `None` outside of a container.
#[must_use]
pub fn container_root() -> Option<String> {
    let container = own_container()?;
    let client = if Path::new("/run/.containerenv").exists() { "podman" } else { "docker" };
    Some(format!("/proc/$({client} inspect -f '{{{{.State.Pid}}}}' {container:.12})/root"))
}

async fn commands(engine: &Engine, address: Option<IpAddr>, data_dir: &str) -> Option<TaskCommands> {
    let own = engine.container_json(&own_container()?).await.ok()?;
    let label = |name: &str| own["Config"]["Labels"][name].as_str().map(str::to_owned);
    let service = label("com.docker.swarm.service.name")?;
    // Only a manager knows the nodes of other tasks, and the names of nodes.
    let node = match address {
        Some(address) => {
            let mut machines = engine.machines(&service).await.unwrap_or_default().into_iter();
            machines.find(|(_, machine)| machine.addresses.contains(&address)).map(|(node, _)| node)
        }
        None => label("com.docker.swarm.node.id"),
    };
    let named = match &node {
        Some(node) => engine.swarm_node(node).await.ok().flatten(),
        None => None,
    };
    let machine = match (named, address) {
        (Some(node), _) => format!("the machine {}", node.name),
        (None, Some(address)) => format!("the machine of the task at {address}"),
        (None, None) => "this machine".to_owned(),
    };
    let program = format!(
        "docker exec $(docker ps -q --filter label=com.docker.swarm.service.name={}) /usr/bin/roo",
        ShellWord(&service)
    );
    let reset_steps = match node {
        Some(node) => reset_steps(&engine.swarm_service(&service).await, &node, &machine, &own, data_dir),
        None => format!("`{program} doctor` on {machine} prints the commands"),
    };
    Some(TaskCommands { machine, program, reset_steps })
}

/// Swarm restarts a task that is stopped by hand, and Docker keeps a volume while any container refers to it.
fn reset_steps(service: &SwarmService, node: &str, machine: &str, container: &Value, data_dir: &str) -> String {
    let mut mounts = container["Mounts"].as_array().into_iter().flatten();
    let volume = mounts.find(|mount| mount["Destination"] == data_dir).and_then(|mount| mount["Name"].as_str());
    let delete = volume.map_or(format!("empty the directory that is mounted at {data_dir}"), |volume| {
        let volume = ShellWord(volume);
        format!("run `docker ps -aq --filter volume={volume} | xargs -r docker rm -f; docker volume rm {volume}`")
    });
    let (exclude, include) = (service.exclude(node), service.include(node));
    format!("run `{exclude}` on a manager; on {machine}, {delete}; then run `{include}` on a manager")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reset_stops_the_task_before_it_removes_the_data_volume() {
        let service = SwarmService::of("roo_roo", &Value::Null);
        let mounts = [("/backups", "roo_roo-backups"), ("/data", "roo_roo-data")];
        let mounts = mounts.map(|(at, name)| serde_json::json!({ "Destination": at, "Name": name }));
        let steps = reset_steps(&service, "n1", "this machine", &serde_json::json!({ "Mounts": mounts }), "/data");
        let parts = ["--constraint-add 'node.id!=n1' roo_roo", "docker volume rm roo_roo-data`", "--constraint-rm"];
        let positions = parts.map(|part| steps.find(part));
        assert!(positions[0].is_some() && positions.is_sorted(), "{steps}");
        assert!(!reset_steps(&service, "n1", "this machine", &Value::Null, "/data").contains("volume rm"));
    }
}
