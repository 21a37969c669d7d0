//! An upgrade that skips the previous release.

use anyhow::Context as _;
use roo_kv::{FEATURE_LEVEL, OLD_RELEASE_FIX};

use super::host::Host;
use super::{has_level, protect};
use crate::support::cluster::free_addresses;
use crate::support::context::{Context, roo_bin};
use crate::support::upstream::Upstream;
use crate::support::wait::until;
use crate::support::{Result, ensure};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs the binary of 0.12.0 in ROO_RELEASED_BIN; `make soak PARTS=released` builds it"]
async fn one_upgraded_node_names_the_fix_and_all_nodes_can_be_upgraded_together() -> Result<()> {
    let old = std::fs::canonicalize(std::env::var_os("ROO_RELEASED_BIN").context("set ROO_RELEASED_BIN")?)?;
    let context = Context::new();
    let upstream = Upstream::saying("content").await?;
    let addresses = free_addresses(3)?;
    let peers = addresses.iter().map(ToString::to_string).collect::<Vec<_>>().join(",");

    let mut hosts = Vec::new();
    for (name, address) in ["a", "b", "c"].into_iter().zip(addresses) {
        hosts.push(Host::new(&context, name, address, &peers, &old).await?);
    }
    for host in &hosts {
        host.node.ready().await?;
    }
    hosts[0].node.route("shop.test:http", &upstream.url()).await?;

    hosts[0].kill().await?;
    hosts[0].spawn(&roo_bin()).await?;
    until("the upgraded node logs and reports the fix", async || {
        ensure!(hosts[0].node.process.output().contains(OLD_RELEASE_FIX));
        let status = hosts[0].node.api.status().await?;
        ensure!(status["waiting_for"].as_str().is_some_and(|wait| wait.contains(OLD_RELEASE_FIX)), "{status}");
        Ok(())
    })
    .await?;
    until("the other nodes still take writes", async || {
        ensure!(protect(&hosts[1].node, &upstream.url()).await?.status.is_success());
        Ok(())
    })
    .await?;

    for host in &mut hosts {
        host.kill().await?;
    }
    for host in &mut hosts {
        host.spawn(&roo_bin()).await?;
    }
    for host in &hosts {
        has_level(&host.node, FEATURE_LEVEL).await?;
        host.answers("/", 200).await?;
        host.answers("/admin/users", 401).await?;
    }
    Ok(())
}
