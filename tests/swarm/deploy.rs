//! Roo on a fleet, deployed as the guide says, and services behind it.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, ensure};
use serde_json::Value;
use tokio::process::Command;

use crate::engine::Engine;
use crate::fleet::{Fleet, step};
use crate::image::ORIGIN;
use crate::shell::{command, output};
use crate::support::https::Https;
use crate::support::page::blocks;
use crate::support::wait::until;

/// The name of Roo's service.
pub const ROO: &str = "roo_roo";

/// How nodes get to know each other's good faith.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Trust {
    /// A Docker secret that all have.
    Secret,
    /// None: tasks of Roo's service know each other by what their engines tell.
    Kin,
}

/// Makes a swarm of all nodes, deploys Roo to them and waits until they are one cluster.
pub async fn roo(fleet: &Fleet, trust: Trust) -> Result<()> {
    roo_with(fleet, trust, &[]).await
}

/// As [`roo`], with settings of the deploying shell.
pub async fn roo_with(fleet: &Fleet, trust: Trust, settings: &[(&str, &str)]) -> Result<()> {
    fleet.swarm().await?;
    deploy(fleet, trust, settings).await
}

/// As [`roo_with`], on a swarm that is there.
pub async fn deploy(fleet: &Fleet, trust: Trust, settings: &[(&str, &str)]) -> Result<()> {
    prepare(fleet.node(1)).await?;
    stack(fleet.node(1), trust, settings).await?;
    one_cluster_of(fleet).await
}

/// Waits until all nodes of the fleet are one cluster.
pub async fn one_cluster_of(fleet: &Fleet) -> Result<()> {
    let nodes: Vec<&Engine> = fleet.nodes().iter().collect();
    one_cluster(&nodes, nodes.len()).await
}

/// Makes what the stack file asks for: its network, and the label on all nodes.
pub async fn prepare(manager: &Engine) -> Result<()> {
    manager.docker(&["network", "create", "-d", "overlay", "--attachable", "forenet"]).await?;
    for id in manager.docker(&["node", "ls", "-q"]).await?.lines() {
        label(manager, id).await?;
    }
    Ok(())
}

/// Has Roo run on a node.
pub async fn label(manager: &Engine, id: &str) -> Result<()> {
    manager.docker(&["node", "update", "--label-add", "load_balancer=true", id]).await.map(drop)
}

/// Deploys the stack file, with settings of the deploying shell.
pub async fn stack(manager: &Engine, trust: Trust, settings: &[(&str, &str)]) -> Result<()> {
    step("docker stack deploy -c roo-docker-compose.yml roo");
    let file = repository("roo-docker-compose.yml");
    let mut deploy = manager.docker_command(&["stack", "deploy", "--resolve-image", "never", "-c"]);
    deploy.arg(&file);
    if trust == Trust::Secret {
        deploy.arg("-c").arg(secret(manager).await?);
    }
    without_settings(&mut deploy);
    deploy.env("ROO_ACME_DIRECTORY", "internal").envs(settings.iter().copied()).arg("roo");
    output(deploy).await.map(drop)
}

/// What the calling shell has set must not change what is tested.
pub fn without_settings(command: &mut Command) {
    for (name, _) in std::env::vars().filter(|(name, _)| name.starts_with("ROO_") || name.starts_with("ROUTE53_")) {
        command.env_remove(name);
    }
}

/// Makes the secret, if it is not there: the file that lets the service have it.
async fn secret(manager: &Engine) -> Result<PathBuf> {
    let path = manager.path("roo-secret.yml");
    std::fs::write(&path, secret_file(&std::fs::read_to_string(repository("docs/how-to/swarm.md"))?)?)?;
    if manager.docker(&["secret", "ls", "-q", "--filter", "name=roo_secret"]).await?.is_empty() {
        let mut create = command("sh", &["-c", "openssl rand -hex 32 | docker secret create roo_secret -"]);
        create.env("DOCKER_HOST", manager.host());
        output(create).await?;
    }
    Ok(path)
}

/// The file of the guide that lets the service have the secret.
pub fn secret_file(guide: &str) -> Result<String> {
    let file = blocks(guide)?
        .into_iter()
        .find(|block| block.fence == "yaml")
        .context("docs/how-to/swarm.md has no file")?
        .body;
    ensure!(
        file.contains("roo_secret"),
        "docs/how-to/swarm.md: the first file is not the one with the secret:\n{file}"
    );
    Ok(file)
}

/// A file of the repository.
pub fn repository(file: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..").join(file)
}

/// Waits until nodes are members of one cluster of that many, each of which all of them reach.
pub async fn one_cluster(nodes: &[&Engine], members: usize) -> Result<()> {
    until("all nodes are one cluster", async || {
        let mut clusters = Vec::new();
        for node in nodes {
            let status = status(node).await?;
            let rows = status["nodes"].as_array().context("no nodes")?;
            let reachable = rows.iter().filter(|row| row["state"] == "reachable").count();
            ensure!(rows.len() == members && reachable == members, "node {} has {}", node.number, status["nodes"]);
            clusters.push(status["cluster"].clone());
        }
        clusters.dedup();
        ensure!(clusters.len() == 1 && clusters[0].is_string(), "{clusters:?}");
        Ok(())
    })
    .await
}

/// Waits until each node answers an HTTPS request for `host` with 200, under the internal CA.
pub async fn serve_https(nodes: &[&Engine], host: &str) -> Result<()> {
    for node in nodes {
        until(&format!("node {} serves https://{host}", node.number), async || {
            let https = Https::trusting(&verb(nodes[0], &["ca", "root"]).await?)?;
            let answer = https.get((node.address, 443).into(), host, "/").await?;
            ensure!(answer.status == 200, "{answer:?}");
            Ok(())
        })
        .await?;
    }
    Ok(())
}

/// Waits until a task of Roo's current spec runs on each node, so that no old task answers in its place.
pub async fn rolled_out(nodes: &[&Engine]) -> Result<()> {
    until("all tasks of Roo have the current spec", async || {
        let service = nodes[0].ask(http::Method::GET, &format!("/services/{ROO}"), None).await?.json()?;
        let tasks = nodes[0].ask(http::Method::GET, "/tasks", None).await?.json()?;
        let secrets = |template: &Value| -> BTreeSet<String> {
            let secrets = template["ContainerSpec"]["Secrets"].as_array().into_iter().flatten();
            secrets.map(|secret| secret["SecretName"].to_string()).collect()
        };
        // A task lists each port for IPv4 and for IPv6.
        let ports = |ports: &Value| -> BTreeSet<String> {
            ports
                .as_array()
                .into_iter()
                .flatten()
                .map(|port| format!("{}/{}", port["TargetPort"], port["Protocol"]))
                .collect()
        };
        let is_current = |task: &&Value| {
            (&task["ServiceID"], &task["Status"]["State"]) == (&service["ID"], &Value::from("running"))
                && task["DesiredState"] == "running"
                && secrets(&task["Spec"]) == secrets(&service["Spec"]["TaskTemplate"])
                && ports(&task["Status"]["PortStatus"]["Ports"]) == ports(&service["Spec"]["EndpointSpec"]["Ports"])
        };
        let current = tasks.as_array().into_iter().flatten().filter(is_current).count();
        ensure!(
            current == nodes.len() && service["UpdateStatus"]["State"] != "updating",
            "{current}: {}",
            service["UpdateStatus"]
        );
        Ok(())
    })
    .await
}

/// Runs a verb of Roo in its task on a node.
pub async fn verb(node: &Engine, args: &[&str]) -> Result<String> {
    let container = node.container(ROO).await?;
    node.docker(&[&["exec", &container, "/usr/bin/roo"], args].concat()).await
}

/// What a node says of itself.
pub async fn status(node: &Engine) -> Result<Value> {
    let text = verb(node, &["status", "--json"]).await?;
    serde_json::from_str(&text).context(text)
}

/// Creates a service of the origin in Roo's network; `options` are those of `docker service create`.
pub async fn origin(manager: &Engine, name: &str, options: &[&str]) -> Result<()> {
    step(&format!("docker service create --name {name} {}", options.join(" ")));
    let fixed = ["service", "create", "--detach", "--no-resolve-image", "--network", "forenet", "--name", name];
    manager.docker(&[&fixed, options, &[ORIGIN]].concat()).await.map(drop)
}

/// Takes a service away and waits until no node knows of it.
pub async fn remove(fleet: &Fleet, service: &str) -> Result<()> {
    step(&format!("docker service rm {service}"));
    fleet.node(1).docker(&["service", "rm", service]).await?;
    for node in fleet.nodes() {
        until("the service is forgotten", async || {
            let routes = verb(node, &["route", "ls"]).await?;
            let services = verb(node, &["service", "ls"]).await?;
            // The error of another route may have the service's name as a word, such as "refused".
            let width = routes.find("ERROR").unwrap_or(usize::MAX);
            let has_route = routes.lines().any(|line| line.get(..width).unwrap_or(line).contains(service));
            ensure!(!has_route && !services.contains(service), "node {}: {routes}{services}", node.number);
            Ok(())
        })
        .await?;
    }
    Ok(())
}

/// Waits until so many tasks of a service run, and none beside them.
pub async fn running(manager: &Engine, service: &str, count: usize) -> Result<()> {
    until("the tasks run", async || {
        let filter = ["service", "ps", "--filter", "desired-state=running", "--format", "{{.CurrentState}} {{.Error}}"];
        let states = manager.docker(&[&filter[..], &[service]].concat()).await?;
        let running = states.lines().filter(|state| state.starts_with("Running")).count();
        ensure!(running == count && states.lines().count() == count, "{service}:\n{states}");
        Ok(())
    })
    .await
}
