//! Waking a service whose tasks stop or start slowly. The tests play Swarm's part.

use serde_json::{Value, json};

use super::daemon::{Daemon, State, address, backends, isolated, task};
use super::scale::{calls, holds, is_in_state, scaled, scaled_to};
use super::{ask, ended, pair};
use crate::support::cluster::{Node, Start};
use crate::support::context::Context;
use crate::support::dns::Dns;
use crate::support::wait::until;
use crate::support::{Result, ensure};

/// A task that Swarm has told to stop at that time.
fn stopping(service: &str, number: u8, since: &str) -> Value {
    let mut task = task(service, number);
    task["DesiredState"] = json!("remove");
    task["UpdatedAt"] = json!(since);
    task
}

#[tokio::test]
async fn a_wake_never_exceeds_the_maximum_of_tasks() -> Result<()> {
    isolated(async {
        let context = Context::new();
        backends([2]).await?;
        let (recent, one) = ("2999-01-01T00:00:00Z", [("roo.scale", "0..1"), ("roo.scale.group", "all")]);
        let services =
            vec![scaled("db", 0, &one), scaled("lost", 0, &one), scaled("web", 0, &[one[1], ("roo.scale", "0..2")])];
        let tasks =
            vec![stopping("db", 1, recent), stopping("lost", 3, "2020-01-01T00:00:00Z"), stopping("web", 4, recent)];
        let daemon = Daemon::start(&context, "manager", State { services, tasks, ..State::default() })?;
        let node = Start::new(&context, "node").args(daemon.args()).spawn().await?;
        is_in_state(&node, "db", "sleeping").await?;
        let swarm = async {
            holds(&node, "db", 1).await?;
            // The same round wakes the whole group.
            scaled_to(&daemon, "lost", &[1]).await?;
            scaled_to(&daemon, "web", &[1]).await?;
            is_in_state(&node, "db", "waking").await?;
            ensure!(calls(&daemon, "db").is_empty(), "a second task was started beside the one that stops");
            daemon.change(|state| state.tasks.clear());
            scaled_to(&daemon, "db", &[1]).await?;
            daemon.change(|state| state.tasks = vec![task("db", 2), task("lost", 5), task("web", 6)]);
            backends([5, 6]).await
        };
        let (answer, ()) = tokio::try_join!(ask(&node, "db.test"), swarm)?;
        ensure!(answer == "2", "{answer}");
        Ok(())
    })
    .await
}

async fn does_not_accept_yet(node: &Node, service: &str) -> Result<()> {
    until(&format!("{service} runs and does not listen"), async || {
        let rows = node.api.get("/roo/v1/services").await?.json()?;
        let row = rows.as_array().into_iter().flatten().find(|row| row["service"] == service);
        ensure!(row.is_some_and(|row| row["scale"]["why"] == "its task does not accept connections yet"), "{rows}");
        Ok(())
    })
    .await
}

#[tokio::test]
async fn a_request_is_held_until_its_whole_group_accepts_connections() -> Result<()> {
    isolated(async {
        let context = Context::new();
        let group = [("roo.scale", "0..1"), ("roo.scale.group", "shop"), ("roo.health.path", "/")];
        let services = vec![scaled("web", 0, &group), scaled("db", 0, &group[..2])];
        let daemon = Daemon::start(&context, "manager", State { services, ..State::default() })?;
        let node = Start::new(&context, "node").args(daemon.args()).spawn().await?;
        is_in_state(&node, "web", "sleeping").await?;
        let swarm = async {
            scaled_to(&daemon, "web", &[1]).await?;
            scaled_to(&daemon, "db", &[1]).await?;
            daemon.change(|state| state.tasks = vec![task("web", 1), task("db", 2)]);
            does_not_accept_yet(&node, "web").await?;
            holds(&node, "web", 1).await?;
            backends([1]).await?;
            is_in_state(&node, "web", "running").await?;
            does_not_accept_yet(&node, "db").await?;
            holds(&node, "web", 1).await?;
            backends([2]).await
        };
        let (answer, ()) = tokio::try_join!(ask(&node, "web.test"), swarm)?;
        ensure!(answer == "1", "{answer}");
        Ok(())
    })
    .await
}

#[tokio::test]
async fn a_service_whose_task_exited_for_good_sleeps_and_wakes_again() -> Result<()> {
    isolated(async {
        let context = Context::new();
        backends([1]).await?;
        let (services, tasks) = (vec![scaled("web", 1, &[("roo.scale", "0..1")])], vec![ended("web", "complete", "")]);
        let daemon = Daemon::start(&context, "manager", State { services, tasks, ..State::default() })?;
        let node = Start::new(&context, "node").args(daemon.args()).spawn().await?;
        is_in_state(&node, "web", "waking").await?;
        let swarm = async {
            scaled_to(&daemon, "web", &[0, 1]).await?;
            daemon.change(|state| state.tasks = vec![task("web", 1)]);
            Ok(())
        };
        let (answer, ()) = tokio::try_join!(ask(&node, "web.test"), swarm)?;
        ensure!(answer == "1", "{answer}");
        Ok(())
    })
    .await
}

#[tokio::test]
async fn the_first_request_to_a_restarted_node_wakes_the_service() -> Result<()> {
    isolated(async {
        let context = Context::new();
        backends([1, 2]).await?;
        let services = ["a", "b"].map(|name| scaled(name, 0, &[("roo.scale", "0..1")])).to_vec();
        let manager = Daemon::start(&context, "manager", State { services, ..State::default() })?;
        let dns = Dns::start(Vec::new()).await?;
        let (starts, nodes, _worker) = pair(&context, &manager, &dns).await?;
        let mut nodes = Vec::from(nodes);
        // First the worker, which learns from the manager, and then the manager, which scales.
        for (index, service, number) in [(1, "a", 1), (0, "b", 2)] {
            is_in_state(&nodes[1], service, "sleeping").await?;
            // A node resolves services by DNS for its first seconds.
            dns.set(vec![address(number)]);
            nodes[index].process.kill().await?;
            nodes[index] = starts[index].spawn().await?;
            let swarm = async {
                scaled_to(&manager, service, &[1]).await?;
                manager.change(|state| state.tasks.push(task(service, number)));
                Ok(())
            };
            let host = format!("{service}.test");
            let request = async {
                let answer = ask(&nodes[index], &host).await?;
                ensure!(answer == number.to_string(), "{answer}");
                Ok(())
            };
            tokio::try_join!(request, swarm)?;
        }
        Ok(())
    })
    .await
}

#[tokio::test]
async fn a_handshake_for_an_unknown_domain_wakes_nothing() -> Result<()> {
    isolated(async {
        let context = Context::new();
        let services = vec![scaled("web", 0, &[("roo.scale", "0..1")])];
        let daemon = Daemon::start(&context, "manager", State { services, ..State::default() })?;
        let node = Start::new(&context, "node").args(daemon.args()).spawn().await?;
        node.ready().await?;
        is_in_state(&node, "web", "sleeping").await?;
        let mut route: Value = node.api.value("com.roo.host:web.test:http").await?.unwrap_or_default().parse()?;
        route = json!({ "to": route["to"], "domains": { "ask": "/check" } });
        node.route("app.test:https", &route.to_string()).await?;
        ensure!(node.https_client().await?.connect(node.https, "shop.test", &[]).await.is_err());
        ensure!(node.api.get("/metrics").await?.text().contains(r#"roo_domain_asks_total{result="failed"} 1"#));
        is_in_state(&node, "web", "sleeping").await?;
        ensure!(calls(&daemon, "web").is_empty());
        Ok(())
    })
    .await
}
