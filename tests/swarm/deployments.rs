//! Updates to versions that start slowly, crash or never listen, behind Roo and Traefik at the same time. It prints the table of
//! BENCHMARKS.md.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use futures_util::future::{join_all, try_join_all};
use http::Method;
use tokio::net::TcpStream;

use crate::deploy::{self, Trust};
use crate::engine::Engine;
use crate::fleet::{Fleet, step};
use crate::origin::{BINDS_AFTER, CRASHES};
use crate::support::api::{Answer, exchange, request, send};
use crate::support::process::find_program;
use crate::support::wait::until;
use crate::{image, origin};

const TRAEFIK_PORT: u16 = 8081;
/// The origin with Docker's health check.
const CHECKED: &str = "checked";
const REQUESTS: u32 = 150;
const REQUEST_INTERVAL: Duration = Duration::from_millis(500);
/// Longer than Roo holds a request.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(150);

#[derive(Clone, Copy, Debug, PartialEq)]
enum Version {
    Slow,
    Crashing,
    Deaf,
}

struct Scenario {
    version: Version,
    is_checked: bool,
    service: String,
    host: String,
}

pub async fn beside_traefik(fleet: &mut Fleet) -> Result<()> {
    let node = fleet.node(1);
    deploy::roo_with(fleet, Trust::Kin, &[]).await?;
    start_traefik(node).await?;
    let check =
        format!(r#"--interval=2s --timeout=10s --start-period=45s --retries=3 CMD ["/origin", "{}"]"#, origin::CHECK);
    image::build(node, CHECKED, &format!("FROM {}\nHEALTHCHECK {check}\n", image::ORIGIN), &[], &[]).await?;
    let versions = [Version::Slow, Version::Crashing, Version::Deaf];
    let scenarios: Vec<Scenario> =
        [true, false].into_iter().flat_map(|is| versions.map(|it| Scenario::new(it, is))).collect();
    try_join_all(scenarios.iter().map(|scenario| scenario.create(node))).await?;

    step("all services are updated");
    let results = try_join_all(scenarios.iter().map(|scenario| scenario.update(node))).await?;
    eprintln!("| new version | Docker's health check | Roo | Traefik | `roo route wait` exits with |");
    for (Scenario { version, is_checked, .. }, ([roo, traefik], wait)) in scenarios.iter().zip(&results) {
        eprintln!("| {version:?} | {is_checked} | {roo} | {traefik} | {} |", u8::from(wait.is_err()));
    }
    let status = deploy::verb(node, &["status"]).await?;
    for (scenario, ([lost, _], wait)) in scenarios.iter().zip(results) {
        scenario.judge(lost, wait, &status).with_context(|| scenario.service.clone())?;
    }
    a_service_that_gets_no_task_fails_at_once(node).await
}

/// With its defaults, apart from what it needs to read the swarm and what would call out.
async fn start_traefik(node: &Engine) -> Result<()> {
    let traefik = find_program("traefik").context("traefik is missing: misc/install.sh installs it with micromamba")?;
    let dockerfile = "FROM scratch\nCOPY rootfs/ /\nENTRYPOINT [\"/usr/bin/traefik\"]\n";
    image::build(node, "traefik", dockerfile, &[traefik], &[]).await?;
    let line = format!(
        "service create --detach --no-resolve-image --name traefik --network forenet --endpoint-mode dnsrr \
         --publish published={TRAEFIK_PORT},target=80,mode=host \
         --mount type=bind,source=/var/run/docker.sock,target=/var/run/docker.sock,readonly \
         traefik --global.checknewversion=false --entrypoints.web.address=:80 --providers.swarm.exposedbydefault=false"
    );
    node.docker(&line.split(' ').collect::<Vec<_>>()).await.map(drop)
}

impl Scenario {
    fn new(version: Version, is_checked: bool) -> Self {
        let service = format!("{version:?}-{}", if is_checked { "checked" } else { "unchecked" }).to_lowercase();
        Self { version, is_checked, host: format!("{service}.test"), service }
    }

    async fn create(&self, node: &Engine) -> Result<()> {
        let Self { service, host, .. } = self;
        let line = format!(
            "service create --detach --no-resolve-image --name {service} --network forenet \
             --update-order start-first --update-failure-action rollback --update-monitor 20s --rollback-order start-first \
             --label roo.host={host} --label roo.origin.scheme=http --label roo.port=80 --label traefik.enable=true \
             --label traefik.http.routers.{service}.rule=Host(`{host}`) \
             --label traefik.http.services.{service}.loadbalancer.server.port=80 {}",
            if self.is_checked { CHECKED } else { image::ORIGIN }
        );
        node.docker(&line.split(' ').collect::<Vec<_>>()).await?;
        for port in [80, TRAEFIK_PORT] {
            responds((node.address, port).into(), host, 200).await?;
        }
        Ok(())
    }

    /// The requests that Roo and Traefik have lost, and the result of `roo route wait`.
    async fn update(&self, node: &Engine) -> Result<([usize; 2], Result<String>)> {
        let variables = match self.version {
            Version::Slow => format!("{BINDS_AFTER}=25000"),
            Version::Crashing => format!("{BINDS_AFTER}=3000 --env-add {CRASHES}=1"),
            Version::Deaf => format!("{BINDS_AFTER}=3600000"),
        };
        let line = format!("service update --detach --no-resolve-image --env-add {variables} {}", self.service);
        node.docker(&line.split(' ').collect::<Vec<_>>()).await?;
        let lost = |port: u16| lost_requests((node.address, port).into(), &self.host);
        let wait = ["route", "wait", &self.host, "--timeout", "2m"];
        let (roo, traefik, wait) = tokio::join!(lost(80), lost(TRAEFIK_PORT), deploy::verb(node, &wait));
        Ok(([roo, traefik], wait))
    }

    fn judge(&self, lost: usize, wait: Result<String>, status: &str) -> Result<()> {
        let printed = wait.err().map(|error| format!("{error:#}"));
        let has_printed = |text: &str| printed.as_ref().is_some_and(|printed| printed.contains(text));
        match (self.version, self.is_checked) {
            (Version::Slow, _) => ensure!(printed.is_none(), "{printed:?}"),
            // Swarm has replaced the old version, so no instance can answer.
            (Version::Deaf, false) => {
                return has_printed("Connection refused").then_some(()).context(format!("{printed:?}"));
            }
            (version, _) => {
                let error = if version == Version::Crashing { "non-zero exit (3)" } else { "unhealthy" };
                ensure!(has_printed("rolled back") && has_printed(error), "{printed:?}");
                let is_reported =
                    |line: &str| line.contains(&format!("service {}:", self.service)) && line.contains(error);
                ensure!(status.lines().any(is_reported), "{status}");
            }
        }
        ensure!(lost == 0, "Roo has lost {lost} of {REQUESTS} requests");
        Ok(())
    }
}

/// Sends requests at a fixed rate, each on a new connection, and counts those that do not get 200.
async fn lost_requests(proxy: SocketAddr, host: &str) -> usize {
    let requests = (0..REQUESTS).map(async |number| {
        tokio::time::sleep(REQUEST_INTERVAL * number).await;
        let answer = async { exchange(TcpStream::connect(proxy).await?, request(Method::GET, host, "/", "")).await };
        let answer = tokio::time::timeout(REQUEST_TIMEOUT, answer).await;
        matches!(answer, Ok(Ok(answer)) if answer.status == 200)
    });
    join_all(requests).await.into_iter().filter(|is_served| !is_served).count()
}

async fn responds(proxy: SocketAddr, host: &str, status: u16) -> Result<Answer> {
    until(&format!("{proxy} responds for {host} with {status}"), async || {
        let answer = send(proxy, request(Method::GET, host, "/", "")).await?;
        ensure!(answer.status == status, "{answer:?}");
        Ok(answer)
    })
    .await
}

async fn a_service_that_gets_no_task_fails_at_once(node: &Engine) -> Result<()> {
    let (proxy, host) = (SocketAddr::from((node.address, 80)), "once.test");
    let options = ["--restart-condition", "none", "--label", "roo.host=once.test", "--label", "roo.origin.scheme=http"];
    deploy::origin(node, "once", &options).await?;
    responds(proxy, host, 200).await?;
    node.docker(&["kill", &node.container("once").await?]).await?;
    until("Roo knows the exit code", async || {
        let status = deploy::verb(node, &["status"]).await?;
        ensure!(status.contains("service once: its tasks fail"), "{status}");
        Ok(())
    })
    .await?;
    let began = Instant::now();
    let answer = responds(proxy, host, 503).await?;
    step(&format!("without a task, 503 took {:?}", began.elapsed()));
    ensure!(began.elapsed() < Duration::from_secs(10) && answer.text().contains("has no running task"), "{answer:?}");
    Ok(())
}
