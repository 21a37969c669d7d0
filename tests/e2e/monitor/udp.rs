//! Only a refusal fails a UDP server, and a route without a free session says so.

use std::net::SocketAddr;

use serde_json::{Value, json};
use tokio::net::UdpSocket;
use tokio::process::Command;

use super::start;
use crate::docker::daemon::isolated;
use crate::support::cluster::{Node, Start};
use crate::support::context::Context;
use crate::support::ports::free_address;
use crate::support::wait::until;
use crate::support::{Result, cli, ensure};

/// A router with a small MTU towards 10.7.0.0/24, where datagrams vanish as at a server that never replies.
const NARROW_LINK: &str = "
    mount -t tmpfs none /run; ip netns add router
    ip link add near type veth peer name one netns router
    ip addr add 10.8.0.2/24 dev near; ip link set near up; ip route add 10.7.0.0/24 via 10.8.0.1
    nsenter --net=/run/netns/router sh -ec '
        ip link add two mtu 1300 type veth peer name far
        ip addr add 10.8.0.1/24 dev one; ip addr add 10.7.0.1/24 dev two
        ip link set one up; ip link set two arp off up; ip link set far up
        echo 1 > /proc/sys/net/ipv4/ip_forward'";

async fn forward(node: &Node, document: Value) -> Result<SocketAddr> {
    let front = free_address()?;
    node.route(&format!("*:{}:udp", front.port()), &document.to_string()).await?;
    Ok(front)
}

async fn send_until(node: &Node, client: &UdpSocket, front: SocketAddr, state: &str) -> Result<()> {
    until(state, async || {
        client.send_to(b"x", front).await?;
        let routes = node.api.get("/roo/v1/routes?traffic=1").await?.json()?;
        ensure!(routes[0]["status"]["state"] == state, "{routes}");
        Ok(())
    })
    .await
}

async fn shell(script: &str) -> Result<String> {
    let output = Command::new("sh").args(["-ec", script]).output().await?;
    ensure!(output.status.success(), "{}", cli::text(&output));
    Ok(cli::text(&output))
}

#[tokio::test]
async fn a_server_that_never_replies_recovers() -> Result<()> {
    let context = Context::new();
    let node = start(Start::new(&context, "node")).await?;
    let address = free_address()?;
    let front = forward(&node, json!({ "to": format!("udp://{address}") })).await?;
    let client = UdpSocket::bind("127.0.0.1:0").await?;

    send_until(&node, &client, front, "down").await?;
    let _server = UdpSocket::bind(address).await?;
    send_until(&node, &client, front, "up").await
}

#[tokio::test]
async fn a_datagram_beyond_the_mtu_ends_no_session() -> Result<()> {
    isolated(async {
        shell(NARROW_LINK).await?;
        let context = Context::new();
        let node = start(Start::new(&context, "node")).await?;
        let front = forward(&node, json!({ "to": "udp://10.7.0.2:7000", "idle_timeout": "10m" })).await?;
        let client = UdpSocket::bind("127.0.0.1:0").await?;

        until("the router reports its MTU", async || {
            client.send_to(&[0; 1400], front).await?;
            ensure!(shell("ip route get 10.7.0.2").await?.contains("mtu 1300"));
            Ok(())
        })
        .await?;
        send_until(&node, &client, front, "up").await?;

        let metrics = node.api.get("/metrics").await?;
        ensure!(metrics.text().contains("result=\"forwarded\"} 1\n"), "{}", metrics.text());
        Ok(())
    })
    .await
}

#[tokio::test]
async fn a_route_without_a_free_session_warns() -> Result<()> {
    let context = Context::new();
    let node = start(Start::new(&context, "node")).await?;
    let server = UdpSocket::bind("127.0.0.1:0").await?;
    let front =
        forward(&node, json!({ "to": format!("udp://{}", server.local_addr()?), "max_connections": 1 })).await?;

    until("the log names the limit", async || {
        UdpSocket::bind("127.0.0.1:0").await?.send_to(b"x", front).await?;
        ensure!(node.process.output().contains("raise the route's max_connections"));
        Ok(())
    })
    .await
}
