//! Doctor names forgotten volumes and data that was set aside, and its commands work as printed.

use anyhow::{Context as _, Result, ensure};
use serde_json::Value;

use crate::deploy::{self, ROO, Trust};
use crate::engine::Engine;
use crate::fleet::{Fleet, step};
use crate::guide::shell;
use crate::shell::output;
use crate::support::wait::until;

/// Needs one node.
pub async fn forgotten_data_is_reported(fleet: &mut Fleet) -> Result<()> {
    fleet.swarm_of(1).await?;
    deploy::deploy(fleet, Trust::Secret, &[("ROO_VOLUME", "chosen")]).await?;
    let node = fleet.node(1);
    let report = doctor(node).await?;
    ensure!(!report.contains("another Roo volume"), "{report}");

    step("a deployment forgets ROO_VOLUME");
    deploy::stack(node, Trust::Secret, &[]).await?;
    until("the status names the volume", async || {
        let status = deploy::verb(node, &["status"]).await?;
        ensure!(status.contains("another Roo volume, chosen,") && status.contains("ROO_VOLUME=chosen"), "{status}");
        Ok(())
    })
    .await?;
    deploy::one_cluster(&[node], 1).await?;
    is_a_docker_warning(node, "another Roo volume").await?;
    run_fix(node, "docker volume rm chosen").await?;

    step("data that was set aside is deleted");
    let container = node.container(ROO).await?;
    output(shell(node, &format!("mkdir -p superseded-1/wal; docker cp superseded-1 {container}:/data"))).await?;
    run_fix(node, "rm -r ").await
}

async fn doctor(node: &Engine) -> Result<String> {
    let container = node.container(ROO).await?;
    let arguments = ["exec", &container, "/usr/bin/roo", "doctor", "--skip", "dns", "--json"];
    let report = String::from_utf8(node.docker_command(&arguments).output().await?.stdout)?;
    ensure!(report.contains("findings"), "{report}");
    Ok(report)
}

/// Waits until the finding with `part` in its message is a warning of the check `docker`, which sends no notification.
async fn is_a_docker_warning(node: &Engine, part: &str) -> Result<()> {
    until("doctor warns under the check `docker`", async || {
        let report: Value = serde_json::from_str(&doctor(node).await?)?;
        let findings = report["findings"].as_array().context("no findings")?;
        let finding = findings.iter().find(|it| it["message"].to_string().contains(part)).context("no such finding")?;
        ensure!(finding["check"] == "docker" && finding["severity"] == "warning", "{finding}");
        Ok(())
    })
    .await
}

/// Runs the command of a finding that contains `part`, and waits until that finding has ended.
async fn run_fix(node: &Engine, part: &str) -> Result<()> {
    let report = until("doctor prints the command", async || {
        let report = doctor(node).await?;
        ensure!(report.contains(part), "{report}");
        Ok(report)
    })
    .await?;
    let command = report.split('`').find(|text| text.contains(part)).with_context(|| report.clone())?;
    output(shell(node, command)).await?;

    until("the finding has ended", async || {
        let report = doctor(node).await?;
        ensure!(!report.contains(part), "{report}");
        Ok(())
    })
    .await
}
