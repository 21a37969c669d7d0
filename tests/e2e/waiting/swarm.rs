//! Waits of Swarm tasks, by a mock Docker daemon.

use std::net::SocketAddr;

use serde_json::{Value, json};

use super::{are_quiet, waits_for};
use crate::docker::daemon::{Answer, Daemon, State, address, isolated, service};
use crate::monitor::notify::webhook;
use crate::support::cluster::{Node, Start};
use crate::support::context::Context;
use crate::support::wait::until;
use crate::support::{Result, ensure};

const DEPLOYED: &str = "2026-01-01T00:00:00Z";
const PORT_TAKEN: &str = "starting container failed: port is already allocated";

fn task(machine: u8, desired: &str, state: &str, error: &str) -> Value {
    let container = if matches!(state, "rejected" | "preparing") { "" } else { "c" };
    json!({
        "ID": format!("{machine}{state}"), "ServiceID": "roo", "NodeID": format!("node{machine}"), "DesiredState": desired,
        "CreatedAt": DEPLOYED, "Status": { "State": state, "Err": error, "ContainerStatus": { "ContainerID": container } },
        "NetworksAttachments": [{ "Network": {}, "Addresses": [format!("{}/8", address(machine))] }],
    })
}

/// Starts the tasks of machines 1 and 2, of which the tasks `third` never do.
async fn two_of_three(context: &Context, third: &[Value]) -> Result<(Daemon, Vec<Node>)> {
    let mut state = State { tasks: third.to_vec(), ..State::default() };
    state.services.push(json!({ "ID": "roo", "CreatedAt": DEPLOYED, "Spec": { "Name": "roo" } }));
    let mut endpoints = Vec::new();
    for machine in [1, 2] {
        let (id, ip) = (machine.to_string().repeat(64), address(machine));
        let labels = json!({ "com.docker.swarm.service.id": "roo", "com.docker.swarm.service.name": "roo",
            "com.docker.swarm.node.id": format!("node{machine}") });
        let networks = json!({ "Networks": { "forenet": { "NetworkID": "net", "EndpointID": id, "IPAddress": ip } } });
        state.containers.push(json!({ "Id": id, "Names": ["/roo"], "Labels": labels, "NetworkSettings": networks }));
        state.tasks.push(task(machine, "running", "running", ""));
        endpoints.push(json!({ "EndpointID": id, "EndpointIP": ip }));
    }
    state
        .answers
        .insert("/networks/net".to_owned(), Answer::json(&json!({ "Services": { "roo": { "Tasks": endpoints } } })));
    for node in ["node1", "node2", "node3"] {
        state.answers.insert(
            format!("/nodes/{node}"),
            Answer::json(&json!({ "Status": { "State": "ready", "Addr": "192.0.2.1" } })),
        );
    }
    let (daemon, mut nodes) = (Daemon::start(context, "manager", state)?, Vec::new());
    for machine in [1_u8, 2] {
        // A process finds its container's ID in the source of this mount.
        let directory = context.path(&machine.to_string().repeat(64));
        std::fs::create_dir(&directory)?;
        std::fs::write(directory.join("hosts"), "")?;
        let script = format!(r#"mount --bind '{}/hosts' /etc/hosts && exec "$0" "$@""#, directory.display());
        let start = Start::new(context, &format!("node{machine}")).raft(SocketAddr::from((address(machine), 6300)));
        let start = start.under(["unshare", "--mount", "sh", "-c", &script].map(str::to_owned));
        nodes.push(start.root_token().args(daemon.args()).args(["--peers", "127.0.1.1:6300"]).spawn().await?);
    }
    Ok((daemon, nodes))
}

/// A task of the third machine. Its address must not be one of this namespace, which would count as a response.
fn third(desired: &str, state: &str, error: &str) -> Value {
    let mut task = task(3, desired, state, error);
    task["NetworksAttachments"] = json!([]);
    task
}

#[tokio::test]
async fn a_task_that_never_ran_shows_its_error_and_is_not_awaited_outside_the_placement() -> Result<()> {
    isolated(async {
        for (state, error) in [("rejected", "No such image: roo:latest"), ("failed", PORT_TAKEN)] {
            let context = Context::new();
            let tasks = [third("shutdown", state, error), third("ready", "preparing", "")];
            let (daemon, nodes) = two_of_three(&context, &tasks).await?;
            let wait = waits_for(&nodes[0], &[error, "--constraint-add 'node.id!=node3' roo`"]).await?;
            ensure!(!wait.contains("UDP 4789"), "{wait}");
            are_quiet(&[&nodes[0], &nodes[1]]).await?;
            daemon.change(|state| state.tasks[1]["DesiredState"] = json!("shutdown"));
            nodes[0].ready().await?;
        }
        Ok(())
    })
    .await
}

#[tokio::test]
async fn a_machine_that_may_have_run_roo_is_awaited_until_its_swarm_node_is_removed() -> Result<()> {
    isolated(async {
        let context = Context::new();
        let tasks = [third("shutdown", "failed", PORT_TAKEN), third("ready", "preparing", "")];
        let (daemon, nodes) = two_of_three(&context, &tasks).await?;
        // The service is older than the other tasks, so the history may have lost a task that ran.
        daemon.change(|state| {
            state.services[0]["CreatedAt"] = json!("2025-01-01T00:00:00Z");
            state.tasks[1]["DesiredState"] = json!("shutdown");
        });
        waits_for(&nodes[0], &["node3 had a task", "`docker service rm roo`"]).await?;
        let down = json!({ "Spec": { "Role": "manager" }, "Status": { "State": "down" } });
        daemon.change(|state| drop(state.answers.insert("/nodes/node3".to_owned(), Answer::json(&down))));
        waits_for(&nodes[0], &["node3 is down", "`docker node demote node3 && docker node rm node3`"]).await?;
        daemon.change(|state| drop(state.answers.remove("/nodes/node3")));
        nodes[0].ready().await
    })
    .await
}

#[tokio::test]
async fn a_swarm_whose_services_nobody_reads_is_an_error_and_a_notification() -> Result<()> {
    let (context, (server, inbox)) = (Context::new(), webhook().await?);
    let state = State { services: vec![service("app", "app.test", 0)], ..State::default() };
    let daemon = Daemon::start(&context, "manager", state)?;
    let start = Start::new(&context, "node").args(["--notify", &server.url(), "--notify-after", "1s"]);
    let node = start.args(daemon.args()).spawn().await?;
    until("the labels are read", async || {
        ensure!(node.api.get("/roo/v1/routes/app.test:http").await?.status == 200);
        Ok(())
    })
    .await?;
    let attention = async || Result::<String>::Ok(node.api.get("/roo/v1/attention").await?.text());
    ensure!(!attention().await?.contains("no node reads"));
    daemon.change(|state| state.is_worker = true);
    inbox.ends_with("docker", "firing").await?;
    let text = attention().await?;
    ensure!(text.contains("no node reads the labels of Swarm services") && text.contains("on a manager"), "{text}");
    are_quiet(&[&node]).await
}
