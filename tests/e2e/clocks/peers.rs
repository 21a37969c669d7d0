//! The doctor names a member whose clock is far off, and one that was cloned.

use serde_json::Value;

use super::{DAY, with_clock};
use crate::support::cluster::{Cluster, Node, Start, free_addresses};
use crate::support::context::Context;
use crate::support::wait::until;
use crate::support::{Result, ensure};

/// The errors that the doctor finds between the nodes.
async fn errors(node: &Node) -> Result<Vec<Value>> {
    let diagnosis = node.api.get("/roo/v1/doctor?skip=dns,descriptors,api,disk").await?.json()?;
    Ok(diagnosis["findings"].as_array().into_iter().flatten().filter(|it| it["severity"] == "error").cloned().collect())
}

fn days_since_1970() -> i64 {
    jiff::Timestamp::now().as_second() / DAY
}

#[tokio::test]
async fn a_node_that_starts_with_any_clock_stays_a_member_and_its_clock_is_named() -> Result<()> {
    // Two nodes have no majority of clocks.
    let context = Context::new();
    let mut cluster = Cluster::start(&context, 2, &[]).await?;
    let (start, clock) = with_clock(&context, cluster.starts[0].clone())?;
    let id = cluster.nodes[0].api.status().await?["node"].take();
    for days in [1 - days_since_1970(), -9, 365] {
        cluster.nodes[0].process.kill().await?;
        clock.shift_clock(days * DAY)?;
        cluster.nodes[0] = start.spawn().await?;
        cluster.formed().await?;
        for node in &cluster.nodes {
            until("only the clock is reported", async || {
                let found = errors(node).await?;
                let is_clock = |it: &Value| it["check"] == "clock" && it["subject"] == id;
                ensure!(!found.is_empty() && found.iter().all(is_clock), "{days} days: {found:?}");
                Ok(())
            })
            .await?;
        }
    }
    Ok(())
}

#[tokio::test]
async fn a_single_node_in_1970_names_its_clock() -> Result<()> {
    let context = Context::new();
    let (start, clock) = with_clock(&context, Start::new(&context, "node"))?;
    clock.shift_clock((1 - days_since_1970()) * DAY)?;
    let node = start.spawn().await?;
    node.ready().await?;
    let found = errors(&node).await?;
    ensure!(found.len() == 1 && found[0]["check"] == "clock", "{found:?}");
    Ok(())
}

#[tokio::test]
async fn a_cloned_member_is_reported_with_both_addresses() -> Result<()> {
    let context = Context::new();
    let mut cluster = Cluster::start(&context, 3, &[]).await?;
    let follower = (cluster.leader().await? + 1) % 3;
    cluster.nodes[follower].stop().await?;
    let mut copy = std::process::Command::new("cp");
    ensure!(
        copy.arg("-a").arg(context.path(&format!("node-{follower}"))).arg(context.path("clone")).status()?.success()
    );
    cluster.nodes[follower] = cluster.starts[follower].spawn().await?;
    cluster.formed().await?;
    let asked = &cluster.nodes[(follower + 1) % 3];
    let duplicates = async || -> Result<Vec<String>> {
        let messages = errors(asked).await?.into_iter().map(|finding| finding["message"].to_string());
        Ok(messages.filter(|message| message.contains("two machines")).collect())
    };
    ensure!(duplicates().await?.is_empty(), "a restart is no clone");

    let peers = cluster.nodes.iter().map(|node| node.raft.to_string()).collect::<Vec<_>>().join(",");
    let clone = Start::new(&context, "clone").raft(free_addresses(4)?[3]).secret()?.args(["--peers", &peers]);
    let clone = clone.spawn().await?;
    until("the clone is reported once", async || {
        let (found, both) = (duplicates().await?, [clone.raft, cluster.nodes[follower].raft]);
        ensure!(found.len() == 1 && both.iter().all(|address| found[0].contains(&address.to_string())), "{found:?}");
        Ok(())
    })
    .await
}
