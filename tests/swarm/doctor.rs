//! `roo doctor` on a real overlay network, asked on the worker.

use anyhow::{Result, ensure};
use serde_json::Value;

use crate::deploy::{self, ROO, Trust};
use crate::engine::Engine;
use crate::fleet::{Fleet, step};
use crate::support::wait::until;

pub async fn overlay_and_ingress_faults_are_found(fleet: &mut Fleet) -> Result<()> {
    let (manager, worker) = (fleet.node(1), fleet.node(2));
    fleet.swarm_of(1).await?;
    deploy::prepare(manager).await?;
    deploy::stack(manager, Trust::Kin, &[("ROO_START_DELAY", "1s")]).await?;
    deploy::one_cluster_of(fleet).await?;
    for check in ["peers", "mtu", "clock", "ingress"] {
        reports(worker, check, "ok").await?;
    }

    step("the underlay's MTU is too small for the overlay");
    worker.limit_mtu(1420)?;
    let found = reports(worker, "mtu", "error").await?;
    ensure!(found.contains("(MTU 1450)") && found.contains("driver.mtu=1350"), "{found}");
    worker.limit_mtu(1500)?;

    step("a port is published through the routing mesh");
    let publish = ["--endpoint-mode", "vip", "--publish-add", "published=8080,target=80"];
    manager.docker(&[&["service", "update", "--detach"], &publish[..], &[ROO]].concat()).await?;
    reports(worker, "ingress", "warning").await.map(drop)
}

/// Waits until a check has this status, and returns all findings.
async fn reports(node: &Engine, check: &str, status: &str) -> Result<String> {
    until(&format!("the check {check} has the status {status}"), async || {
        let container = node.container(ROO).await?;
        let output = node.docker_command(&["exec", &container, "/usr/bin/roo", "doctor", "--json"]).output().await?;
        let found: Value = serde_json::from_slice(&output.stdout)?;
        let mut checks = found["checks"].as_array().into_iter().flatten();
        ensure!(checks.any(|entry| entry["check"] == check && entry["status"] == status), "{found}");
        Ok(found["findings"].to_string())
    })
    .await
}
