//! `roo config set` on a swarm of three under load, and a deployment from an empty shell afterwards.

use std::collections::BTreeMap;

use anyhow::{Context as _, Result, ensure};
use serde_json::Value;

use crate::deploy::{self, ROO, Trust};
use crate::engine::Engine;
use crate::fleet::{Fleet, step};
use crate::shell::output;
use crate::stage;
use crate::support::https::Https;
use crate::support::wait::until;
use crate::traffic::{Load, Report};

const DASHBOARD: &str = "roo.test";
/// The first keeps the internal CA when the deploying shell no longer names it. Nothing listens at the webhook's address.
const CHANGES: [(&str, &str); 5] = [
    ("acme-directory", "internal"),
    ("dashboard-host", DASHBOARD),
    ("notify", "http://127.0.0.1:9/alerts"),
    ("backup-every", "6h"),
    ("response-timeout", "90s"),
];
const WHILE_AWAY: (&str, &str) = ("access-log", "stdout");

pub async fn changes_cost_no_request(fleet: &mut Fleet) -> Result<()> {
    let manager = fleet.node(1);
    deploy::roo(fleet, Trust::Kin).await?;
    stage::service(fleet).await?;
    let traffic = stage::traffic(fleet, Load::Medium).await?;
    let tasks = containers(fleet).await?;
    let certificate = serial(manager).await?;

    for (index, (name, value)) in CHANGES.into_iter().enumerate() {
        set(fleet.node(index % 3 + 1), name, value).await?;
    }
    let refusal = set(manager, "response-timeout", "soon").await.err().context("a bad value was stored")?;
    ensure!(format!("{refusal:#}").contains("invalid duration"), "{refusal:#}");

    let report = traffic.end().await?;
    expect_no_failure(&report)?;
    ensure!(report.refused.is_empty(), "connections were refused: {:?}", report.refused);
    ensure!(containers(fleet).await? == tasks, "a task was replaced");

    change_while_a_node_is_away(fleet).await?;
    deploy_from_an_empty_shell(fleet).await?;
    for node in fleet.nodes() {
        until("the node has all settings", async || has_all_settings(node).await).await?;
    }
    ensure!(serial(manager).await? == certificate, "the certificate was ordered again");
    Ok(())
}

/// Only Roo leaves the third machine, so the clients go to the other two, and the service keeps its tasks.
async fn change_while_a_node_is_away(fleet: &Fleet) -> Result<()> {
    let manager = fleet.node(1);
    let away = fleet.node(3);
    let traffic = stage::traffic(fleet, Load::Light).await?;

    step("Roo stops on node 3");
    let id = away.id().await?;
    manager.docker(&["node", "update", "--label-rm", "load_balancer", &id]).await?;
    until("its task has ended", async || {
        ensure!(away.container(ROO).await.is_err());
        Ok(())
    })
    .await?;

    let before = traffic.so_far();
    set(manager, WHILE_AWAY.0, WHILE_AWAY.1).await?;
    expect_no_failure(&traffic.end().await?.since(&before))?;

    step("Roo returns to node 3");
    deploy::label(manager, &id).await?;
    deploy::one_cluster_of(fleet).await?;
    until("the node has taken the setting", async || has_all_settings(away).await).await
}

async fn deploy_from_an_empty_shell(fleet: &Fleet) -> Result<()> {
    step("docker stack deploy from an empty shell");
    let tasks = containers(fleet).await?;
    let mut command = fleet.node(1).docker_command(&["stack", "deploy", "--resolve-image", "never", "-c"]);
    command.arg(deploy::repository("roo-docker-compose.yml")).arg("roo");
    deploy::without_settings(&mut command);
    output(command).await?;

    // The first deployment had `ROO_ACME_DIRECTORY`, so this one replaces all tasks.
    for (node, former) in fleet.nodes().iter().zip(&tasks) {
        until("the task is replaced", async || {
            ensure!(node.container(ROO).await? != *former);
            Ok(())
        })
        .await?;
    }
    deploy::one_cluster_of(fleet).await
}

async fn set(node: &Engine, name: &str, value: &str) -> Result<String> {
    step(&format!("roo config set {name}={value} on node {}", node.number));
    deploy::verb(node, &["config", "set", &format!("{name}={value}")]).await
}

fn expect_no_failure(report: &Report) -> Result<()> {
    step(&report.to_string());
    ensure!(report.failures.is_empty() && !report.well.is_empty(), "{report}");
    Ok(())
}

/// The settings are stored, and the node shows their effects.
async fn has_all_settings(node: &Engine) -> Result<()> {
    let listed: Value = deploy::verb(node, &["config", "ls", "--json"]).await?.parse()?;
    let rows = listed["settings"].as_array().context("no settings")?.iter();
    let stored: BTreeMap<&str, &str> =
        rows.filter_map(|row| Some((row["name"].as_str()?, row["stored"].as_str()?))).collect();
    let mut expected: BTreeMap<&str, &str> = CHANGES.into_iter().chain([WHILE_AWAY]).collect();
    expected.insert("notify", "<redacted>");
    ensure!(stored == expected, "{stored:?}");

    let status = deploy::verb(node, &["status"]).await?;
    ensure!(status.contains("ago, every 6h") && !status.contains("setting:"), "{status}");

    let https = Https::trusting(&deploy::verb(node, &["ca", "root"]).await?)?;
    let address = (node.address, 443).into();
    ensure!(https.get(address, DASHBOARD, "/roo/v1/routes").await?.status == 401, "no dashboard");
    https.get(address, stage::HOST, "/in-the-access-log").await?;
    let log = node.docker(&["logs", "--tail", "50", &node.container(ROO).await?]).await?;
    ensure!(log.contains("/in-the-access-log"), "{log}");
    Ok(())
}

async fn containers(fleet: &Fleet) -> Result<Vec<String>> {
    futures_util::future::try_join_all(fleet.nodes().iter().map(|node| node.container(ROO))).await
}

async fn serial(node: &Engine) -> Result<String> {
    let shown: Value = deploy::verb(node, &["cert", "show", stage::HOST, "--json"]).await?.parse()?;
    shown["serial"].as_str().map(str::to_owned).with_context(|| format!("no serial in {shown}"))
}
