//! Runs the manual's Swarm pages as written: from a daemon without a swarm to two nodes restored from a backup.

use anyhow::{Context as _, Result, bail, ensure};
use http::Method;
use tokio::process::Command;

use crate::engine::Engine;
use crate::fleet::{Fleet, step};
use crate::shell::{command, output};
use crate::support::api::{request, send};
use crate::support::page::{Block, SWARM_GUIDE, blocks, same_lines};
use crate::support::wait::until;
use crate::{deploy, ports};

/// The page that has the file `roo-secret.yml`.
const SECRET_PAGE: &str = "docs/how-to/swarm.md";
/// The host of a service that runs throughout.
const PROBE: &str = "probe.test";
/// The shell function that later blocks use.
pub const FUNCTION: &str = "roo() {";

/// Runs every block on the first machine. A block that fails is retried, as a reader would wait for a task to start.
/// After each deployment, every node must serve HTTPS.
pub async fn the_guide_holds(fleet: &mut Fleet) -> Result<()> {
    let (first, other) = (fleet.node(1), fleet.node(2));
    copy_files(first)?;
    let blocks = swarm_blocks()?;
    ensure!(blocks.len() > 8, "the guide has {} blocks", blocks.len());
    let (mut function, mut nodes) = (String::new(), vec![first]);
    for (page, block) in &blocks {
        step(&format!("{page}:{} {}", block.line, block.body.lines().next().unwrap_or_default()));
        function.extend(block.body.lines().filter(|line| line.starts_with(FUNCTION)).map(|line| format!("{line}\n")));
        let printed = until("the block does what the page says", async || run(first, &function, block).await);
        let printed = printed.await.with_context(|| format!("{page}:{}\n{}", block.line, block.body))?;
        if block.body.starts_with("docker swarm join-token") {
            // The page says to run the printed command on the other machine.
            let line = printed.lines().find(|line| line.contains("docker swarm join --token"));
            script(other, line.context("no command")?.trim()).await?;
        } else if block.body.contains("docker volume rm") {
            // The page says to run this block on every machine.
            until("the other machine has removed its volume", async || run(other, &function, block).await).await?;
        } else if block.body.contains("docker network create") {
            deploy::origin(first, "probe", &["--label", &format!("roo.host={PROBE}")]).await?;
        } else if block.body.contains("docker node ls -q") {
            nodes.push(other);
        }
        check_deployment(&nodes, &block.body).await.with_context(|| format!("after {page}:{}", block.line))?;
    }
    deploy::one_cluster(&[first, other], 2).await
}

/// Checks what a block has deployed, if anything.
async fn check_deployment(nodes: &[&Engine], script: &str) -> Result<()> {
    let deploys = ["docker stack deploy", "docker service update", "docker node ls -q", "roo restore"];
    // A cluster that awaits a restore has no certificates yet.
    if !deploys.iter().any(|command| script.contains(command)) || script.contains("ROO_AWAIT_RESTORE") {
        return Ok(());
    }
    deploy::rolled_out(nodes).await?;
    deploy::serve_https(nodes, PROBE).await?;
    if script.contains("roo-ports.yml") {
        let labels = ["--label-add", "roo.tcp.port=5432", "--label-add", "roo.tcp.target-port=80"];
        nodes[0].docker(&[&["service", "update", "--detach"], &labels[..], &["probe"]].concat()).await?;
        for node in nodes {
            until("the TCP port is forwarded", async || {
                let answer = send((node.address, 5432).into(), request(Method::GET, PROBE, "/", "")).await?;
                ensure!(answer.status == 200, "{answer:?}");
                Ok(())
            })
            .await?;
        }
        ports::are_named(nodes[0], &[]).await?;
    }
    Ok(())
}

/// Runs the one block of the guide that contains `text`.
pub async fn does(node: &Engine, text: &str) -> Result<()> {
    copy_files(node)?;
    let mut found = swarm_blocks()?;
    found.retain(|(_, block)| block.body.contains(text));
    let [(_, block)] = &found[..] else { bail!("expected `{text}` in one block, found it in {}", found.len()) };
    run(node, "", block).await.map(drop)
}

/// The `sh swarm` blocks of the guide, each with its page.
fn swarm_blocks() -> Result<Vec<(&'static str, Block)>> {
    let mut found = Vec::new();
    for page in SWARM_GUIDE {
        let blocks = blocks(&std::fs::read_to_string(deploy::repository(page))?)?;
        found.extend(blocks.into_iter().filter(|block| block.fence == "sh swarm").map(|block| (page, block)));
    }
    Ok(found)
}

/// Puts the files that the guide refers to on a node's machine.
pub fn copy_files(node: &Engine) -> Result<()> {
    let page = std::fs::read_to_string(deploy::repository(SECRET_PAGE))?;
    std::fs::write(node.path("roo-secret.yml"), deploy::secret_file(&page)?)?;
    let ports = blocks(&page)?.into_iter().find(|block| block.fence == "yaml" && block.body.contains("ports:"));
    std::fs::write(node.path("roo-ports.yml"), ports.context("the guide has no file with ports")?.body)?;
    std::fs::copy(deploy::repository("roo-docker-compose.yml"), node.path("roo-docker-compose.yml"))?;
    Ok(())
}

async fn run(node: &Engine, function: &str, block: &Block) -> Result<String> {
    let printed = script(node, &format!("{function}{}", block.body)).await?;
    check_output(block, &printed)?;
    Ok(printed)
}

/// Fails if the page shows another output for the block.
pub fn check_output(block: &Block, printed: &str) -> Result<()> {
    if let Some(prints) = &block.prints {
        let (expected, found): (Vec<_>, Vec<_>) = (prints.lines().collect(), printed.lines().collect());
        ensure!(same_lines(&expected, &found), "expected:\n{prints}\nprinted:\n{printed}");
    }
    Ok(())
}

/// What a shell prints that runs on the machine of a node.
async fn script(node: &Engine, text: &str) -> Result<String> {
    output(shell(node, text)).await
}

/// A shell on the machine of a node.
pub fn shell(node: &Engine, text: &str) -> Command {
    let inside = format!("--net=/run/netns/{}", node.namespace());
    let mut shell = command("nsenter", &[&inside, "bash", "-c", &format!("set -euo pipefail\n{text}")]);
    shell.current_dir(node.path("")).env("DOCKER_HOST", node.host()).env_remove("DOCKER_CONTEXT");
    deploy::without_settings(&mut shell);
    shell
}
