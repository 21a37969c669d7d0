//! A node that starts without settings that it had before.

use super::stored::set;
use crate::support::cli::ok;
use crate::support::cluster::{Node, Start};
use crate::support::context::Context;
use crate::support::wait::until;
use crate::support::{Result, ensure};

const HOOK: &str = "http://127.0.0.1:9/a-secret-topic";

/// Waits until `roo status` has one line about a setting for each of `texts`.
async fn misses(node: &Node, texts: &[&str]) -> Result<()> {
    until(&format!("the status has {texts:?}"), async || {
        let status = ok(node, &["status"]).await?;
        let lines: Vec<&str> = status.lines().filter(|line| line.starts_with("setting:")).collect();
        let has_all = lines.iter().zip(texts).all(|(line, text)| line.contains(text));
        ensure!(lines.len() == texts.len() && has_all && !status.contains(HOOK), "{status}");
        Ok(())
    })
    .await
}

#[tokio::test]
async fn a_lost_setting_is_reported_until_it_is_stored_or_accepted() -> Result<()> {
    let context = Context::new();
    let backups = context.path("backups").display().to_string();
    let plain = Start::new(&context, "node");
    let with_backups = plain.clone().args(["--backup-dir", &backups]);
    let full =
        with_backups.clone().args(["--notify", HOOK, "--dashboard-host", "roo.localhost", "--backup-keep", "99"]);

    let file = context.path("node").join("former-settings");
    let restart = async |mut node: Node, start: &Start, recorded: &str| {
        node.stop().await?;
        let node = start.spawn().await?;
        node.ready().await?;
        until("the settings are recorded", async || {
            let text = std::fs::read_to_string(&file)?;
            ensure!(text.contains(recorded) && !text.contains(HOOK), "{text}");
            Ok(())
        })
        .await?;
        Result::<_>::Ok(node)
    };
    let has_webhook = r#""notify":{"value":null,"is_missing":false}"#;

    let node = restart(plain.spawn().await?, &full, has_webhook).await?;
    let node = restart(node, &plain, "").await?;
    let notify = "`roo config set notify=-`";
    let dashboard = "`roo config set dashboard-host=roo.localhost`";
    misses(&node, &[notify, dashboard, &format!("ROO_BACKUP_DIR={backups}")]).await?;

    let node = restart(node, &with_backups, "").await?;
    misses(&node, &[notify, dashboard, "`roo config set backup-keep=99`"]).await?;
    ok(&node, &["doctor", "accept", "setting:notify"]).await?;
    set(&node, &["dashboard-host=roo.localhost"]).await?;
    misses(&node, &["backup-keep"]).await?;
    ok(&node, &["config", "unset", "dashboard-host"]).await?;
    misses(&node, &["backup-keep"]).await?;

    // The acceptance ends when the webhook is back, and `off` is no loss.
    let node = restart(node, &full, has_webhook).await?;
    until("the acceptance has ended", async || {
        ensure!(!ok(&node, &["doctor", "accepted"]).await?.contains("setting:notify"));
        Ok(())
    })
    .await?;
    let node = restart(node, &plain.clone().args(["--backup-dir", "off"]), "").await?;
    misses(&node, &[notify, dashboard]).await
}
