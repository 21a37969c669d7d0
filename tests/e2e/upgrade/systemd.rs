//! The unit's `ExecReload` and `ExecStop`, run as systemd runs them. `tests/shipped` has them under a real systemd.

use anyhow::Context as _;
use futures_util::{SinkExt, StreamExt};
use http::Method;
use serde_json::json;
use tokio::process::Command;
use tokio_tungstenite::tungstenite::Message;

use super::{Upgradable, under_load, with_websocket};
use crate::support::cli::{text, with_timeout};
use crate::support::cluster::{SECRET, Start};
use crate::support::context::{Context, roo_bin};
use crate::support::ports::free_address;
use crate::support::upstream::Upstream;
use crate::support::wait::until;
use crate::support::{Result, ensure};

/// `roo systemd ACTION` with the node's own environment and `settings`.
async fn unit_command(running: &Upgradable, action: &str, settings: &[(&str, &str)]) -> Result<Command> {
    let environment = std::fs::read_to_string(format!("/proc/{}/environ", running.process().await?))?;

    let mut command = Command::new(roo_bin());
    command.args(["systemd", action]).env_clear().kill_on_drop(true);
    command.envs(environment.split('\0').filter_map(|variable| variable.split_once('=')));
    command.envs(settings.iter().copied()).env("MAINPID", running.group.0.to_string());
    Ok(command)
}

async fn has_access_log(running: &Upgradable) -> Result<bool> {
    running.node.ready().await?;
    let reopened = running.node.api.call(Method::POST, "/roo/v1/access-log/reopen", "").await?;
    ensure!(reopened.status == 200 || reopened.text().contains("no-access-log"), "{reopened:?}");
    Ok(reopened.status == 200)
}

#[tokio::test]
async fn only_a_reload_changes_the_environment_and_it_fails_no_request() -> Result<()> {
    let context = Context::new();
    let upstream = Upstream::saying("here").await?;
    let (running, mut load) = under_load(&context, &upstream, free_address()?.port()).await?;
    let log = context.path("access.log").display().to_string();

    let mut shell = Command::new(roo_bin());
    shell.args(with_timeout(["upgrade"])).env_clear().env("ROO_ACCESS_LOG", &log);
    shell.env("ROO_ADDR", running.node.api.address.to_string());
    let upgraded = shell.env("ROO_TOKEN", running.node.api.token.as_deref().unwrap_or_default()).output().await?;
    ensure!(upgraded.status.success(), "{}", text(&upgraded));
    ensure!(!has_access_log(&running).await?, "the upgrade has taken a variable of the shell");

    let reloaded = unit_command(&running, "reload", &[("ROO_ACCESS_LOG", &log)]).await?.output().await?;
    ensure!(reloaded.status.success(), "{}", text(&reloaded));
    ensure!(has_access_log(&running).await?, "the reload has ignored a new variable");

    let reloaded = unit_command(&running, "reload", &[]).await?.env_remove("ROO_ACCESS_LOG").output().await?;
    ensure!(reloaded.status.success(), "{}", text(&reloaded));
    ensure!(!has_access_log(&running).await?, "the reload has kept a removed variable");

    load.goes_on().await?;
    load.end().await
}

#[tokio::test]
async fn a_failed_reload_says_why_and_keeps_the_former_settings() -> Result<()> {
    let context = Context::new();
    let upstream = Upstream::saying("here").await?;
    let (running, mut load) = under_load(&context, &upstream, free_address()?.port()).await?;

    // A listener can be turned on.
    let dispatch = free_address()?.to_string();
    let reloaded = unit_command(&running, "reload", &[("ROO_DISPATCH", &dispatch)]).await?.output().await?;
    ensure!(reloaded.status.success(), "{}", text(&reloaded));
    let process = running.process().await?;

    for (setting, reason) in [
        (("ROO_ACCESS_LOG_MASK", "many"), "ROO_ACCESS_LOG_MASK: invalid mask"),
        (("ROO_ACCESS_LOG", "/no/such/directory/access.log"), "cannot write the access log /no/such/directory/"),
        (("ROO_DISPATCH", "127.0.0.1:0"), "only a restart can change --dispatch (ROO_DISPATCH)"),
    ] {
        let refused = unit_command(&running, "reload", &[setting]).await?.output().await?;
        ensure!(refused.status.code() == Some(1) && text(&refused).contains(reason), "{}", text(&refused));
        ensure!(running.process().await? == process);
    }

    // The new process finds a wrong secret only after it has got the store.
    running.replace(&format!(r#"exec '{}' "${{@/{SECRET}/a secret that is wrong}}""#, roo_bin().display()))?;
    let log = context.path("access.log").display().to_string();
    let failed = unit_command(&running, "reload", &[("ROO_ACCESS_LOG", &log)]).await?.output().await?;
    ensure!(failed.status.code() == Some(1) && text(&failed).contains("did not become ready"), "{}", text(&failed));
    ensure!(!has_access_log(&running).await?);

    load.goes_on().await?;
    load.end().await
}

#[tokio::test]
async fn a_failed_reload_keeps_settings_whose_files_have_changed() -> Result<()> {
    let context = Context::new();
    let (secret, config) = (context.path("secret"), context.path("roo.json"));
    let log = context.path("access.log");
    std::fs::write(&secret, SECRET)?;
    std::fs::write(&config, json!({ "secret_file": secret, "access_log": log }).to_string())?;

    let start = Start::new(&context, "node").root_token().environment("ROO_CONFIG", &config);
    let running = Upgradable::spawn(&context, start).await?;
    // A certificate is encrypted with the secret.
    running.node.route("secure.localhost:https", &Upstream::saying("here").await?.url()).await?;
    let https = running.node.https_client().await?;
    until("it has a certificate", async || https.get(running.node.https, "secure.localhost", "/").await).await?;

    std::fs::write(&secret, "a secret that is wrong")?;
    std::fs::write(&config, json!({ "secret_file": secret }).to_string())?;
    // The second time, the process that hands over is the one that has taken over again.
    for _ in 0..2 {
        let failed = unit_command(&running, "reload", &[]).await?.output().await?;
        ensure!(failed.status.code() == Some(1) && text(&failed).contains("did not become ready"), "{}", text(&failed));
        ensure!(has_access_log(&running).await?);
        https.get(running.node.https, "secure.localhost", "/").await?;
    }

    std::fs::write(&secret, SECRET)?;
    let reloaded = unit_command(&running, "reload", &[]).await?.output().await?;
    ensure!(reloaded.status.success() && !has_access_log(&running).await?, "{}", text(&reloaded));
    Ok(())
}

#[tokio::test]
async fn a_stop_waits_for_the_process_that_drains_after_a_reload() -> Result<()> {
    let context = Context::new();
    let service = Upstream::websocket().await?;
    let (mut running, mut socket) = with_websocket(&context, &service, "2s").await?;
    let reloaded = unit_command(&running, "reload", &[]).await?.output().await?;
    ensure!(reloaded.status.success(), "{}", text(&reloaded));
    socket.send(Message::text("still here")).await?;
    socket.next().await.context("the reload has cut the WebSocket")??;

    let processes = [u64::from(running.group.0), running.process().await?];
    let stopped = unit_command(&running, "stop", &[]).await?.output().await?;
    ensure!(stopped.status.success(), "{}", text(&stopped));
    for process in processes {
        let command_line = std::fs::read(format!("/proc/{process}/cmdline")).unwrap_or_default();
        ensure!(command_line.is_empty(), "process {process} still runs");
    }
    ensure!(running.node.process.wait().await?.success(), "{}", running.node.process.output());
    Ok(())
}
