//! Nodes whose clock is wrong for a while, and nodes that run for years.

mod ca;
mod expiry;
mod jumps;
mod machine;
mod peers;
mod years;

use std::time::SystemTime;

use http::Method;
use serde_json::Value;

use crate::support::api::{request, send};
use crate::support::cli::ok;
use crate::support::cluster::{Cluster, Node, Start};
use crate::support::context::Context;
use crate::support::wait::until;
use crate::support::{Result, ensure, shim};

const DAY: i64 = 86_400;
const TRUSTING: [&str; 2] = ["--trusted-proxies", "127.0.0.0/8"];
const BANNED: &str = "192.0.2.7";
const NOWHERE: &str = "http://nobody.service.roo";

/// The time so many days from now.
fn day(days: i64) -> SystemTime {
    let distance = std::time::Duration::from_secs((days * DAY).unsigned_abs());
    if days < 0 { SystemTime::now() - distance } else { SystemTime::now() + distance }
}

fn with_clock(context: &Context, start: Start) -> Result<(Start, shim::Control)> {
    let (library, clock) = (shim::compile(context.dir())?, shim::Control::create(context.path("clock"))?);
    Ok((start.environment("LD_PRELOAD", library).environment("CHAOS_CONTROL", &clock.path), clock))
}

async fn is_banned(node: &Node, expected: bool) -> Result<()> {
    until(&format!("the ban holds: {expected}"), async || {
        let mut request = request(Method::GET, "app.test", "/", "");
        request.headers_mut().insert("x-forwarded-for", BANNED.parse()?);
        let status = send(node.http, request).await?.status;
        ensure!((status == 403) == expected, "{status}");
        Ok(())
    })
    .await
}

async fn is_trusted(node: &Node, name: &str) -> Result<()> {
    until("the certificate is valid", async || node.https_client().await?.handshake(node.https, name).await.map(drop))
        .await
}

#[tokio::test]
async fn a_node_whose_clock_jumps_keeps_the_time_of_the_cluster() -> Result<()> {
    let context = Context::new();
    let mut cluster = Cluster { starts: Cluster::plan(&context, 3, &TRUSTING)?, nodes: Vec::new() };
    let (wrong, clock) = with_clock(&context, cluster.starts[0].clone())?;
    // Only the node with the wrong clock issues certificates.
    cluster.nodes.push(wrong.spawn().await?);
    for start in &cluster.starts[1..] {
        cluster.nodes.push(start.clone().without_authority().args(["--acme-directory", "off"]).spawn().await?);
    }
    cluster.formed().await?;
    let (wrong, other) = (&cluster.nodes[0], &cluster.nodes[1]);
    wrong.route("app.test:https", NOWHERE).await?;
    is_trusted(wrong, "app.test").await?;

    clock.shift_clock(5 * DAY)?;
    other.route("new.test:https", NOWHERE).await?;
    is_trusted(wrong, "new.test").await?;

    clock.shift_clock(-5 * DAY)?;
    ok(wrong, &["ban", "add", BANNED, "--for", "4h"]).await?;
    is_banned(other, true).await?;
    ok(wrong, &["token", "add", "deploy", "--read", "a", "--ttl", "1h"]).await?;
    until("the token is valid on another node", async || {
        let tokens: Value = serde_json::from_str(&ok(other, &["token", "ls", "--json"]).await?)?;
        ensure!(tokens[0]["state"] == "valid", "{tokens}");
        Ok(())
    })
    .await
}

#[tokio::test]
async fn a_single_node_recovers_from_a_clock_that_was_ahead() -> Result<()> {
    let context = Context::new();
    let (start, clock) = with_clock(&context, Start::new(&context, "node").args(TRUSTING))?;
    let node = start.spawn().await?;
    node.ready().await?;
    ok(&node, &["ban", "add", BANNED, "--for", "4h"]).await?;
    is_banned(&node, true).await?;

    clock.shift_clock(400 * DAY)?;
    node.route("app.test:https", NOWHERE).await?;
    is_banned(&node, false).await?;
    until("there is a certificate, and the jump is noticed", async || {
        ensure!(node.api.status().await?["certificates"] == 1 && node.process.output().contains("the time has jumped"));
        Ok(())
    })
    .await?;

    clock.shift_clock(0)?;
    is_banned(&node, true).await?;
    // Wakes the issuer, which otherwise checks the time once a minute.
    node.route("other.test:https", NOWHERE).await?;
    is_trusted(&node, "app.test").await
}

async fn token_state(node: &Node) -> Result<Value> {
    Ok(serde_json::from_str::<Value>(&ok(node, &["token", "ls", "--json"]).await?)?[0].take())
}

#[tokio::test]
async fn what_was_created_while_the_clock_was_ahead_ends_on_time() -> Result<()> {
    let context = Context::new();
    let (start, clock) = with_clock(&context, Start::new(&context, "node").args(TRUSTING))?;
    clock.shift_clock(400 * DAY)?;
    let mut node = start.spawn().await?;
    node.ready().await?;
    ok(&node, &["token", "add", "deploy", "--read", "a", "--ttl", "3s"]).await?;
    ok(&node, &["ban", "add", BANNED, "--for", "3s"]).await?;
    clock.shift_clock(0)?;

    is_banned(&node, false).await?;
    until("the end of the token is stored", async || {
        let token = token_state(&node).await?;
        ensure!(token["state"] == "expired" && token["created"] == token["expires"], "{token}");
        Ok(())
    })
    .await?;
    node.stop().await?;
    let node = start.spawn().await?;
    node.ready().await?;
    ensure!(token_state(&node).await?["state"] == "expired");
    Ok(())
}

#[tokio::test]
async fn a_start_with_a_clock_that_is_ahead_deletes_no_ban() -> Result<()> {
    let context = Context::new();
    let (start, clock) = with_clock(&context, Start::new(&context, "node").args(TRUSTING))?;
    let mut node = start.spawn().await?;
    node.ready().await?;
    ok(&node, &["ban", "add", BANNED, "--for", "4h"]).await?;
    node.stop().await?;

    clock.shift_clock(400 * DAY)?;
    let node = start.spawn().await?;
    node.ready().await?;
    ok(&node, &["ban", "add", "192.0.2.99", "--for", "1s"]).await?;
    until("the ban that ended after the start is deleted", async || {
        let keys = ok(&node, &["kv", "ls", "com.roo.ban"]).await?;
        ensure!(!keys.contains("192.0.2.99") && keys.contains(BANNED), "{keys}");
        Ok(())
    })
    .await?;
    clock.shift_clock(0)?;
    is_banned(&node, true).await
}
