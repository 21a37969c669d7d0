//! A node that knows that it misses route changes serves no stale route.

use std::io::ErrorKind;

use http::Method;
use tokio::net::TcpStream;

use crate::disk::Small;
use crate::support::api::{request, send};
use crate::support::cluster::{Cluster, Node, Start};
use crate::support::context::Context;
use crate::support::shim::Control;
use crate::support::wait::until;
use crate::support::{Result, cli, ensure};

const OPEN: &str = r#"{"respond": "private"}"#;
const PROTECTED: &str = r#"{"respond": "private", "auth": {"basic": ["ann:{SHA}W6ph5Mm5Pz8GgiULbPgzG37mj9g="]}}"#;

async fn answers(node: &Node, host: &str, path: &str, expected: u16) -> Result<()> {
    until(&format!("{host}{path} gets {expected}"), async || {
        let status = send(node.http, request(Method::GET, host, path, "")).await?.status;
        ensure!(status == expected, "{status}");
        Ok(())
    })
    .await
}

async fn refuses_connections(node: &Node) -> Result<()> {
    until("the proxy's ports are closed", async || {
        for address in [node.http, node.https] {
            let error = TcpStream::connect(address).await.err().map(|error| error.kind());
            ensure!(error == Some(ErrorKind::ConnectionRefused), "{address}: {error:?}");
        }
        Ok(())
    })
    .await?;
    ensure!(node.api.get("/livez").await?.status == 200);
    Ok(())
}

async fn doctor_prints(node: &Node, text: &str) -> Result<String> {
    until(&format!("doctor prints {text}"), async || {
        let printed = cli::text(&cli::roo(Some(node), &["doctor", "--skip", "dns,descriptors"]).await?);
        ensure!(printed.contains(text), "{printed}");
        Ok(printed)
    })
    .await
}

/// Lets the first node miss an entry that is no route. It fails its health check, but its routes are still right.
async fn misses_an_entry(cluster: &Cluster) -> Result<()> {
    let [bad, good, _] = &cluster.nodes[..] else { unreachable!() };
    until("the health check fails", async || {
        good.api.put("large", vec![b'x'; 500_000]).await?;
        ensure!(send(bad.http, request(Method::GET, "127.0.0.1", "/.roo/health", "")).await?.status == 503);
        Ok(())
    })
    .await?;
    answers(bad, "app.test", "/", 200).await
}

async fn misses_a_password(cluster: &Cluster) -> Result<()> {
    until("the password is set", async || cluster.nodes[1].route("app.test:http", PROTECTED).await).await?;
    refuses_connections(&cluster.nodes[0]).await
}

#[tokio::test]
async fn a_node_with_a_broken_disk_closes_at_the_first_route_change_and_every_doctor_names_the_disk() -> Result<()> {
    let context = Context::new();
    let (cluster, disk) = cluster_with_shim(&context).await?;

    disk.break_disk(true)?;
    misses_an_entry(&cluster).await?;
    for node in &cluster.nodes[..2] {
        let printed = doctor_prints(node, "cannot use its disk").await?;
        for wrong in ["finish the upgrade", "start it, or check", "paused or overloaded", "Raft port is open"] {
            ensure!(!printed.contains(wrong), "{printed}");
        }
    }
    misses_a_password(&cluster).await?;
    doctor_prints(&cluster.nodes[0], "has closed the proxy's ports").await.map(drop)
}

#[tokio::test]
async fn a_node_with_a_full_disk_closes_at_the_first_route_change_until_it_is_current() -> Result<()> {
    let context = Context::new();
    let small = Small::mount(&context.path("node-0"))?;
    let cluster = Cluster::start(&context, 3, &[]).await?;
    cluster.nodes[0].route("app.test:http", OPEN).await?;
    answers(&cluster.nodes[0], "app.test", "/", 200).await?;

    small.fill()?;
    misses_an_entry(&cluster).await?;
    misses_a_password(&cluster).await?;

    small.empty()?;
    answers(&cluster.nodes[0], "app.test", "/", 401).await?;
    answers(&cluster.nodes[0], "127.0.0.1", "/.roo/health", 200).await
}

/// A cluster of three that serves `app.test`. The control is for the disk of the first node.
async fn cluster_with_shim(context: &Context) -> Result<(Cluster, Control)> {
    let mut starts = Cluster::plan(context, 3, &[])?;
    let disk;
    (starts[0], disk) = starts[0].clone().with_shim()?;
    let cluster = Cluster::start_planned(starts).await?;
    cluster.nodes[0].route("app.test:http", OPEN).await?;
    answers(&cluster.nodes[0], "app.test", "/", 200).await?;
    Ok((cluster, disk))
}

#[tokio::test]
async fn a_node_with_a_frozen_disk_closes_at_the_first_route_change_until_it_thaws() -> Result<()> {
    let context = Context::new();
    let (cluster, disk) = cluster_with_shim(&context).await?;
    let frozen = &cluster.nodes[0];

    disk.freeze_disk(true)?;
    answers(frozen, "127.0.0.1", "/.roo/health", 503).await?;
    answers(frozen, "app.test", "/", 200).await?;
    let ready = frozen.api.get("/readyz").await?;
    ensure!(ready.status == 503 && ready.text().contains("its disk"), "{}", ready.text());

    misses_a_password(&cluster).await?;
    let printed = doctor_prints(frozen, "has closed the proxy's ports").await?;
    ensure!(printed.contains("is frozen"), "{printed}");

    disk.freeze_disk(false)?;
    answers(frozen, "app.test", "/", 401).await
}

#[tokio::test]
async fn a_node_whose_log_hangs_closes_once_it_misses_a_route_change() -> Result<()> {
    let context = Context::new();
    let (cluster, disk) = cluster_with_shim(&context).await?;
    let good = &cluster.nodes[1];

    // The node follows the leader from memory, until it has to store a vote.
    disk.stall_disk(true)?;
    for next in &cluster.nodes[1..] {
        let address = next.raft.to_string();
        until("another node leads", async || cli::ok(good, &["node", "transfer", &address]).await).await?;
    }
    misses_a_password(&cluster).await?;

    disk.stall_disk(false)?;
    answers(&cluster.nodes[0], "app.test", "/", 401).await
}

#[tokio::test]
async fn a_node_that_had_a_full_disk_and_lacks_a_quorum_says_that_a_restart_opens_it() -> Result<()> {
    let context = Context::new();
    let small = Small::mount(&context.path("node-0"))?;
    let mut cluster = Cluster::start(&context, 3, &[]).await?;
    cluster.nodes[0].route("app.test:http", OPEN).await?;
    answers(&cluster.nodes[0], "app.test", "/", 200).await?;

    small.fill()?;
    misses_an_entry(&cluster).await?;
    until("a route is added", async || cluster.nodes[1].route("other.test:http", OPEN).await).await?;
    refuses_connections(&cluster.nodes[0]).await?;
    for lost in &mut cluster.nodes[1..] {
        lost.process.kill().await?;
    }
    small.empty()?;

    let printed = doctor_prints(&cluster.nodes[0], "restart this node").await?;
    for wrong in ["requests are served", "may serve", "free space on it"] {
        ensure!(!printed.contains(wrong), "{printed}");
    }
    cluster.nodes[0].stop().await?;
    answers(&cluster.starts[0].spawn().await?, "app.test", "/", 200).await
}

#[tokio::test]
async fn a_disk_without_inodes_is_named() -> Result<()> {
    let context = Context::new();
    let small = Small::mount(&context.path("node"))?;
    let node = Start::new(&context, "node").spawn().await?;
    node.ready().await?;

    small.resize("1g,nr_inodes=200")?;
    for number in 0..200 {
        // The last ones fail.
        let _ = std::fs::write(context.path(&format!("node/file-{number}")), "");
    }
    doctor_prints(&node, "free inodes in").await.map(drop)
}

#[tokio::test]
async fn a_removed_node_closes_its_ports() -> Result<()> {
    let context = Context::new();
    let mut cluster = Cluster::start(&context, 3, &[]).await?;
    cluster.nodes[0].route("app.test:http", OPEN).await?;
    answers(&cluster.nodes[2], "app.test", "/", 200).await?;

    let address = cluster.nodes[2].raft.to_string();
    until("it is removed", async || cli::ok(&cluster.nodes[0], &["node", "remove", "--force", &address]).await).await?;
    refuses_connections(&cluster.nodes[2]).await?;
    answers(&cluster.nodes[0], "app.test", "/", 200).await?;
    cluster.nodes[2].stop().await
}
