//! New tasks that cannot reach the first machine do not bootstrap a second cluster.

use anyhow::{Result, ensure};

use crate::deploy::{self, ROO, Trust};
use crate::engine::Engine;
use crate::fleet::{Fleet, step};
use crate::guide;
use crate::shell::run;
use crate::support::wait::until;

/// Needs three nodes.
pub async fn a_closed_port(fleet: &mut Fleet, trust: Trust) -> Result<()> {
    let first = start_alone(fleet, trust, 3).await?;
    step("the first machine drops UDP 4789, and two more are labelled");
    firewall(first, "-I").await?;
    for node in &fleet.nodes()[1..] {
        deploy::label(first, &node.id().await?).await?;
    }
    for node in &fleet.nodes()[1..] {
        waits_for(node, first).await?;
    }
    step("the port is opened");
    firewall(first, "-D").await?;
    deploy::one_cluster_of(fleet).await?;
    ensure!(deploy::verb(fleet.node(3), &["kv", "get", "mine"]).await? == "kept");
    Ok(())
}

/// Needs two nodes.
pub async fn a_move(fleet: &mut Fleet) -> Result<()> {
    let (first, second) = (start_alone(fleet, Trust::Kin, 2).await?, fleet.node(2));
    step("the only machine loses its volume");
    unlabel(first).await?;
    until("the volume is removed", async || {
        first.docker(&["container", "prune", "--force"]).await?;
        first.docker(&["volume", "rm", "roo_roo-data"]).await
    })
    .await?;
    deploy::label(first, &first.id().await?).await?;
    deploy::one_cluster(&[first], 1).await?;

    step("the label moves to the second machine");
    unlabel(first).await?;
    deploy::label(first, &second.id().await?).await?;
    waits_for(second, first).await?;

    step("the stack is removed and deployed again, as the message says");
    first.docker(&["stack", "rm", "roo"]).await?;
    has_stopped(second).await?;
    deploy::stack(first, Trust::Kin, &[]).await?;
    deploy::one_cluster(&[second], 1).await
}

/// Needs two nodes. A worker does not know the former tasks of its service.
pub async fn a_move_to_a_worker(fleet: &mut Fleet) -> Result<()> {
    let (first, worker) = (start_alone(fleet, Trust::Secret, 1).await?, fleet.node(2));
    step("the label moves to the worker");
    unlabel(first).await?;
    deploy::label(first, &worker.id().await?).await?;
    until("the task waits for a manager", async || {
        let status = deploy::status(worker).await?;
        ensure!(status["cluster"].is_null() && status.to_string().contains("on a manager"), "{status}");
        Ok(())
    })
    .await?;

    step("the first machine is labelled again");
    deploy::label(first, &first.id().await?).await?;
    deploy::one_cluster_of(fleet).await?;
    ensure!(deploy::verb(worker, &["kv", "get", "mine"]).await? == "kept");
    Ok(())
}

/// Needs two nodes. The operator finishes a rotation without replacing the Docker secret.
pub async fn a_retired_secret(fleet: &mut Fleet) -> Result<()> {
    let first = start_alone(fleet, Trust::Secret, 2).await?;
    let second = fleet.node(2);
    let retired = deploy::verb(first, &["token"]).await?;
    deploy::verb(first, &["secret", "rotate", "--to", "/data/roo_secret_2"]).await?;
    deploy::verb(first, &["secret", "finish"]).await?;
    until("the old secret is refused", async || {
        ensure!(deploy::verb(first, &["token", "ls", "--token", &retired]).await.is_err());
        Ok(())
    })
    .await?;

    step("a new machine gets the retired secret");
    deploy::label(first, &second.id().await?).await?;
    until("its task names the secret", async || {
        let wait = deploy::status(second).await?["waiting_for"].to_string();
        ensure!(wait.contains("a rotation has retired it") && !wait.contains("UDP 4789"), "{wait}");
        Ok(())
    })
    .await?;

    step("the secret in use is deployed under a new name");
    let file = first.path("secret");
    std::fs::write(&file, deploy::verb(first, &["secret", "show"]).await?)?;
    first.docker(&["secret", "create", "roo_secret_2", &file.display().to_string()]).await?;
    guide::does(first, "name: roo_secret_2").await?;
    deploy::rolled_out(&[first, second]).await?;
    deploy::one_cluster_of(fleet).await?;
    ensure!(deploy::verb(second, &["kv", "get", "mine"]).await? == "kept");
    Ok(())
}

async fn start_alone(fleet: &Fleet, trust: Trust, managers: usize) -> Result<&Engine> {
    let first = fleet.node(1);
    fleet.swarm_of(managers).await?;
    first.docker(&["network", "create", "-d", "overlay", "--attachable", "forenet"]).await?;
    deploy::label(first, &first.id().await?).await?;
    deploy::stack(first, trust, &[("ROO_START_DELAY", "1s")]).await?;
    deploy::one_cluster(&[first], 1).await?;
    deploy::verb(first, &["kv", "put", "mine", "kept"]).await?;
    Ok(first)
}

async fn firewall(node: &Engine, action: &str) -> Result<()> {
    let rule = ["iptables", action, "INPUT", "-p", "udp", "--dport", "4789", "-j", "DROP"];
    run("ip", &[&["netns", "exec", node.namespace()], &rule[..]].concat()).await.map(drop)
}

async fn unlabel(node: &Engine) -> Result<()> {
    node.docker(&["node", "update", "--label-rm", "load_balancer", &node.id().await?]).await?;
    has_stopped(node).await
}

async fn has_stopped(node: &Engine) -> Result<()> {
    until("Roo has stopped on the node", async || {
        ensure!(node.docker(&["ps", "--quiet", "--filter", &format!("name={ROO}")]).await?.is_empty());
        Ok(())
    })
    .await
}

/// Waits until `missing` is the only machine that `node` waits for, so that nothing else holds its bootstrap back.
async fn waits_for(node: &Engine, missing: &Engine) -> Result<()> {
    until("the task names the missing machine", async || {
        let status = deploy::status(node).await?;
        let text = status.to_string();
        let is_named = text.contains(&format!("at {}, which", missing.address)) && !text.contains(" and on ");
        ensure!(status["cluster"].is_null() && is_named && text.contains("UDP 4789"), "{text}");
        Ok(())
    })
    .await
}
