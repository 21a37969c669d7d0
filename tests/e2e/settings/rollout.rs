//! A change of the stored settings in a cluster of three.

use anyhow::Context as _;
use http::Method;
use serde_json::Value;

use super::stored::{SMALL_HEADERS, has_small_headers, refused, set, setting};
use crate::support::cli::{ok, roo, text};
use crate::support::cluster::{Cluster, Node};
use crate::support::context::Context;
use crate::support::upstream::Upstream;
use crate::support::wait::until;
use crate::support::{Result, ensure};
use crate::upgrade::Load;

async fn start_load(cluster: &Cluster, upstream: &Upstream) -> Result<Vec<Load>> {
    for origin in ["plain.localhost:http", "secure.localhost:https"] {
        cluster.nodes[0].route(origin, &upstream.url()).await?;
    }
    let https = cluster.nodes[0].https_client().await?;

    let mut loads = Vec::new();
    for node in &cluster.nodes {
        until("the node serves both routes", async || {
            ensure!(https.get(node.https, "secure.localhost", "/").await?.status == 200);
            Ok(())
        })
        .await?;
        loads.push(Load::start(node, &https));
    }
    Ok(loads)
}

/// The facts of the certificate, which include its serial number and its validity.
async fn certificate(node: &Node) -> Result<String> {
    node.api.value("com.roo.cache:secure.localhost").await?.context("no certificate")
}

async fn ensure_small_headers(nodes: &[Node], expected: bool) -> Result<()> {
    for node in nodes {
        ensure!(has_small_headers(node).await? == expected);
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn changes_and_a_rollback_cost_no_request() -> Result<()> {
    let context = Context::new();
    let upstream = Upstream::saying("here").await?;
    let mut starts = Cluster::plan(&context, 3, &[])?;
    // This node cannot start with an OTLP endpoint.
    starts[2] = starts[2].clone().args(["--trace", "off", "--hostname", "third"]);
    let cluster = Cluster::start_planned(starts).await?;
    let first = &cluster.nodes[0];
    let loads = start_load(&cluster, &upstream).await?;
    let issued = certificate(first).await?;

    let progress = set(first, &[SMALL_HEADERS, "idle-timeout=2m"]).await?;
    ensure!(progress.contains("third: done") && progress.contains("applied on 3 of 3 nodes"), "{progress}");

    let error = refused(first, &["set", "otlp-endpoint=http://127.0.0.1:9", "header-bytes=64k"]).await?;
    ensure!(error.contains("node third cannot start with it") && error.contains("--trace is off"), "{error}");
    assert_eq!(setting(first, "otlp-endpoint").await?["stored"], Value::Null);
    // No node has used the refused values in between.
    assert_eq!(first.process.output().matches("applied the stored settings").count(), 1);
    ensure_small_headers(&cluster.nodes, true).await?;

    ok(&cluster.nodes[1], &["config", "unset", "header-bytes"]).await?;
    for mut load in loads {
        load.goes_on().await?;
        load.end().await?;
    }
    assert_eq!(certificate(first).await?, issued);
    ensure_small_headers(&cluster.nodes, false).await?;

    for node in &cluster.nodes {
        assert_eq!(node.api.status().await?["process"], node.process.id().context("it runs")?);
    }
    Ok(())
}

#[tokio::test]
async fn a_node_serves_only_with_the_stored_settings_after_an_absence_and_without_a_quorum() -> Result<()> {
    let context = Context::new();
    let mut cluster = Cluster::start(&context, 3, &[]).await?;
    // The node that leaves has stored settings, which then become outdated.
    set(&cluster.nodes[0], &["labels-from=none"]).await?;
    cluster.nodes[2].stop().await?;

    let first = &cluster.nodes[0];
    let begun = roo(Some(first), &["config", "set", SMALL_HEADERS, "--no-wait"]).await?;
    ensure!(begun.status.success(), "{}", text(&begun));
    let change = until("the change has ended", async || {
        let change = first.api.get("/roo/v1/settings/changes").await?.json()?[0].take();
        ensure!(change["state"] == "applied", "{change}");
        Ok(change)
    })
    .await?;
    let nodes = change["nodes"].as_array().context("nodes")?;
    assert_eq!(nodes.iter().filter(|node| node["state"] == "away").count(), 1, "{change}");

    cluster.nodes[2] = cluster.starts[2].spawn().await?;
    let returned = &cluster.nodes[2];
    ensure!(until("its first response", async || has_small_headers(returned).await).await?);
    returned.ready().await?;

    for node in &mut cluster.nodes {
        node.process.kill().await?;
    }
    let alone = until("the data directory is free", async || cluster.starts[2].spawn().await).await?;
    ensure!(until("its first response", async || has_small_headers(&alone).await).await?);
    assert_eq!(setting(&alone, "header-bytes").await?["stored"], "1024");
    let without_quorum = alone.api.call(Method::POST, "/roo/v1/settings", r#"{"unset": ["header-bytes"]}"#).await?;
    assert_eq!(without_quorum.status, 503);
    Ok(())
}

#[tokio::test]
async fn a_node_that_is_killed_during_a_change_does_not_block_the_others() -> Result<()> {
    let context = Context::new();
    let mut cluster = Cluster::start(&context, 3, &[]).await?;
    set(&cluster.nodes[0], &[SMALL_HEADERS, "--no-wait"]).await?;
    cluster.nodes[2].process.kill().await?;

    until("the change has ended", async || {
        let change = cluster.nodes[0].api.get("/roo/v1/settings/changes").await?.json()?[0].take();
        ensure!(change["state"] == "applied", "{change}");
        Ok(())
    })
    .await?;
    ensure_small_headers(&cluster.nodes[..2], true).await
}
