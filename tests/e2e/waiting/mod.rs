//! A node that waits shows the same reason and fix everywhere, and keeps its log quiet.

mod swarm;

use std::time::Duration;

use http::Method;

use crate::support::api::{request, send};
use crate::support::cluster::{Cluster, Node, Start};
use crate::support::context::Context;
use crate::support::ports::free_address;
use crate::support::wait::until;
use crate::support::{Result, ensure};

/// Waits until the status has all `parts`, and the attention list, `/readyz` and the log have the same words. Returns them.
async fn waits_for(node: &Node, parts: &[&str]) -> Result<String> {
    until(&format!("the node waits for {parts:?}"), async || {
        let status = node.api.status().await?;
        let wait = status["waiting_for"].as_str().unwrap_or_default();
        ensure!(parts.iter().all(|part| wait.contains(part)), "{status}");
        let (reason, fix) = wait.split_once(". Fix: ").unwrap_or_default();
        let attention = node.api.get("/roo/v1/attention").await?.json()?;
        let mut findings = attention["findings"].as_array().into_iter().flatten();
        let is_shown =
            findings.any(|it| it["fix"] == fix && it["message"].as_str().is_some_and(|it| it.ends_with(reason)));
        ensure!(is_shown, "{attention}");
        ensure!(node.api.get("/readyz").await?.text().contains(reason));
        let log = node.process.output().replace("\\\"", "\"");
        ensure!(log.contains(wait), "{wait} is not in {log}");
        Ok(wait.to_owned())
    })
    .await
}

/// Waits until none of the nodes logs a line for two seconds. Each retries several times a second.
async fn are_quiet(nodes: &[&Node]) -> Result<()> {
    let logs = || nodes.iter().map(|node| node.process.output()).collect::<Vec<_>>();
    until("the logs are quiet", async || {
        let before = logs();
        tokio::time::sleep(Duration::from_secs(2)).await;
        ensure!(logs() == before, "{:#?}", logs());
        Ok(())
    })
    .await
}

#[tokio::test]
async fn each_wait_of_a_new_node_has_its_own_fix() -> Result<()> {
    let context = Context::new();
    let (absent, socket) = (free_address()?.to_string(), context.path("absent.sock").display().to_string());
    let alone = Start::new(&context, "alone").secret()?.args(["--peers", &absent]).spawn().await?;
    let nameless = Start::new(&context, "nameless").secret()?.args(["--dns", "roo.test", "--resolver", &absent]);
    let nameless = nameless.spawn().await?;
    let unattested = Start::new(&context, "unattested").args(["--peers", &absent, "--swarm", "--docker-host", &socket]);
    let unattested = unattested.root_token().spawn().await?;
    waits_for(&alone, &["1 of 2 respond", &format!("no response from {absent}"), "Fix: start the other nodes"]).await?;
    waits_for(&nameless, &["the addresses of roo.test", "Fix: make that name resolve"]).await?;
    waits_for(&unattested, &["the Docker daemon", "Fix: create the Docker secret"]).await?;
    are_quiet(&[&alone, &nameless, &unattested]).await
}

#[tokio::test]
async fn an_empty_node_names_the_survivor_which_does_not_deny_its_ca() -> Result<()> {
    let context = Context::new();
    let mut cluster = Cluster::start(&context, 2, &[]).await?;
    ensure!(cluster.nodes[0].api.get("/roo/v1/ca").await?.status == 200);
    let leader = cluster.leader().await?;
    let lost = 1 - leader;
    cluster.nodes[lost].process.kill().await?;
    std::fs::remove_dir_all(context.path(&format!("node-{lost}")))?;
    // Until its lease ends, the leader would add the empty node as a learner.
    let survivor = &cluster.nodes[leader];
    waits_for(survivor, &["a quorum needs 2 of 2 voters", "`roo rescue`"]).await?;
    let attention = survivor.api.get("/roo/v1/attention").await?;
    let advice = attention.text();
    ensure!(advice.contains("does not answer") && !advice.contains("roo node remove"), "{advice}");
    let empty = cluster.starts[lost].spawn().await?;
    let rescue = format!("run `roo rescue` on the node at {}", survivor.raft);
    waits_for(&empty, &["has lost its quorum", &rescue]).await?;
    let both = [survivor, &empty];
    let (root, facts, quiet) =
        tokio::join!(survivor.api.get("/roo/v1/ca"), survivor.api.get("/roo/v1/ca/facts"), are_quiet(&both));
    for response in [root?, facts?] {
        ensure!(response.status == 503 && response.json()?["code"] == "no-leader", "{}", response.text());
    }
    quiet
}

#[tokio::test]
async fn a_node_of_an_abandoned_cluster_names_the_other_cluster_and_no_rescue() -> Result<()> {
    let context = Context::new();
    let mut cluster = Cluster::start(&context, 2, &[]).await?;
    cluster.nodes[1].process.kill().await?;
    let new = Start::new(&context, "new").raft(cluster.nodes[1].raft).secret()?.spawn().await?;
    new.ready().await?;
    let old = &cluster.nodes[0];
    let other = format!("belongs to another cluster, {}", new.cluster_id().await?);
    waits_for(old, &[&other, "empty its data directory"]).await?;
    for path in ["/roo/v1/status", "/roo/v1/attention", "/readyz"] {
        let text = old.api.get(path).await?.text();
        ensure!(!text.contains("rescue"), "{text}");
    }
    let health = async |node: &Node| send(node.http, request(Method::GET, "127.0.0.1", "/.roo/health", "")).await;
    until("only the abandoned node fails its health check", async || {
        let statuses = (health(old).await?.status, health(&new).await?.status);
        ensure!(statuses.0 == 503 && statuses.1 == 200, "{statuses:?}");
        Ok(())
    })
    .await?;
    are_quiet(&[old, &new]).await
}
