//! `roo doctor` against faults of the network. Each node has a network namespace, with a veth pair to the test's bridge.

use std::net::SocketAddr;

use anyhow::Context as _;
use tokio::process::Command;

use super::{FEW_CONNECTIONS, advice, diagnosed, id, status};
use crate::docker::daemon::isolated;
use crate::support::cli::ok;
use crate::support::cluster::{Node, Start, formed};
use crate::support::context::Context;
use crate::support::wait::until;
use crate::support::{Result, ensure};

const PEERS: &str = "10.77.0.1:6300,10.77.0.2:6300,10.77.0.3:6300";
const BRIDGE: &str = "ip link add hub type bridge && ip address add 10.77.0.254/24 dev hub && ip link set hub up";

async fn shell(script: &str) -> Result<()> {
    let output = Command::new("sh").arg("-c").arg(format!("PATH=$PATH:/usr/sbin:/sbin; {script}")).output().await?;
    ensure!(output.status.success(), "{script}: {}", String::from_utf8_lossy(&output.stderr));
    Ok(())
}

/// A node at 10.77.0.K with the interface `eth0`. The bridge's end is `portK`.
fn attached(context: &Context, k: u8) -> Start {
    let test = std::process::id();
    let script = format!(
        r#"PATH=$PATH:/usr/sbin:/sbin
        ip link set lo up && ip link add eth0 type veth peer name port{k} netns {test} &&
        nsenter -t {test} -n ip link set port{k} master hub up &&
        ip address add 10.77.0.{k}/24 dev eth0 && ip link set eth0 up && exec "$0" "$@""#
    );
    let under = ["unshare", "--net", "sh", "-c", &script].map(str::to_owned);
    let raft = SocketAddr::from(([10, 77, 0, k], 6300));
    Start::new(context, &format!("node-{k}")).raft(raft).under(under).args(FEW_CONNECTIONS)
}

async fn set_own_mtu(node: &Node, mtu: u32) -> Result<()> {
    shell(&format!("nsenter -t {} -n ip link set eth0 mtu {mtu}", node.process.id().context("it runs")?)).await
}

#[tokio::test]
async fn a_partition_of_two_other_nodes_and_mtu_faults_are_found() -> Result<()> {
    isolated(async {
        let context = Context::new();
        shell(BRIDGE).await?;
        let mut nodes = Vec::new();
        for k in 1..=3 {
            nodes.push(
                attached(&context, k).secret()?.args(["--peers", PEERS, "--start-delay", "200ms"]).spawn().await?,
            );
        }
        formed(&nodes).await?;
        let [a, b, c] = [id(&nodes[0]).await?, id(&nodes[1]).await?, id(&nodes[2]).await?];
        until("the first node leads", async || {
            if nodes[0].api.status().await?["role"] != "leader" {
                ok(&nodes[0], &["node", "transfer", &a]).await?;
            }
            Ok(())
        })
        .await?;
        assert_eq!(status(&diagnosed(&nodes[0], &[], &[]).await?, "mtu"), "ok");

        // The bridge drops frames above the port's MTU without an ICMP message, as an overlay on a small underlay does.
        shell("ip link set port3 mtu 1420").await?;
        let lost = [&a, &b, &c].map(|node| format!("error mtu {node}"));
        let found = diagnosed(&nodes[0], &["--skip", "node,clock"], &lost.each_ref().map(String::as_str)).await?;
        let mtu = advice(&found, "mtu");
        ensure!(mtu.contains("(MTU 1500)") && mtu.contains("com.docker.network.driver.mtu=1400"), "{mtu}");

        // The fix, on one node only and then on all.
        set_own_mtu(&nodes[2], 1400).await?;
        diagnosed(&nodes[0], &[], &[&format!("warning mtu {c}")]).await?;
        for node in &nodes[..2] {
            set_own_mtu(node, 1400).await?;
        }
        diagnosed(&nodes[0], &[], &[]).await?;

        // The node that is asked still reaches both others.
        shell("for k in 2 3; do ip link set port$k type bridge_slave isolated on || exit; done").await?;
        let found = diagnosed(&nodes[0], &[], &[&format!("error peers {b}"), &format!("error peers {c}")]).await?;
        let peers = advice(&found, "peers");
        ensure!(peers.contains(&b) && peers.contains(&c) && !peers.contains(&a) && peers.contains("4789"), "{peers}");
        Ok(())
    })
    .await
}
