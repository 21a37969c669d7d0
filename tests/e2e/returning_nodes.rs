//! Nodes that stop, and that return with a lock, an old snapshot or a new secret. The store's simulation has the variants.

use anyhow::Context as _;
use http::Method;
use tokio::process::Command;

use crate::mistakes::finding;
use crate::monitor::notify::webhook;
use crate::support::api::{request, send};
use crate::support::cli::ok;
use crate::support::cluster::{Cluster, Node, SECRET, Start, formed, free_addresses};
use crate::support::context::Context;
use crate::support::wait::until;
use crate::support::{Result, ensure};

async fn with_user_data(start: &Start) -> Result<Node> {
    let node = start.spawn().await?;
    node.ready().await?;
    node.api.put("key", "value").await?;
    Ok(node)
}

#[tokio::test]
async fn a_stopping_voter_hands_its_vote_to_a_learner() -> Result<()> {
    let context = Context::new();
    let mut cluster = Cluster::start(&context, 3, &[]).await?;
    let peer = cluster.nodes[0].raft.to_string();
    let learner = Start::new(&context, "learner").secret()?.args(["--peers", &peer]).spawn().await?;
    learner.ready().await?;

    cluster.nodes[0].stop().await?;
    cluster.nodes[1].stop().await?;
    until("the remaining nodes have a quorum", async || learner.api.put("key", "value").await).await
}

#[tokio::test]
async fn a_stored_lock_does_not_keep_a_node_from_joining_its_peers() -> Result<()> {
    let context = Context::new();
    let real = with_user_data(&Start::new(&context, "real").secret()?.default_lock()).await?;
    let start = Start::new(&context, "new").secret()?.default_lock();
    let mut alone = start.spawn().await?;
    alone.ready().await?;
    ok(&alone, &["api", "lock"]).await?;
    alone.stop().await?;

    let new = start.args(["--peers", &real.raft.to_string()]).spawn().await?;
    until("the new node has the data", async || new.api.value("key").await?.context("it has not")).await?;
    ensure!(new.api.status().await?["api_locked"] == true);
    Ok(())
}

#[tokio::test]
async fn a_snapshot_from_before_the_cluster_grew_is_reported_by_both_sides() -> Result<()> {
    let context = Context::new();
    let address = free_addresses(1)?[0];
    let start = Start::new(&context, "first").raft(address).secret()?;
    with_user_data(&start).await?.stop().await?;
    let copied = Command::new("cp").arg("-a").args(["first", "snapshot"].map(|it| context.path(it))).status().await?;
    ensure!(copied.success());

    let first = start.spawn().await?;
    let later = Start::new(&context, "later").secret()?.args(["--peers", &address.to_string()]);
    let mut nodes = [first, later.spawn().await?];
    formed(&nodes).await?;
    nodes[1].api.put("newer", "value").await?;
    for node in &mut nodes {
        node.process.kill().await?;
    }

    let restored = Start::new(&context, "snapshot").raft(address).secret()?.spawn().await?;
    restored.ready().await?;
    let later = later.spawn().await?;
    finding(&restored, "this machine runs as the only voter").await?;
    let advice = finding(&later, &format!("the node at {address} runs as the only voter")).await?;

    ensure!(advice.contains("`roo rescue` on this machine"), "{advice}");
    ok(&later, &["rescue", "--yes"]).await?;
    until("the newer write is kept", async || later.api.value("newer").await?.context("it is missing")).await.map(drop)
}

#[tokio::test]
async fn a_removed_leader_that_missed_a_rotation_joins_with_the_new_secret() -> Result<()> {
    let context = Context::new();
    let mut cluster = Cluster::start(&context, 2, &[]).await?;
    let removed = cluster.leader().await?;
    let mut gone = cluster.nodes.remove(removed);
    let stays = &cluster.nodes[0];
    gone.https_client().await?;
    ok(stays, &["node", "remove", "--force", &gone.id().await?]).await?;
    finding(&gone, "was removed from the cluster").await?;
    gone.stop().await?;

    let file = context.path("next-secret").display().to_string();
    ok(stays, &["secret", "rotate", "--to", &file, "--secret", SECRET]).await?;
    let secret = std::fs::read_to_string(&file)?;

    let returned = cluster.starts[removed].clone().with_secret(secret.trim()).spawn().await?;
    returned.ready().await?;
    until("the node passes its health check", async || {
        let answer = send(returned.http, request(Method::GET, "127.0.0.1", "/.roo/health", "")).await?;
        ensure!(answer.status == 200, "{}", answer.status);
        Ok(())
    })
    .await
}

#[tokio::test]
async fn a_second_cluster_is_a_notification() -> Result<()> {
    let context = Context::new();
    let (server, inbox) = webhook().await?;
    let notifying = Start::new(&context, "one").secret()?.args(["--notify", &server.url(), "--notify-after", "1s"]);
    let one = with_user_data(&notifying).await?;
    let start = Start::new(&context, "other").secret()?;
    with_user_data(&start).await?.stop().await?;

    let other = start.args(["--peers", &one.raft.to_string()]).spawn().await?;
    other.ready().await?;
    inbox.ends_with(&other.cluster_id().await?, "firing").await
}
