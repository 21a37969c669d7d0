//! Containers come and go beside the Roo of `misc/compose.yaml`, on an engine without a swarm.

use std::time::Duration;

use anyhow::{Result, ensure};
use http::Method;

use crate::engine::Engine;
use crate::fleet::{Fleet, step};
use crate::image::{ORIGIN, ROO};
use crate::origin::{LISTENS_ON, READY_AFTER};
use crate::support::api::{request, send};
use crate::support::wait::until;
use crate::{guide, image, one_machine, shell};

const SITE: &str = "-l roo.host=shop.test -l roo.origin.scheme=http -l roo.timeout.replacement=1m";
const COMPOSE: &str = "-l com.docker.compose.project=shop -l com.docker.compose.service=web";

pub async fn get_only_their_requests(fleet: &mut Fleet) -> Result<()> {
    let node = fleet.node_mut(1);
    node.enable_live_restore().await?;
    one_machine::prepare(node).await?;
    std::fs::write(node.path("misc/.env"), "ROO_BAN_EXEMPT=192.0.2.0/24\n")?;
    sh(node, "DOCKER_CONFIG=$PWD/client ROO_ACME_DIRECTORY=off docker compose -f misc/compose.yaml up -d --wait")
        .await?;
    ensure!(sh(node, "docker inspect roo").await?.contains("ROO_BAN_EXEMPT=192.0.2.0/24"), ".env is not passed on");
    ipv6_clients_get_no_private_address(node).await?;
    replicas_keep_their_labels(node).await?;
    successors_take_over(node).await?;
    sites_outlive_the_daemon(node).await?;

    step("an unlabelled container gets the address of a removed one");
    sh(node, "docker rm -f after").await?;
    let (held, _) = tokio::try_join!(ask(node), run(node, "internal", ""))?;
    ensure!(held == "503" || held == "404", "{held}");
    Ok(())
}

async fn ipv6_clients_get_no_private_address(node: &Engine) -> Result<()> {
    step("ports are published on IPv4 only, or the doctor warns");
    ensure!(!sh(node, "docker port roo").await?.contains("::"));
    let options =
        "-p '[::]:81:80' -v /var/run/docker.sock:/var/run/docker.sock -e ROO_SWARM=true -e ROO_ACME_DIRECTORY=off";
    sh(node, &format!("docker run -d --name dual {options} {ROO}")).await?;
    until("the doctor warns", async || {
        // Without a visitor, only a list that covers the gateway causes a finding.
        sh(node, "docker exec dual roo route add http://lan.test --respond hello --allow-client 172.16.0.0/12").await?;
        let printed = sh(node, "docker exec dual roo doctor --skip dns 2>&1 || true").await?;
        ensure!(printed.contains("enable_ipv6"), "{printed}");
        Ok(())
    })
    .await?;
    sh(node, "docker rm -f dual").await.map(drop)
}

async fn replicas_keep_their_labels(node: &Engine) -> Result<()> {
    step("a container inherits Compose's labels, and a replica adds a guard");
    let replica = format!("{SITE} {COMPOSE} -l com.docker.compose.container-number");
    run(node, "debug", COMPOSE).await?;
    run(node, "old", &format!("{replica}=1 -e {LISTENS_ON}=600000")).await?;
    wait_for(node, "old").await?;
    stays(node, "old", 5).await?;
    run(node, "guarded", &format!("{replica}=2 -l roo.clients.allow=192.0.2.1")).await?;
    wait_for(node, "403").await?;
    sh(node, "docker rm -f guarded debug").await?;
    wait_for(node, "old").await
}

async fn successors_take_over(node: &Engine) -> Result<()> {
    step("a container with another name takes over from one that is slow to stop");
    run(node, "next", SITE).await?;
    sh(node, "docker kill -s TERM old").await?;
    wait_for(node, "next").await?;

    step("a request waits 13 s for the first health check");
    let check = r#"HEALTHCHECK --interval=1s --timeout=2s --start-period=1m CMD ["/origin", "check"]"#;
    image::build(node, "slow", &format!("FROM {ORIGIN}\nENV {READY_AFTER}=13000\n{check}\n"), &[], &[]).await?;
    sh(
        node,
        &format!("docker rm -f old; docker run -d --network forenet --name slow -h slow {SITE} slow; docker stop next"),
    )
    .await?;
    stays(node, "slow", 1).await?;

    step("the only container is unhealthy for a while");
    sh(node, "docker kill -s STOP slow").await?;
    until("the container is unhealthy", async || sh(node, "docker ps | grep 'unhealthy.*slow'").await).await?;
    wait_for(node, "503").await?;
    sh(node, "docker kill -s CONT slow").await?;
    wait_for(node, "slow").await
}

async fn sites_outlive_the_daemon(node: &mut Engine) -> Result<()> {
    step("the daemon is stopped for 20 s, and comes back with a new socket");
    node.stop().await?;
    stays(node, "slow", 100).await?;
    node.start().await?;
    sh(node, "docker rm -f slow").await?;
    run(node, "after", SITE).await?;
    until("Roo reads the daemon again", async || sh(node, "docker exec roo roo route ls | grep after").await).await?;
    wait_for(node, "after").await
}

async fn sh(node: &Engine, script: &str) -> Result<String> {
    shell::output(guide::shell(node, script)).await
}

async fn run(node: &Engine, name: &str, options: &str) -> Result<String> {
    sh(node, &format!("docker run -d --network forenet --name {name} -h {name} {options} {ORIGIN}")).await
}

/// The name of the container that responds, or the status.
async fn ask(node: &Engine) -> Result<String> {
    let answer = send((node.address, 80).into(), request(Method::GET, "shop.test", "/host", "")).await?;
    Ok(if answer.status == 200 { answer.text().trim().to_owned() } else { answer.status.as_u16().to_string() })
}

async fn wait_for(node: &Engine, expected: &str) -> Result<()> {
    until(expected, async || stays(node, expected, 1).await).await
}

async fn stays(node: &Engine, expected: &str, requests: usize) -> Result<()> {
    for _ in 0..requests {
        let answer = ask(node).await?;
        ensure!(answer == expected, "expected {expected}, got {answer}");
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
    Ok(())
}
