//! Labels that are wrong: told by service and label wherever somebody looks, and no harm to the others.

use std::collections::BTreeSet;

use anyhow::{Context as _, Result, ensure};
use futures_util::future::try_join_all;
use serde_json::Value;

use crate::deploy;
use crate::engine::Engine;
use crate::fleet::{Fleet, step};
use crate::image::ORIGIN;
use crate::live::answers;
use crate::shell::run;
use crate::support::context::roo_bin;
use crate::support::wait::until;

/// Services with the label at fault and a part of what is said of it.
const WRONG: [(&str, &str, &str); 5] = [
    ("able", "roo.host", "which service 'good' already has"),
    ("alone", "roo.network", "shares no network with Roo (it is in backnet)"),
    ("refused", "roo.balance", "least-requests"),
    ("typo", "roo.prot", "did you mean 'roo.port'?"),
    ("unlike", "roo.host", "on the containers (labels)"),
];

/// Every manager tells of each fault in its log, its API, its metrics and `roo status`; what is right is served.
pub async fn what_is_wrong_is_told(fleet: &Fleet) -> Result<()> {
    let manager = fleet.node(1);
    let host = |name: &str| format!("roo.host={name}.test");
    let plain = ["--label", "roo.origin.scheme=http"];
    let good = ["--label", &host("good")];
    deploy::origin(manager, "good", &[&plain[..], &good].concat()).await?;
    // Whoever is served keeps its host, whatever the others are called.
    try_join_all(fleet.nodes().iter().map(|node| answers(node, "good.test"))).await?;
    for (name, labels) in [
        ("able", good.to_vec()),
        ("refused", vec!["--label", &host("refused"), "--label", "roo.balance=random"]),
        ("typo", vec!["--label", &host("typo"), "--label", "roo.prot=80"]),
        ("unlike", vec!["--label", &host("unlike"), "--container-label", "roo.host=other.test"]),
    ] {
        deploy::origin(manager, name, &[&plain[..], &labels].concat()).await?;
    }
    manager.docker(&["network", "create", "-d", "overlay", "backnet"]).await?;
    let alone = ["service", "create", "--detach", "--no-resolve-image", "--network", "backnet", "--name", "alone"];
    manager.docker(&[&alone[..], &["--label", &host("alone"), ORIGIN]].concat()).await?;
    step("each node tells what is wrong");
    try_join_all(fleet.nodes().iter().map(tells)).await?;
    for name in ["good", "typo", "unlike"] {
        let host = format!("{name}.test");
        try_join_all(fleet.nodes().iter().map(|node| answers(node, &host))).await?;
    }
    a_file_is_checked_with_its_image(manager).await?;
    // `good` goes after the one that wants its host.
    for name in ["able", "good", "refused", "typo", "unlike", "alone"] {
        deploy::remove(fleet, name).await?;
    }
    try_join_all(fleet.nodes().iter().map(|node| rejects(node, 0))).await.map(drop)
}

async fn tells(node: &Engine) -> Result<()> {
    until("all is told", async || {
        let swarm = deploy::status(node).await?["swarm"].clone();
        let list = |name: &str| swarm[name].as_array().with_context(|| format!("no {name}"));
        let problems = [&list("problems")?[..], list("conflicts")?].concat();
        let lines = deploy::verb(node, &["status"]).await?;
        let log = node.docker_command(&["logs", &node.container(deploy::ROO).await?]).output().await?;
        let log = String::from_utf8_lossy(&[log.stdout, log.stderr].concat()).into_owned();
        for (service, label, part) in WRONG {
            let is_it = |problem: &&Value| problem["service"] == service && problem["label"] == label;
            let problem = problems.iter().find(is_it);
            let message = problem.and_then(|problem| problem["message"].as_str()).unwrap_or_default();
            ensure!(message.contains(part), "node {}: {service}: {problems:?}", node.number);
            ensure!(lines.contains(&format!("service {service}: {message}")), "node {}: {lines}", node.number);
            let is_told = log.lines().any(|line| line.contains(&format!("\"{service}\"")) && line.contains(part));
            ensure!(is_told, "node {} has not logged {service}: {part}\n{log}", node.number);
        }
        Ok(())
    })
    .await?;
    rejects(node, WRONG.len()).await
}

/// Waits until the metrics say so many, and which.
async fn rejects(node: &Engine, count: usize) -> Result<()> {
    let process = node.docker(&["inspect", "-f", "{{.State.Pid}}", &node.container(deploy::ROO).await?]).await?;
    let token = format!("Authorization: Bearer {}", deploy::verb(node, &["token"]).await?.trim());
    let curl = [
        "-t",
        &process,
        "-n",
        "curl",
        "-sS",
        "--fail",
        "--max-time",
        "10",
        "-H",
        &token,
        "http://127.0.0.1:6299/metrics",
    ];
    until("the metric counts them", async || {
        let metrics = run("nsenter", &curl).await?;
        let line = metrics.lines().find(|line| line.starts_with("roo_config_rejected_labels"));
        ensure!(line == Some(&format!("roo_config_rejected_labels {count}")), "node {}: {line:?}", node.number);
        let named = metrics.lines().filter(|line| line.starts_with("roo_config_rejected_label{"));
        let named: BTreeSet<&str> = named.collect();
        let wrong = WRONG.iter().take(count);
        let wrong: Vec<String> = wrong
            .map(|(service, label, _)| {
                format!("roo_config_rejected_label{{service=\"{service}\",label=\"{label}\"}} 1")
            })
            .collect();
        ensure!(named == wrong.iter().map(String::as_str).collect(), "node {}: {named:?}", node.number);
        Ok(())
    })
    .await
}

/// Before anything is deployed, `roo check` warns of a port that the image does not expose, if an engine has the image.
async fn a_file_is_checked_with_its_image(engine: &Engine) -> Result<()> {
    let file = engine.path("checked.yml");
    let labels = "{roo.host: shop.test, roo.port: 81}";
    let networks = "networks: {default: {name: forenet, external: true}}";
    std::fs::write(&file, format!("services: {{shop: {{image: '{ORIGIN}', labels: {labels}}}}}\n{networks}\n"))?;
    let mut check = crate::shell::command(&roo_bin().to_string_lossy(), &["check", "--docker-host", &engine.host()]);
    let output = check.arg(&file).output().await?;
    let said = String::from_utf8_lossy(&output.stderr);
    ensure!(
        said.contains("service shop: roo.port routes to port 81, but the image exposes only the port 80"),
        "{said}"
    );
    Ok(())
}
