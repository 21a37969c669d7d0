//! An arm64 node under qemu-user.

use anyhow::Context as _;
use http::Method;
use tokio::process::Command;

use crate::support::api::request;
use crate::support::cli::{ok, text};
use crate::support::cluster::{Cluster, formed};
use crate::support::context::Context;
use crate::support::upstream::Upstream;
use crate::support::wait::until;
use crate::support::{Result, ensure};

/// The emulator, with Debian's arm64 libraries.
const QEMU: [&str; 3] = ["qemu-aarch64", "-L", "/usr/aarch64-linux-gnu"];

fn binary() -> Result<String> {
    std::env::var("ROO_ARM64_BIN").context("set ROO_ARM64_BIN")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs an arm64 binary in ROO_ARM64_BIN; `make soak PARTS=arm64` builds it"]
async fn an_arm64_node_joins_a_cluster_serves_https_and_leads() -> Result<()> {
    let (context, upstream) = (Context::new(), Upstream::saying("content").await?);
    let starts = Cluster::plan(&context, 3, &["--expect", "3"])?;
    let mut nodes = vec![starts[0].spawn().await?, starts[1].spawn().await?];
    nodes[0].ready().await?;
    nodes[0].route("shop.test:https", &upstream.url()).await?;
    let client = nodes[0].https_client().await?;
    until("the certificate exists", async || client.get(nodes[0].https, "shop.test", "/").await).await?;

    // Runs the arm64 binary in place of the binary under test, which is the first argument.
    let script = format!(r#"exec {} "$0" "${{@:2}}""#, QEMU.join(" "));
    let start = starts[2].clone().under(["bash".to_owned(), "-c".to_owned(), script, binary()?]);
    nodes.push(start.spawn().await?);
    formed(&nodes).await?;
    let arm64 = &nodes[2];
    until("it serves with the certificate that another node has stored", async || {
        let http1 = client.get(arm64.https, "shop.test", "/").await?;
        let get = request(Method::GET, "shop.test", "https://shop.test/", "");
        let http2 = client.send_h2(arm64.https, "shop.test", get).await?;
        ensure!([&http1, &http2].iter().all(|answer| answer.text().contains("content")), "{http1:?} {http2:?}");
        Ok(())
    })
    .await?;

    until("it leads and commits a write", async || {
        if arm64.api.status().await?["role"] != "leader" {
            ok(&nodes[0], &["node", "transfer", &arm64.raft.to_string()]).await?;
        }
        arm64.api.put("written-by", "arm64").await?;
        ensure!(arm64.api.status().await?["role"] == "leader");
        Ok(())
    })
    .await?;

    nodes[2].process.kill().await?;
    nodes[2] = start.spawn().await?;
    formed(&nodes).await?;
    for node in &nodes {
        let value = until("the key is read", async || node.api.value("written-by").await).await?;
        ensure!(value.as_deref() == Some("arm64"), "{value:?} on {}", node.raft);
    }
    Ok(())
}

#[tokio::test]
#[ignore = "needs an arm64 binary in ROO_ARM64_BIN; `make soak PARTS=arm64` builds it"]
async fn the_allocator_is_built_for_kernels_with_pages_of_64_kib() -> Result<()> {
    let mut version = Command::new(QEMU[0]);
    version.args(&QEMU[1..]).args(["-E", "MALLOC_CONF=stats_print:true", &binary()?, "version"]);
    let output = version.output().await?;
    ensure!(output.status.success() && text(&output).contains("Page size: 65536"), "{}", text(&output));
    Ok(())
}
