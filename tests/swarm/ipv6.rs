//! IPv6 visitors of the stock stack file, before and after the tutorial's steps. Each machine visits the other one.

use anyhow::{Context as _, Result, bail, ensure};
use serde_json::{Map, Value};

use crate::deploy::{self, ROO, Trust};
use crate::engine::Engine;
use crate::fleet::{Fleet, step};
use crate::support::cli::text;
use crate::support::page::blocks;
use crate::support::wait::until;
use crate::{guide, shell};

const PAGE: &str = "docs/tutorials/docker-swarm.md";

pub async fn the_tutorial_works(fleet: &mut Fleet) -> Result<()> {
    let page = std::fs::read_to_string(deploy::repository(PAGE))?;
    let section = page.split("\n## ").find(|section| section.starts_with("IPv6")).context("no section on IPv6")?;
    let steps = blocks(section)?;
    let [settings, remove, create] = &steps[..] else { bail!("expected three blocks") };

    step("only the second machine is set up before it joins");
    for node in fleet.nodes() {
        script(node, &format!("ip addr add 2001:db8::{}/64 dev eth0 nodad", node.number)).await?;
    }
    restart_with(fleet.node_mut(2), &settings.body).await?;
    script(fleet.node(2), &create.body).await?;
    fleet.swarm_of(1).await?;
    deploy::deploy(fleet, Trust::Kin, &[("ROO_START_DELAY", "1s")]).await?;
    check_hidden_visitors(fleet.node(1), fleet.node(2)).await?;

    step("the first machine follows the steps for an existing swarm");
    let id = fleet.node(1).id().await?;
    restart_with(fleet.node_mut(1), &settings.body).await?;
    deploy::one_cluster_of(fleet).await?;
    set_availability(fleet.node(1), &id, "drain").await?;
    until("the tasks have stopped", async || {
        ensure!(fleet.node(1).docker(&["ps", "-q"]).await?.is_empty());
        Ok(())
    })
    .await?;
    script(fleet.node(1), &format!("{}{}", remove.body, create.body)).await?;
    restart_with(fleet.node_mut(1), "{}").await?;
    set_availability(fleet.node(1), &id, "active").await?;
    deploy::one_cluster_of(fleet).await?;

    expect_status(fleet.node(2), fleet.node(1), "403").await?;
    let report = roo(fleet.node(1), "doctor --skip dns").await?;
    ensure!(report.contains("ok       ingress") && !report.contains("IPv6"), "{report}");
    roo(fleet.node(1), "route set http://lan.test allow_clients=2001:db8::2").await?;
    expect_status(fleet.node(2), fleet.node(1), "200").await
}

async fn check_hidden_visitors(stock: &Engine, prepared: &Engine) -> Result<()> {
    let report = roo(stock, "doctor --skip dns").await?;
    ensure!(report.contains("ok       ingress"), "{report}");

    let private = "--allow-client 172.16.0.0/12 --allow-client fc00::/7";
    roo(stock, &format!("route add http://lan.test --respond hello {private}")).await?;
    expect_status(prepared, stock, "403").await?;
    expect_status(stock, prepared, "403").await?;

    let report = roo(prepared, "doctor --skip dns").await?;
    ensure!(report.contains("Docker gives every IPv6 client the address 172."), "{report}");
    Ok(())
}

async fn expect_status(visitor: &Engine, server: &Engine, expected: &str) -> Result<()> {
    let url = format!("http://[2001:db8::{}]/", server.number);
    let curl = format!("curl -gsS --noproxy '*' -m 20 -o /dev/null -w '%{{http_code}}' -H Host:lan.test '{url}'");
    until(&format!("{url} answers {expected}"), async || {
        let status = script(visitor, &curl).await?;
        ensure!(status == expected, "{status}");
        Ok(())
    })
    .await
}

async fn restart_with(node: &mut Engine, settings: &str) -> Result<()> {
    let mut all: Map<String, Value> = serde_json::from_slice(&std::fs::read(node.path("daemon.json"))?)?;
    all.append(&mut serde_json::from_str(settings)?);
    std::fs::write(node.path("daemon.json"), Value::from(all).to_string())?;
    node.stop().await?;
    node.start().await
}

async fn set_availability(manager: &Engine, id: &str, availability: &str) -> Result<()> {
    let update = ["node", "update", "--availability", availability, id];
    until("the manager takes the update", async || manager.docker(&update).await.map(drop)).await
}

async fn script(node: &Engine, script: &str) -> Result<String> {
    shell::output(guide::shell(node, script)).await
}

/// All output of a command, whatever its exit code.
async fn roo(node: &Engine, arguments: &str) -> Result<String> {
    let mut command = node.docker_command(&["exec", &node.container(ROO).await?, "roo"]);
    Ok(text(&command.args(arguments.split(' ')).output().await?))
}
