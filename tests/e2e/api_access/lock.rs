//! `roo api lock`, `roo api unlock` and `--api-locked`.

use std::path::Path;

use anyhow::Context as _;
use http::Method;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::process::Command;

use super::{as_caller, gets, start};
use crate::support::cli::{ok, roo, text, with_timeout};
use crate::support::cluster::{Cluster, Node, Start};
use crate::support::context::{Context, roo_bin};
use crate::support::wait::until;
use crate::support::{Result, ensure};

const KEYS: &str = "/roo/v1/kvs?level=stale";

/// Runs the CLI with the environment of a task: the data directory, and neither a token nor a secret.
async fn in_task(node: &Node, data_dir: &Path, args: &[&str]) -> Result<String> {
    let mut command = Command::new(roo_bin());
    command.args(with_timeout(args.iter().copied())).env_clear();
    command.env("ROO_DATA_DIR", data_dir).env("ROO_API", node.api.address.to_string());
    let output = command.output().await?;
    ensure!(output.status.success(), "{args:?}: {}", text(&output));
    Ok(text(&output))
}

async fn is_locked(node: &Node) -> Result<bool> {
    Ok(as_caller(node, None).get(KEYS).await?.status == 401)
}

#[tokio::test]
async fn without_a_secret_the_cli_in_a_task_locks_and_keeps_working() -> Result<()> {
    let context = Context::new();
    let (settings, dir) = (Start::new(&context, "node"), context.path("node"));
    let mut node = start(&settings).await?;
    for command in ["status", "doctor"] {
        let printed = text(&roo(Some(&node), &[command]).await?);
        ensure!(printed.contains("`roo api lock`"), "{printed}");
    }
    let refused = roo(Some(&node), &["api", "lock"]).await?;
    ensure!(!refused.status.success() && text(&refused).contains("lock yourself out"), "{}", text(&refused));
    // The directory of another cluster does no harm while the API is unlocked.
    std::fs::create_dir(context.path("other"))?;
    std::fs::write(context.path("other/secret"), "the secret of another cluster")?;
    in_task(&node, &context.path("other"), &["kv", "put", "a", "1"]).await?;

    in_task(&node, &dir, &["api", "lock"]).await?;
    ensure!(is_locked(&node).await?);
    ensure!(text(&roo(Some(&node), &["kv", "get", "a"]).await?).contains("the API is locked"));
    let root = as_caller(&node, None).get("/").await?;
    ensure!(root.status == 403 && root.json()?["message"] == "access denied", "{root:?}");
    ensure!(root.text().contains("Authorization: Bearer") && root.text().contains("in a browser"), "{root:?}");
    in_task(&node, &dir, &["kv", "put", "a", "2"]).await?;
    ensure!(in_task(&node, &dir, &["status"]).await?.contains("\napi:          locked\n"));
    let checks = in_task(&node, &dir, &["doctor", "--skip", "descriptors,disk"]).await?;
    ensure!(checks.contains("the API is locked") && !checks.contains("roo api lock"), "{checks}");
    ok(&node, &["healthcheck"]).await?;

    until("the lock is on disk", async || dir.join("api-locked").metadata().context("no marker")).await?;
    node.process.kill().await?;
    node = settings.spawn().await?;
    ensure!(is_locked(&node).await?, "unlocked after a restart");
    node.ready().await?;
    in_task(&node, &dir, &["api", "unlock"]).await?;
    node.api.put("a", "3").await
}

#[tokio::test]
async fn the_lock_holds_on_all_nodes_without_a_quorum_and_after_a_rescue() -> Result<()> {
    let context = Context::new();
    let mut cluster = Cluster::start(&context, 3, &[]).await?;
    ok(&cluster.nodes[1], &["api", "lock"]).await?;
    for node in &mut cluster.nodes {
        until("the node is locked", async || is_locked(node).await?.then_some(()).context("it is not")).await?;
    }
    until("the lock is on disk", async || context.path("node-0/api-locked").metadata().context("no marker")).await?;
    for node in &mut cluster.nodes {
        node.process.kill().await?;
    }
    let survivor = cluster.starts[0].spawn().await?;
    ensure!(is_locked(&survivor).await?, "unlocked after a restart without a quorum");
    ensure!(as_caller(&survivor, None).get("/livez").await?.status == 200);
    ok(&survivor, &["status"]).await?;
    until("the rescue succeeds", async || ok(&survivor, &["rescue", "--yes"]).await).await?;
    ensure!(is_locked(&survivor).await?, "unlocked after a rescue");
    Ok(())
}

#[tokio::test]
async fn a_restore_brings_the_lock_and_never_removes_it() -> Result<()> {
    let context = Context::new();
    let [open, locked] = ["open", "locked"].map(|name| context.path(name).to_string_lossy().into_owned());
    let source = start(&Start::new(&context, "source").secret()?).await?;
    ok(&source, &["backup", &open]).await?;
    ok(&source, &["api", "lock"]).await?;
    ok(&source, &["backup", &locked]).await?;
    for (name, backup, lock_first) in [("a", &locked, false), ("b", &open, true)] {
        let node = start(&Start::new(&context, name).secret()?).await?;
        if lock_first {
            ok(&node, &["api", "lock"]).await?;
        }
        ok(&node, &["restore", backup]).await?;
        ensure!(is_locked(&node).await?, "{backup}");
    }
    Ok(())
}

#[tokio::test]
async fn an_older_member_blocks_the_lock_and_the_flag_waits_for_it() -> Result<()> {
    let context = Context::new();
    let starts = Cluster::plan(&context, 2, &[])?;
    let flagged = starts[0].clone().args(["--api-locked"]).spawn().await?;
    ensure!(is_locked(&flagged).await?, "unlocked before the cluster has formed");
    let mut older = start(&starts[1].clone().args(["--feature-level", "2"])).await?;
    let refusal = text(&roo(Some(&older), &["api", "lock"]).await?);
    ensure!(refusal.contains("needs feature level 3"), "{refusal}");
    ensure!(is_locked(&flagged).await? && !is_locked(&older).await?);

    older.stop().await?;
    let upgraded = start(&starts[1]).await?;
    gets(&as_caller(&upgraded, None), KEYS, 401).await?;
    ok(&flagged, &["api", "unlock"]).await?;
    for node in [&flagged, &upgraded] {
        gets(&as_caller(node, None), KEYS, 200).await?;
    }
    Ok(())
}

#[tokio::test]
async fn an_upload_that_began_before_the_lock_is_refused() -> Result<()> {
    let context = Context::new();
    let node = start(&Start::new(&context, "node")).await?;
    let body = r#"{"name":"late","admin":true}"#;
    let mut stream = TcpStream::connect(node.api.address).await?;
    let head = "POST /roo/v1/tokens HTTP/1.1\r\nhost: api\r\nconnection: close\r\nexpect: 100-continue";
    stream.write_all(format!("{head}\r\ncontent-length: {}\r\n\r\n", body.len()).as_bytes()).await?;
    let mut admitted = [0; "HTTP/1.1 100 Continue\r\n\r\n".len()];
    stream.read_exact(&mut admitted).await?;

    in_task(&node, &context.path("node"), &["api", "lock"]).await?;
    stream.write_all(body.as_bytes()).await?;
    let mut response = String::new();
    stream.read_to_string(&mut response).await?;
    ensure!(response.starts_with("HTTP/1.1 401"), "{response}");
    ensure!(!in_task(&node, &context.path("node"), &["token", "ls"]).await?.contains("late"));
    ensure!(node.api.call(Method::DELETE, "/roo/v1/api-lock", "").await?.status == 401);
    Ok(())
}
