//! The feature level in the API, the CLI and the metrics. [`rolling`] tests it against the previous release.

mod host;
mod rolling;
mod skipped_release;

use http::Method;
use roo_kv::{FEATURE_LEVEL, OLDEST_LEVEL};
use serde_json::{Value, json};

use crate::support::api::Answer;
use crate::support::cli::{ok, roo, text};
use crate::support::cluster::{Cluster, Node, Start, formed};
use crate::support::context::Context;
use crate::support::wait::until;
use crate::support::{Result, ensure};

/// Tries to put a password (`password`, for `alice`) in front of `shop.test/admin`.
async fn protect(node: &Node, upstream: &str) -> Result<Answer> {
    let route = json!({ "to": [upstream], "auth": { "basic": ["alice:{SHA}W6ph5Mm5Pz8GgiULbPgzG37mj9g="] } });
    node.api.call(Method::PUT, "/roo/v1/kv/com.roo.host:shop.test:http/admin/", route.to_string()).await
}

/// Tries to write a route with a field that the previous release does not understand.
async fn write_new_field(node: &Node) -> Result<Answer> {
    let route = json!({ "to": "http://127.0.0.1:9", "sticky": { "same_site": "strict" } });
    node.api.call(Method::PUT, "/roo/v1/kv/com.roo.host:new.test:https", route.to_string()).await
}

/// Waits until `node` refuses a new field and names exactly the nodes at `lagging` as the reason.
async fn is_refused_because_of(node: &Node, lagging: &[&Node]) -> Result<()> {
    until("the refusal names the lagging nodes", async || {
        let answer = write_new_field(node).await?;
        assert!(!answer.status.is_success(), "the rule was accepted");
        let text = answer.text();
        ensure!(answer.status == 409 && text.contains("feature-level"), "{text}");
        ensure!(lagging.iter().all(|node| text.contains(&format!("({}, ", node.raft))), "{text}");
        ensure!(text.matches("(127.").count() == lagging.len(), "{text}");
        Ok(())
    })
    .await
}

async fn has_level(node: &Node, level: u8) -> Result<()> {
    until("the cluster has the level", async || {
        let status = node.api.status().await?;
        ensure!(status["feature_level"] == level, "{status}");
        Ok(())
    })
    .await
}

#[tokio::test]
async fn a_node_that_is_held_back_keeps_new_rules_and_backups_out_until_it_is_released() -> Result<()> {
    let context = Context::new();
    let mut single = Start::new(&context, "single").secret()?.spawn().await?;
    single.ready().await?;
    ensure!(write_new_field(&single).await?.status.is_success(), "a new node is at its level when ready");
    let backup = context.path("newest.backup").display().to_string();
    ok(&single, &["backup", &backup]).await?;
    single.stop().await?;

    let starts = Cluster::plan(&context, 2, &[])?;
    // A pin that is left from an earlier upgrade counts as the oldest level.
    let held = starts[1].clone().environment("ROO_FEATURE_LEVEL", "7");
    let mut nodes = [starts[0].spawn().await?, held.spawn().await?];
    formed(&nodes).await?;
    is_refused_because_of(&nodes[0], &[&nodes[1]]).await?;
    ensure!(protect(&nodes[0], "http://127.0.0.1:9").await?.status.is_success());
    let refusal = text(&roo(Some(&nodes[0]), &["restore", &backup]).await?);
    ensure!(
        refusal.contains(&format!("needs feature level {FEATURE_LEVEL}"))
            && refusal.contains(&nodes[1].raft.to_string()),
        "{refusal}"
    );

    let status = ok(&nodes[0], &["status"]).await?;
    ensure!(
        status.contains(&format!("\nlevel:        {OLDEST_LEVEL}\n"))
            && status.contains(&format!(", level {FEATURE_LEVEL}")),
        "{status}"
    );
    let (table, rows) = (ok(&nodes[0], &["node", "ls"]).await?, nodes[0].api.get("/roo/v1/nodes").await?.json()?);
    for (node, level) in nodes.iter().zip([FEATURE_LEVEL, OLDEST_LEVEL]) {
        let address = node.raft.to_string();
        let line = table.lines().find(|line| line.contains(&address));
        ensure!(line.is_some_and(|line| line.split_whitespace().nth(4) == Some(&level.to_string())), "{table}");
        let is_row = |row: &Value| row["address"] == address.as_str() && row["feature_level"] == level;
        ensure!(rows.as_array().is_some_and(|rows| rows.iter().any(is_row)), "{rows}");
        let metrics = node.api.get("/metrics").await?.text();
        for line in [format!("roo_cluster_feature_level {OLDEST_LEVEL}"), format!("roo_node_feature_level {level}")] {
            ensure!(metrics.lines().any(|found| found == line), "no `{line}` in:\n{metrics}");
        }
    }

    nodes[1].stop().await?;
    nodes[1] = starts[1].spawn().await?;
    has_level(&nodes[0], FEATURE_LEVEL).await?;
    formed(&nodes).await?;
    ensure!(write_new_field(&nodes[0]).await?.status.is_success());
    Ok(())
}

#[tokio::test]
async fn a_refusal_names_the_entry_and_the_field() -> Result<()> {
    let context = Context::new();
    let pinned = Start::new(&context, "node").secret()?.environment("ROO_FEATURE_LEVEL", OLDEST_LEVEL.to_string());
    let node = pinned.spawn().await?;
    node.ready().await?;

    let refusal = write_new_field(&node).await?.text();
    ensure!(refusal.contains("route new.test:https has `sticky.same_site`: this needs feature level"), "{refusal}");

    let to = "http://127.0.0.1:9";
    let route = json!({ "to": to, "sticky": { "same_site": "strict" } });
    let set = json!({ "routes": { "a.test:http": to, "b.test:https": route } });
    let file = context.path("set.json");
    std::fs::write(&file, set.to_string())?;
    let refusal = text(&roo(Some(&node), &["apply", &file.to_string_lossy()]).await?);
    ensure!(refusal.contains("route b.test:https has `sticky.same_site`"), "{refusal}");
    Ok(())
}
