//! Anonymous memory of an idle node. Unlike the resident set, it is about the same in debug and release builds.

mod quiet_streams;

use anyhow::Context as _;

use crate::support::cluster::{Node, Start};
use crate::support::context::Context;
use crate::support::upstream::Upstream;
use crate::support::wait::until;
use crate::support::{Result, ensure};

/// About twice what a node takes.
const AT_REST_MIB_MAX: u64 = 28;

/// The number of threads does not depend on the machine.
fn start(context: &Context) -> Start {
    Start::new(context, "node").environment("TOKIO_WORKER_THREADS", "2")
}

fn anonymous_kib(node: &Node) -> Result<u64> {
    let pid = node.process.id().context("the node has exited")?;
    let status = std::fs::read_to_string(format!("/proc/{pid}/status"))?;
    let line = status.lines().find_map(|line| line.strip_prefix("RssAnon:")).context("no RssAnon")?;
    Ok(line.trim_end_matches("kB").trim().parse()?)
}

/// The allocator returns freed memory within seconds.
async fn wait_for_at_most(node: &Node, mib_max: u64) -> Result<()> {
    until("the node's memory is within the bound", async || {
        let mib = anonymous_kib(node)? / 1024;
        ensure!(mib <= mib_max, "{mib} MiB of anonymous memory, expected at most {mib_max}");
        Ok(())
    })
    .await
}

#[tokio::test]
async fn a_node_with_one_route_takes_little_memory() -> Result<()> {
    let context = Context::new();
    let node = start(&context).spawn().await?;
    node.ready().await?;
    let upstream = Upstream::saying("small").await?;
    node.route("small.localhost:https", &upstream.url()).await?;
    let https = node.https_client().await?;
    until("the route is served", async || https.get(node.https, "small.localhost", "/").await).await?;
    wait_for_at_most(&node, AT_REST_MIB_MAX).await
}

#[tokio::test]
async fn the_checkpoint_is_not_kept_in_memory_and_is_still_updated() -> Result<()> {
    const VALUES: u64 = 14;
    // The store's history holds each value a second time.
    const STATE_MIB: u64 = 2 * VALUES;
    // Random, so that the checkpoint is about as large as the state. A little under 1 MiB, which is a size class.
    let mut random = fastrand::Rng::with_seed(1);
    let value: String = std::iter::repeat_with(|| random.alphanumeric()).take(1_040_000).collect();

    let context = Context::new();
    let start = start(&context);
    let mut node = start.spawn().await?;
    node.ready().await?;
    for number in 0..VALUES {
        node.api.put(&format!("large{number}"), value.clone()).await?;
    }
    node.stop().await?;

    node = start.spawn().await?;
    node.ready().await?;
    wait_for_at_most(&node, AT_REST_MIB_MAX + STATE_MIB).await?;
    node.api.put("later", "written after the checkpoint was closed").await?;
    node.stop().await?;

    node = start.spawn().await?;
    node.ready().await?;
    ensure!(node.api.value("large0").await? == Some(value));
    ensure!(node.api.value("later").await?.is_some());
    let output = node.process.output();
    ensure!(!output.contains("the checkpoint"), "{output}");
    Ok(())
}
