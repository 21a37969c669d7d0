//! Stopped containers, and services without tasks, keep their routes until another one wants them.

use std::time::Duration;

use serde_json::{Value, json};

use super::daemon::{Daemon, PORT, State, address, backends, container, isolated, service, task};
use super::{ask, ended, pair, served_by};
use crate::apply::Cli;
use crate::monitor::notify::webhook;
use crate::support::cli::{self, ok};
use crate::support::cluster::{Cluster, Node, Start, formed};
use crate::support::context::Context;
use crate::support::dns::Dns;
use crate::support::wait::until;
use crate::support::{Result, ensure};

pub(super) fn labelled(mut container: Value, labels: &[(&str, &str)]) -> Value {
    for (label, value) in labels {
        container["Labels"][*label] = json!(value);
    }
    container
}

pub(super) fn exit(container: &mut Value, code: u8) {
    container["State"] = json!("exited");
    container["Status"] = json!(format!("Exited ({code}) 1 second ago"));
    container["NetworkSettings"]["Networks"]["forenet"]["IPAddress"] = json!("");
}

/// Waits until a command prints all of `parts`, and returns its output.
pub(super) async fn prints(node: &Node, args: &[&str], parts: &[&str]) -> Result<String> {
    until(&format!("{args:?} prints {parts:?}"), async || {
        let text = cli::text(&cli::roo(Some(node), args).await?);
        ensure!(parts.iter().all(|part| text.contains(part)), "{text}");
        Ok(text)
    })
    .await
}

/// Waits until `roo status` and the attention list have no problem with a label, a service or a route.
pub(super) async fn has_no_problem(node: &Node) -> Result<()> {
    until("nothing is reported", async || {
        let status = ok(node, &["status"]).await?;
        ensure!(!["down:", "label:", "not-manager"].iter().any(|line| status.contains(line)), "{status}");
        let attention = node.api.get("/roo/v1/attention").await?.text();
        ensure!(!["\"label\"", "\"service\"", "\"instances\""].iter().any(|it| attention.contains(it)), "{attention}");
        Ok(())
    })
    .await
}

async fn responds(node: &Node, host: &str, status: &str) -> Result<()> {
    until(&format!("{host} responds with {status}"), async || {
        let answer = ask(node, host).await?;
        ensure!(answer.starts_with(status), "{answer}");
        Ok(())
    })
    .await
}

#[tokio::test]
async fn a_stopped_container_is_reported_and_keeps_its_site_until_it_is_removed() -> Result<()> {
    isolated(async {
        let (context, (hook, inbox)) = (Context::new(), webhook().await?);
        // They keep listening, as another container with the same address would.
        backends([1, 2, 3, 4, 9]).await?;
        let own_url = format!("http://{}:{PORT}", address(3));
        let mut containers = vec![
            container("shop", "shop.a.test", 1),
            labelled(container("admin", "admin.a.test", 2), &[("roo.clients.allow", "192.0.2.0/24")]),
            labelled(container("hass", "hass.a.test", 3), &[("roo.to", &own_url)]),
            container("blog", "blog.a.test", 4),
            container("never", "never.test", 5),
            container("wildcard", "*.a.test", 9),
        ];
        containers[2]["Labels"].as_object_mut().map(|labels| labels.remove("roo.port"));
        exit(&mut containers[4], 1);
        let daemon = Daemon::start(&context, "docker", State { containers, is_worker: true, ..State::default() })?;
        let notify = ["--notify", &hook.url(), "--notify-after", "1s"];
        let start = Start::new(&context, "node").args(daemon.args()).args(notify);
        let mut node = start.spawn().await?;
        served_by(&node, "hass.a.test", 3).await?;
        ok(&node, &["route", "pause", "blog.a.test", "--message", "Back at noon."]).await?;
        daemon.change(|state| {
            state.containers[..4].iter_mut().zip([3, 137, 0, 0]).for_each(|(one, code)| exit(one, code));
            state.containers[1]["OOMKilled"] = json!(true);
        });
        let causes =
            ["shop exited with code 3", "admin was killed because it ran out of memory", "hass exited with code 0"];
        inbox.ends_with("shop.a.test:http", "firing").await?;
        for is_restarted in [false, true] {
            if is_restarted {
                node.stop().await?;
                node = start.spawn().await?;
            }
            let status = prints(&node, &["status"], &causes).await?;
            ensure!(!status.contains("service blog") && !status.contains("never"), "{status}");
            let parts = ["route shop.a.test:http is down", causes[0], "`docker start shop`"];
            prints(&node, &["doctor", "--skip", "dns"], &parts).await?;
            for (host, status) in [("shop", "503"), ("admin", "403"), ("hass", "503"), ("blog", "503")] {
                let answer = ask(&node, &format!("{host}.a.test")).await?;
                ensure!(answer.starts_with(status), "{host}: {answer}");
            }
            ensure!(ask(&node, "never.test").await?.starts_with("404"));
        }
        daemon.change(|state| {
            state.containers.drain(..4);
            state.containers.push(container("shop", "shop.a.test", 1));
        });
        // Polling the site would collect enough 503s for a notification of their own.
        prints(&node, &["service", "ls", "shop"], &[&address(1).to_string()]).await?;
        served_by(&node, "shop.a.test", 1).await?;
        served_by(&node, "hass.a.test", 9).await?;
        inbox.ends_with("shop.a.test:http", "resolved").await?;
        has_no_problem(&node).await
    })
    .await
}

#[tokio::test]
async fn a_stopped_container_yields_to_every_other_writer_and_is_known_to_all_nodes() -> Result<()> {
    isolated(async {
        let context = Context::new();
        backends(1..=9).await?;
        let names = ["container", "node", "swarm", "file", "manual", "replica", "down"];
        let old = |name: &&str| container(name, &format!("{name}.test"), 1);
        let mut containers: Vec<Value> = names.iter().map(old).collect();
        containers.push(labelled(container("canary", "main.test", 1), &[("roo.weight", "90")]));
        containers.iter_mut().for_each(|one| one["Id"] = json!(one["Names"][0].as_str().map(|name| &name[1..])));
        let stopping = containers.len();
        containers.push(container("main", "main.test", 8));
        let first = Daemon::start(&context, "first", State { containers, ..State::default() })?;
        let state =
            State { containers: vec![container("replica", "replica.test", 7)], is_worker: true, ..State::default() };
        let second = Daemon::start(&context, "second", state)?;
        let dns = Dns::start(Vec::new()).await?;
        let plan = Cluster::plan(&context, 2, &["--resolver", &dns.address.to_string()])?;
        let nodes =
            [plan[0].clone().args(first.args()).spawn().await?, plan[1].clone().args(second.args()).spawn().await?];
        formed(&nodes).await?;
        served_by(&nodes[1], "down.test", 1).await?;

        first.change(|state| state.containers[..stopping].iter_mut().for_each(|one| exit(one, 2)));
        prints(&nodes[1], &["status"], &["down exited with code 2"]).await?;
        responds(&nodes[1], "down.test", "503").await?;
        first.change(|state| {
            state.containers.push(container("new", "container.test", 2));
            (state.services, state.tasks) = (vec![service("swarm", "swarm.test", 1)], vec![task("swarm", 4)]);
        });
        second.change(|state| state.containers.push(container("elsewhere", "node.test", 3)));
        let file = format!("routes: {{file.test:http: '{}:{PORT}'}}", address(5));
        Cli::new(&context, &nodes[1].api).pipe(&file, "apply - --yes", 0).await?;
        ok(&nodes[0], &["route", "add", "http://manual.test", &format!("{}:{PORT}", address(6))]).await?;
        ok(&nodes[0], &["route", "pause", "down.test"]).await?;
        for node in &nodes {
            for (name, backend) in names.iter().zip(2..=7) {
                served_by(node, &format!("{name}.test"), backend).await?;
            }
            for _ in 0..20 {
                ensure!(ask(node, "main.test").await? == "8", "the stopped canary has a share");
            }
            has_no_problem(node).await?;
        }
        Ok(())
    })
    .await
}

/// Takes `a.test` down in the daemon of a node with a slow disk. A route file must be able to replace that route as soon as
/// the other node responds with 503. That node has no daemon, so its responses depend on the store alone.
async fn is_replaceable_once_down(state: State, stop: impl FnOnce(&mut State)) -> Result<()> {
    let (context, dns) = (Context::new(), Dns::start(Vec::new()).await?);
    backends(1..=4).await?;
    let daemon = Daemon::start(&context, "docker", state)?;

    let plan = Cluster::plan(&context, 2, &["--resolver", &dns.address.to_string()])?;
    let (writer, disk) = plan[0].clone().args(daemon.args()).with_shim()?;
    let nodes = [writer.spawn().await?, plan[1].spawn().await?];
    formed(&nodes).await?;
    let other = &nodes[1];
    served_by(other, "a.test", 1).await?;

    disk.slow_disk(Duration::from_millis(150))?;
    daemon.change(stop);
    responds(other, "a.test", "503").await?;

    let file = format!("routes: {{a.test:http: '{}:{PORT}'}}", address(4));
    Cli::new(&context, &other.api).pipe(&file, "apply - --yes", 0).await?;
    served_by(other, "a.test", 4).await
}

/// The instances of `b` and `c` are removed from the store after that of `a`, each with its own write.
fn three_containers() -> State {
    let containers = vec![container("a", "a.test", 1), container("b", "b.test", 2), container("c", "c.test", 3)];
    State { containers, is_worker: true, ..State::default() }
}

#[tokio::test]
async fn the_route_of_an_exited_container_is_replaceable_once_it_is_down() -> Result<()> {
    let stop = |state: &mut State| state.containers.iter_mut().for_each(|one| exit(one, 1));
    isolated(is_replaceable_once_down(three_containers(), stop)).await
}

#[tokio::test]
async fn the_route_of_an_unhealthy_container_is_replaceable_once_it_is_down() -> Result<()> {
    let fail = |state: &mut State| {
        for container in &mut state.containers {
            container["Status"] = json!("Up 1 minute (unhealthy)");
        }
    };
    isolated(is_replaceable_once_down(three_containers(), fail)).await
}

#[tokio::test]
async fn the_route_of_a_service_without_replicas_is_replaceable_once_it_is_down() -> Result<()> {
    // Swarm changes the replica count first, and then stops the task.
    let state = State { services: vec![service("a", "a.test", 0)], tasks: vec![task("a", 1)], ..State::default() };
    isolated(is_replaceable_once_down(state, |state| state.tasks.clear())).await
}

/// Identifies the lock of the Swarm writer by the revision at which it was taken.
async fn swarm_lock(node: &Node) -> Result<String> {
    let lock = node.api.get("/roo/v1/kv/com.roo.lock:swarm").await?;
    ensure!(lock.status == 200 && !lock.header("etag").is_empty(), "nobody holds the lock: {lock:?}");
    Ok(lock.header("etag").to_owned())
}

#[tokio::test]
async fn a_manager_with_a_slow_disk_keeps_its_lock_and_stores_a_new_service() -> Result<()> {
    isolated(async {
        let (context, dns) = (Context::new(), Dns::start(Vec::new()).await?);
        backends(1..=2).await?;
        let state = State { services: vec![service("a", "a.test", 1)], tasks: vec![task("a", 1)], ..State::default() };
        let daemon = Daemon::start(&context, "manager", state)?;
        let start = Start::new(&context, "node").args(daemon.args()).args(["--resolver", &dns.address.to_string()]);
        let (start, disk) = start.with_shim()?;
        let node = start.spawn().await?;
        served_by(&node, "a.test", 1).await?;

        let lock = swarm_lock(&node).await?;

        // The writer stores the tasks and then the routes. These two writes outlast the 3 s TTL of its lock.
        disk.slow_disk(Duration::from_millis(2000))?;
        daemon.change(|state| {
            state.services = vec![service("a", "a.test", 0), service("b", "b.test", 1)];
            state.tasks = vec![task("b", 2)];
        });
        served_by(&node, "b.test", 2).await?;

        // This write follows any expiry of the lock in the log.
        disk.slow_disk(Duration::ZERO)?;
        node.api.put("key", "value").await?;
        ensure!(swarm_lock(&node).await? == lock, "the writer has lost its lock, and has taken another one");
        Ok(())
    })
    .await
}

#[tokio::test]
async fn a_service_without_tasks_is_reported_without_a_request_and_yields_too() -> Result<()> {
    isolated(async {
        let (context, dns) = (Context::new(), Dns::start(Vec::new()).await?);
        backends([1, 2]).await?;
        let services =
            vec![service("off", "off.test", 0), service("old", "old.test", 0), service("bad", "bad.test", 1)];
        let tasks = vec![ended("bad", "failed", "task: non-zero exit (7)")];
        let daemon = Daemon::start(&context, "manager", State { services, tasks, ..State::default() })?;
        let (_, nodes, worker) = pair(&context, &daemon, &dns).await?;
        let parts = ["error instances", "route off.test:http is down", "route bad.test:http is down", "exit (7)"];
        until("the routes are down", async || {
            let doctor = cli::text(&cli::roo(Some(&nodes[1]), &["doctor", "--skip", "dns"]).await?);
            let doctor = doctor.split_whitespace().collect::<Vec<_>>().join(" ");
            ensure!(parts.iter().all(|part| doctor.contains(part)), "{doctor}");
            Ok(())
        })
        .await?;
        daemon.change(|state| state.services.truncate(2));
        worker.change(|state| state.containers.push(container("new", "old.test", 1)));
        nodes[0].route("off.test:http", &format!("http://{}:{PORT}", address(2))).await?;
        served_by(&nodes[0], "old.test", 1).await?;
        served_by(&nodes[0], "off.test", 2).await?;
        has_no_problem(&nodes[0]).await
    })
    .await
}
