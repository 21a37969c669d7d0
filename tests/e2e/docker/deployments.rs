//! What visitors, operators and CI see of a deployment.

use std::process::Stdio;

use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt, BufReader, Lines};
use tokio::process::{Child, ChildStderr, Command};

use super::daemon::{Daemon, PORT, State, address, backends, container, isolated, service, task};
use super::scale::{is_in_state, scaled};
use super::stopped::{has_no_problem, labelled, prints};
use super::{ask, ended, served_by};
use crate::monitor::notify::webhook;
use crate::support::api::{request, send};
use crate::support::cli::{self, ok};
use crate::support::cluster::{Cluster, Node, Start, formed};
use crate::support::context::{Context, roo_bin};
use crate::support::dns::Dns;
use crate::support::wait::{PATIENCE, until};
use crate::support::{Result, bail, ensure};

const CRASH: &str = "task: non-zero exit (3)";

/// A running `roo route wait`.
pub(super) struct Wait(Child, Lines<BufReader<ChildStderr>>);

impl Wait {
    pub(super) fn start(node: &Node, args: &[&str]) -> Result<Self> {
        let mut command = Command::new(roo_bin());
        command.args(["route", "wait", "--addr", &node.api.address.to_string()]).args(args).env_clear();
        command.envs(node.api.token.as_ref().map(|token| ("ROO_TOKEN", token)));
        let mut child = command.stderr(Stdio::piped()).kill_on_drop(true).spawn()?;
        let lines = BufReader::new(child.stderr.take().expect("a pipe")).lines();
        Ok(Self(child, lines))
    }

    pub(super) async fn prints(&mut self, text: &str) -> Result<()> {
        let mut printed = String::new();
        while let Ok(Ok(Some(line))) = tokio::time::timeout(PATIENCE, self.1.next_line()).await {
            if line.contains(text) {
                return Ok(());
            }
            printed += &format!("{line}\n");
        }
        bail!("`roo route wait` did not print `{text}`:\n{printed}")
    }

    pub(super) async fn ends(mut self, code: i32, text: &str) -> Result<()> {
        self.prints(text).await?;
        let status = self.0.wait().await?;
        ensure!(status.code() == Some(code), "{status} after `{text}`");
        Ok(())
    }
}

/// The doctor's findings about services and routes, each as `severity check: message`.
async fn findings(node: &Node) -> Result<Vec<String>> {
    let found = node.api.get("/roo/v1/doctor?skip=dns,descriptors,disk,api,voters,clock").await?.json()?;
    let line = |it: &Value| format!("{} {}: {}", it["severity"], it["check"], it["message"]).replace('"', "");
    Ok(found["findings"].as_array().into_iter().flatten().map(line).collect())
}

async fn has_one_finding(node: &Node, start: &str, part: &str) -> Result<()> {
    until(&format!("the doctor finds only {start}"), async || {
        let found = findings(node).await?;
        ensure!(matches!(&found[..], [only] if only.starts_with(start) && only.contains(part)), "{found:?}");
        Ok(())
    })
    .await
}

pub(super) fn of_image(mut task: Value, image: &str) -> Value {
    task["Spec"] = json!({ "ContainerSpec": { "Image": image } });
    task
}

/// As `docker service update` leaves the service, before Swarm begins the update.
pub(super) fn deploy(state: &mut State, image: &str) {
    state.services[0]["Spec"]["TaskTemplate"] = json!({ "ContainerSpec": { "Image": image } });
    state.services[0]["UpdateStatus"] = Value::Null;
}

#[tokio::test]
async fn ci_and_all_nodes_learn_how_an_update_ends() -> Result<()> {
    isolated(async {
        let (context, dns, (hook, inbox)) = (Context::new(), Dns::start(Vec::new()).await?, webhook().await?);
        backends([1]).await?;
        let tasks = vec![of_image(task("shop", 1), "shop:1")];
        let mut state = State { services: vec![service("shop", "shop.test", 1)], tasks, ..State::default() };
        deploy(&mut state, "shop:1");
        let daemon = Daemon::start(&context, "manager", state)?;
        let flags = ["--resolver", &dns.address.to_string(), "--notify", &hook.url(), "--notify-after", "1s"];
        let plan = Cluster::plan(&context, 2, &flags)?;
        // The second node has no --swarm.
        let nodes = [plan[0].clone().args(daemon.args()).spawn().await?, plan[1].spawn().await?];
        formed(&nodes).await?;
        let node = &nodes[1];
        Wait::start(node, &["shop.test"])?.ends(0, "shop.test is ready").await?;

        daemon.change(|state| deploy(state, "shop:2"));
        let mut wait = Wait::start(node, &["shop.test"])?;
        wait.prints("the update of service shop is in progress").await?;
        daemon.change(|state| {
            deploy(state, "shop:1");
            state.tasks.push(of_image(ended("shop", "failed", CRASH), "shop:2"));
            state.services[0]["UpdateStatus"] = json!({ "State": "rollback_completed" });
        });
        let rolled_back = format!("service shop: its update was rolled back (Swarm reports: {CRASH})");
        wait.ends(1, &rolled_back).await?;
        for node in &nodes {
            prints(node, &["status"], &[&rolled_back]).await?;
            has_one_finding(node, "warning deployment", &rolled_back).await?;
        }
        inbox.ends_with("shop", "firing").await?;

        daemon.change(|state| {
            deploy(state, "shop:3");
            state.tasks = vec![of_image(task("shop", 3), "shop:3")];
            state.services[0]["UpdateStatus"] = json!({ "State": "completed" });
        });
        let mut wait = Wait::start(node, &["shop.test"])?;
        wait.prints(&format!("{}:{PORT}: cannot connect", address(3))).await?;
        backends([3]).await?;
        wait.ends(0, "is ready").await?;
        ensure!(ask(node, "shop.test").await? == "3");
        inbox.ends_with("shop", "resolved").await?;

        daemon.change(|state| {
            state.tasks = vec![ended("shop", "failed", CRASH)];
            state.services[0]["UpdateStatus"] = json!({ "State": "paused" });
        });
        Wait::start(node, &["shop.test"])?.ends(1, "`docker service rollback shop`").await?;
        prints(node, &["status"], &["down:", "its tasks fail", "its update has failed and is paused"]).await?;
        prints(node, &["doctor", "--skip", "dns"], &["error    deployment"]).await.map(drop)
    })
    .await
}

#[tokio::test]
async fn a_repeated_update_and_a_lost_quorum_are_named_as_reasons() -> Result<()> {
    isolated(async {
        let (context, dns) = (Context::new(), Dns::start(Vec::new()).await?);
        backends([1]).await?;
        let tasks = vec![of_image(task("shop", 1), "shop:1"), of_image(ended("shop", "failed", CRASH), "shop:2")];
        let mut state = State { services: vec![service("shop", "shop.test", 1)], tasks, ..State::default() };
        deploy(&mut state, "shop:2");
        state.services[0]["UpdateStatus"] = json!({ "State": "paused" });
        let daemon = Daemon::start(&context, "manager", state)?;
        let plan = Cluster::plan(&context, 2, &["--resolver", &dns.address.to_string()])?;
        let mut nodes = [plan[0].clone().args(daemon.args()).spawn().await?, plan[1].spawn().await?];
        formed(&nodes).await?;
        has_one_finding(&nodes[1], "warning deployment", "is paused").await?;
        // Deploying the same version again removes the status, and its tasks keep crashing.
        daemon.change(|state| deploy(state, "shop:2"));
        let stuck = format!("the update of service shop is stuck (Swarm reports: {CRASH})");
        has_one_finding(&nodes[1], "warning deployment", &stuck).await?;
        Wait::start(&nodes[1], &["shop.test"])?.prints(&stuck).await?;

        daemon.change(|state| deploy(state, "shop:1"));
        Wait::start(&nodes[0], &["shop.test"])?.ends(0, "is ready").await?;
        nodes[1].process.kill().await?;
        daemon.change(|state| state.services[0]["Spec"]["Labels"]["roo.compress"] = json!("true"));
        for target in ["shop.test", "absent.test"] {
            Wait::start(&nodes[0], &[target])?.prints("a quorum needs 2 of 2 voters").await?;
        }
        Ok(())
    })
    .await
}

#[tokio::test]
async fn a_sleeping_or_starting_version_is_not_called_ready() -> Result<()> {
    isolated(async {
        let context = Context::new();
        let range = [("roo.scale", "0..1"), ("roo.scale.timeout", "5m")];
        let mut starting = task("new", 1);
        starting["Status"]["State"] = json!("starting");
        let typo = service("typo", "typo.test, www.typo.test/", 0);
        let services = vec![scaled("shop", 0, &range), scaled("new", 1, &range), typo];
        let daemon = Daemon::start(&context, "manager", State { services, tasks: vec![starting], ..State::default() })?;
        let node = Start::new(&context, "node").args(daemon.args()).spawn().await?;
        is_in_state(&node, "shop", "sleeping").await?;
        is_in_state(&node, "new", "waking").await?;
        Wait::start(&node, &["shop.test"])?.ends(0, "shop.test sleeps: ").await?;
        Wait::start(&node, &["new.test"])?.prints("the service of route new.test:http is starting").await?;
        Wait::start(&node, &["typo.test"])?.prints("service typo: roo.host").await
    })
    .await
}

#[tokio::test]
async fn a_service_that_gets_no_task_fails_at_once_and_is_one_finding() -> Result<()> {
    isolated(async {
        let (context, dns) = (Context::new(), Dns::start(Vec::new()).await?);
        backends([1]).await?;
        let services = vec![service("shop", "shop.test,www.shop.test", 1)];
        let daemon =
            Daemon::start(&context, "manager", State { services, tasks: vec![task("shop", 1)], ..State::default() })?;
        let start = Start::new(&context, "node").args(daemon.args()).args(["--resolver", &dns.address.to_string()]);
        let node = start.spawn().await?;
        served_by(&node, "shop.test", 1).await?;
        daemon.change(|state| state.tasks = vec![ended("shop", "failed", CRASH)]);
        has_one_finding(&node, "error instances: route shop.test:http is down", "also down: www.shop.test:http")
            .await?;
        until("visitors get the cause", async || {
            let answer = send(node.http, request(http::Method::GET, "shop.test", "/", "")).await?;
            ensure!(answer.status == 503 && answer.text().contains("has no running task"), "{answer:?}");
            Ok(())
        })
        .await?;
        let metrics = node.api.get("/metrics").await?.text();
        ensure!(!metrics.contains("reason=\"replacement\""), "a request has waited:\n{metrics}");
        Wait::start(&node, &["shop.test", "--timeout", "5s"])?.ends(1, CRASH).await
    })
    .await
}

#[tokio::test]
async fn containers_and_manual_routes_are_checked_without_a_visitor_and_awaited() -> Result<()> {
    isolated(async {
        let context = Context::new();
        let state = State { containers: vec![container("shop", "shop.test", 1)], is_worker: true, ..State::default() };
        let daemon = Daemon::start(&context, "docker", state)?;
        let node = Start::new(&context, "node").secret()?.args(daemon.args()).spawn().await?;
        has_one_finding(&node, "error instances: route shop.test:http", "Connection refused").await?;
        let mut wait = Wait::start(&node, &["shop.test", "blog.test"])?;
        wait.prints("blog.test: it has no route yet").await?;
        backends([1]).await?;
        node.route("blog.test:https", &format!("http://{}:{PORT}", address(2))).await?;
        has_one_finding(&node, "error instances: route blog.test:https", "Connection refused").await?;
        backends([2]).await?;
        wait.ends(0, "blog.test is ready").await?;
        has_no_problem(&node).await?;

        let token = ok(&node, &["token", "add", "ci", "--read", "com.roo.host:shop.test:"]).await?;
        Wait::start(&node, &["shop.test", "--token", token.trim()])?.ends(0, "is ready").await?;
        Wait::start(&node, &["blog.test", "--token", token.trim()])?.ends(1, "com.roo.host:blog.test:").await?;

        node.route("*.wild.test:http", &format!("http://{}:{PORT}", address(2))).await?;
        let printed = cli::text(&cli::roo(Some(&node), &["route", "wait", "a.wild.test", "--json"]).await?);
        ensure!(serde_json::from_str::<Value>(&printed)?[0]["state"] == "ready", "{printed}");
        let closed = json!({ "to": format!("http://{}:{PORT}", address(2)), "policies": ["missing"] });
        node.route("blog.test:https/admin/", &closed.to_string()).await?;
        Wait::start(&node, &["blog.test"])?.ends(1, "is closed").await?;
        daemon.change(|state| {
            state.containers[0] = labelled(container("shop", "shop.test", 1), &[("roo.port", "eighty")])
        });
        Wait::start(&node, &["shop.test"])?.ends(1, "roo.port is 'eighty'").await
    })
    .await
}

#[tokio::test]
async fn a_route_is_not_ready_without_its_certificate() -> Result<()> {
    let context = Context::new();
    let node = Start::new(&context, "node").without_authority().args(["--acme-directory", "off"]).spawn().await?;
    node.ready().await?;
    let app = crate::support::upstream::Upstream::saying("here").await?;
    node.route("shop.test:https", &app.url()).await?;
    Wait::start(&node, &["shop.test"])?.prints("the certificate of shop.test cannot be ordered").await?;
    let help = ok(&node, &["route", "wait", "--help"]).await?;
    ensure!(help.contains("[default: 5m]") && !help.contains("[default: 30s]"), "{help}");
    Ok(())
}
