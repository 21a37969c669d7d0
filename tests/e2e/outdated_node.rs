//! A node that knows that it misses route changes serves no stale route.

use std::io::ErrorKind;

use futures_util::future::try_join_all;
use http::Method;
use tokio::net::TcpStream;

use crate::disk::Small;
use crate::support::api::{request, send};
use crate::support::cluster::{Cluster, Node, Start};
use crate::support::context::Context;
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
    let mut starts = Cluster::plan(&context, 3, &[])?;
    let disk;
    (starts[0], disk) = starts[0].clone().with_shim()?;
    let nodes = try_join_all(starts.iter().map(Start::spawn)).await?;
    let cluster = Cluster { starts, nodes };
    cluster.formed().await?;
    cluster.nodes[0].route("app.test:http", OPEN).await?;
    answers(&cluster.nodes[0], "app.test", "/", 200).await?;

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
