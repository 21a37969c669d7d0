//! The default lock, `roo api lock`, `roo api unlock` and `--api-locked`.

use std::path::Path;

use anyhow::Context as _;
use http::Method;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::process::Command;

use super::{as_caller, gets, start};
use crate::support::cli::{ok, roo, text, with_timeout};
use crate::support::cluster::{Cluster, Node, SECRET, Start};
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

async fn stored_lock(node: &Node) -> Result<Option<String>> {
    node.api.value("com.roo.api-lock").await
}

#[tokio::test]
async fn a_new_node_refuses_and_logs_callers_without_a_token() -> Result<()> {
    let context = Context::new();
    let dir = context.path("node");
    let node = start(&Start::new(&context, "node").default_lock()).await?;
    in_task(&node, &dir, &["route", "add", "http://shop.test", "127.0.0.1:9"]).await?;
    ok(&node, &["healthcheck"]).await?;
    ensure!(!node.process.output().contains("refused an API call"), "the CLI's probe is logged");

    for (method, path) in [(Method::POST, "/roo/v1/tokens"), (Method::GET, "/metrics"), (Method::GET, KEYS)] {
        let refusal = node.api.call(method, path, "").await?;
        ensure!(refusal.status == 401, "{path}: {refusal:?}");
        for advice in ["`roo token`", "`roo api unlock`", "ROO_API_LOCKED=false"] {
            ensure!(refusal.text().contains(advice), "{}", refusal.text());
        }
    }

    // The audit entry of this write comes after all lines about the refusals.
    in_task(&node, &dir, &["kv", "put", "last", "1"]).await?;
    let log = until("the log is written", async || {
        Some(node.process.output()).filter(|log| log.contains("/kv/last")).context("it is not")
    })
    .await?;
    let lines: Vec<&str> = log.lines().filter(|line| line.contains("refused an API call")).collect();
    ensure!(matches!(lines[..], [line] if line.contains(r#""client":"127.0.0.1""#)), "{lines:?}");
    Ok(())
}

#[tokio::test]
async fn after_the_lock_command_a_refusal_does_not_advise_the_setting() -> Result<()> {
    let context = Context::new();
    let node = start(&Start::new(&context, "node").secret()?).await?;
    ok(&node, &["api", "lock"]).await?;

    let refusal = as_caller(&node, None).get(KEYS).await?.text();
    let line = until("the refusal is logged", async || {
        let log = node.process.output();
        log.lines().find(|line| line.contains("refused an API call")).map(str::to_owned).context("it is not")
    })
    .await?;
    for advice in [refusal, line] {
        ensure!(advice.contains("`roo api unlock`") && !advice.contains("ROO_API_LOCKED"), "{advice}");
    }
    Ok(())
}

#[tokio::test]
async fn each_start_follows_the_stored_choice_and_then_the_setting() -> Result<()> {
    let context = Context::new();
    let unset = Start::new(&context, "node").secret()?.default_lock();
    let mut node = start(&unset.clone().environment("ROO_API_LOCKED", "false")).await?;
    ensure!(!is_locked(&node).await? && stored_lock(&node).await?.is_none());

    for (command, setting, expected) in [
        (None, "", true),
        (None, "false", false),
        (Some("lock"), "false", true),
        (Some("unlock"), "", false),
        (None, "true", true),
        (None, "false", true),
    ] {
        if let Some(command) = command {
            ok(&node, &["api", command]).await?;
        }
        node.stop().await?;
        node = start(&unset.clone().environment("ROO_API_LOCKED", setting)).await?;
        ensure!(is_locked(&node).await? == expected, "{command:?}, then ROO_API_LOCKED={setting}");
        if setting == "true" {
            until("the lock is stored", async || stored_lock(&node).await?.context("it is not")).await?;
        }
    }
    Ok(())
}

#[tokio::test]
async fn the_setting_unlocks_one_node_once_that_node_knows_its_cluster() -> Result<()> {
    let context = Context::new();
    let starts = Cluster::plan(&context, 2, &[])?;
    let unlocked = starts[0].spawn().await?;
    let refusal = as_caller(&unlocked, None).get("/roo/v1/status").await?;
    ensure!(refusal.status == 401 && refusal.text().contains("does not know yet"), "{refusal:?}");

    let locked = start(&starts[1].clone().default_lock()).await?;
    gets(&as_caller(&unlocked, None), KEYS, 200).await?;
    ensure!(is_locked(&locked).await? && !is_locked(&unlocked).await?);
    Ok(())
}

#[tokio::test]
async fn the_cli_finds_the_credentials_in_the_package_settings_and_the_configuration_file() -> Result<()> {
    let context = Context::new();
    let node = start(&Start::new(&context, "node").secret()?.default_lock()).await?;
    // No node runs on this directory, so the CLI can ask none.
    let [dir, file, config] =
        ["stopped", "roo.secret", "roo.json"].map(|name| context.path(name).display().to_string());
    std::fs::write(&file, SECRET)?;
    std::fs::write(&config, serde_json::json!({ "secret_file": file }).to_string())?;
    std::fs::create_dir(context.path("default"))?;

    let token = node.api.token.as_deref().unwrap_or_default();
    for (settings, variable, works) in [
        (format!("ROO_DATA_DIR={dir}\n#ROO_SECRET_FILE={file}"), None, false),
        (format!("ROO_DATA_DIR={}", context.path("node").display()), None, true),
        (format!("ROO_DATA_DIR={dir}\nROO_SECRET_FILE={file}"), None, true),
        (format!("ROO_DATA_DIR={dir}\nROO_SECRET=\"{SECRET}\""), None, true),
        (format!("ROO_DATA_DIR={dir}\nROO_TOKEN={token}"), None, true),
        (format!("ROO_DATA_DIR={dir}\nROO_CONFIG={config}"), None, true),
        ("ROO_TOKEN=the-token-of-another-node".to_owned(), Some(&config), true),
    ] {
        std::fs::write(context.path("default/roo"), &settings)?;
        let script = r#"mount --bind default /etc/default && exec "$@""#;
        let mut command = Command::new("unshare");
        command.args(["--map-root-user", "--mount", "sh", "-c", script, "sh"]).arg(std::fs::canonicalize(roo_bin())?);
        command.args(with_timeout(["kv", "put", "a", "1"])).current_dir(context.dir()).env_clear();
        command.env("PATH", "/usr/bin:/bin").env("ROO_ADDR", node.api.address.to_string());
        if let Some(config) = variable {
            command.env("ROO_CONFIG", config).env("ROO_DATA_DIR", &dir);
        }
        let output = command.output().await?;
        ensure!(output.status.success() == works, "{settings}: {}", text(&output));
    }
    Ok(())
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
    ensure!(checks.contains("the API of this node is locked") && !checks.contains("roo api lock"), "{checks}");
    ok(&node, &["healthcheck"]).await?;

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

    ok(&source, &["api", "unlock"]).await?;
    let unlocked = context.path("unlocked").display().to_string();
    ok(&source, &["backup", &unlocked]).await?;
    for (name, backup, overrides_setting) in [("c", &unlocked, false), ("d", &locked, true)] {
        let settings = Start::new(&context, name).secret()?;
        let mut node = start(&settings.clone().default_lock()).await?;
        ok(&node, &["restore", backup]).await?;
        ensure!(is_locked(&node).await?, "{backup}");

        node.stop().await?;
        ensure!(is_locked(&start(&settings).await?).await? == overrides_setting, "{backup}, ROO_API_LOCKED=false");
    }
    Ok(())
}

#[tokio::test]
async fn the_flag_of_one_node_locks_a_member_that_is_pinned_at_an_old_level() -> Result<()> {
    let context = Context::new();
    let starts = Cluster::plan(&context, 2, &[])?;
    let flagged = starts[0].clone().args(["--api-locked"]).spawn().await?;
    ensure!(is_locked(&flagged).await?, "unlocked before the cluster has formed");

    let pinned = start(&starts[1].clone().args(["--feature-level", "2"])).await?;
    gets(&as_caller(&pinned, None), KEYS, 401).await?;

    ok(&flagged, &["api", "unlock"]).await?;
    for node in [&flagged, &pinned] {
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
