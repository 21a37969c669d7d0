//! Other ways to an engine than its socket: a proxy that lets through what the guide says, and TLS.

use std::process::Stdio;

use anyhow::{Context as _, Result, ensure};
use tokio::process::Child;

use crate::deploy::{self, Trust};
use crate::engine::Engine;
use crate::fleet::{Fleet, step};
use crate::shell::{command, run};
use crate::support::cluster::Start;
use crate::support::context::Context;
use crate::support::page::blocks;
use crate::support::wait::until;

/// The guide's proxies before the engines of a fleet, while it lives.
pub struct Proxies {
    running: Vec<Child>,
}

/// As [`deploy::roo`], where each task has a proxy in place of its engine's socket.
pub async fn roo_behind_proxies(fleet: &Fleet, trust: Trust) -> Result<Proxies> {
    fleet.swarm().await?;
    let page = std::fs::read_to_string(deploy::repository("docs/how-to/swarm.md"))?;
    let block = blocks(&page)?.into_iter().find(|block| block.body.starts_with("cat > socket-proxy.cfg"));
    let file = block.context("docs/how-to/swarm.md has no socket proxy")?.body;
    let lines: Vec<&str> = file.lines().skip(1).take_while(|line| *line != "END").collect();
    let bind = lines.iter().find_map(|line| line.trim().strip_prefix("bind ")).context("it listens nowhere")?;
    let socket = bind.split(' ').next().context("it listens nowhere")?;
    let mut running = Vec::new();
    for node in fleet.nodes() {
        let engine = node.host().replace("unix://", "unix@");
        let own = node.path(SOCKET).display().to_string();
        std::fs::create_dir(node.path(SOCKET).parent().context("a directory")?)?;
        let config = lines.join("\n").replace("unix@/var/run/docker.sock", &engine).replace(socket, &own);
        std::fs::write(node.path(CONFIG), config + "\n")?;
        let log = std::fs::File::create(node.path(LOG))?;
        let mut proxy = command("haproxy", &["-db", "-f", &node.path(CONFIG).to_string_lossy()]);
        running.push(proxy.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log).spawn()?);
        until("the proxy listens", async || {
            ensure!(node.path(SOCKET).exists());
            Ok(())
        })
        .await?;
    }
    step(&format!("engines are asked by way of {socket}"));
    let (_, name) = socket.rsplit_once('/').context("a path")?;
    let host = format!("unix:///var/run/docker.sock/{name}");
    deploy::deploy(fleet, trust, &[("ROO_DOCKER_SOCKET", DIRECTORY), ("ROO_DOCKER_HOST", &host)]).await?;
    Ok(Proxies { running })
}

const CONFIG: &str = "socket-proxy.cfg";
/// In place of the page's: of all directories, engines here have their own `/run` alone.
const DIRECTORY: &str = "/run/docker-reads";
const SOCKET: &str = "run/docker-reads/api.sock";
const LOG: &str = "socket-proxy.log";

impl Proxies {
    /// Nothing was asked that the guide does not allow, and nothing else would have been answered.
    pub async fn were_enough(mut self, fleet: &Fleet) -> Result<()> {
        for (node, proxy) in fleet.nodes().iter().zip(&mut self.running) {
            let log = std::fs::read_to_string(node.path(LOG))?;
            let socket = node.path(SOCKET).display().to_string();
            for (method, path) in [("POST", "containers/create"), ("GET", "secrets"), ("POST", "services/create")] {
                let url = format!("http://docker/{path}");
                let curl =
                    ["-sS", "-o", "/dev/null", "-w", "%{http_code}", "--unix-socket", &socket, "-X", method, &url];
                let status = run("curl", &curl).await?;
                ensure!(status == "403", "{method} {url}: {status}");
            }
            proxy.kill().await?;
            let asked = log.lines().filter(|line| line.contains("\"GET ")).count();
            ensure!(asked > 0, "node {}: nobody asked\n{log}", node.number);
            let denied = log.lines().find(|line| line.contains("docker/<NOSRV>") && line.contains(" 403 "));
            ensure!(denied.is_none(), "node {} was denied: {denied:?}", node.number);
        }
        Ok(())
    }
}

/// A node anywhere follows an engine by TLS, if it shows a certificate.
pub async fn an_engine_is_asked_by_tls(fleet: &Fleet) -> Result<()> {
    let (engine, host) = (fleet.node(1), "far.test");
    step("a node outside asks an engine by TLS");
    deploy::origin(engine, "far", &["--label", &format!("roo.host={host}")]).await?;
    let context = Context::new();
    let shown = ["--docker-cert", &file(engine, "cert.pem"), "--docker-key", &file(engine, "key.pem")];
    for (name, certificate, state) in [("known", &shown[..], "watching"), ("unknown", &[], "unreachable")] {
        let args =
            ["--swarm", "--docker-host", &format!("tcp://{}", engine.tls()), "--docker-ca", &file(engine, "ca.pem")];
        let node = Start::new(&context, name).args([&args[..], certificate].concat()).spawn().await?;
        until("the engine is heard", async || {
            let seen = node.api.get("/roo/v1/swarm").await?.json()?;
            ensure!(seen["state"] == state, "{seen}");
            let routes = node.api.get("/roo/v1/routes").await?.text();
            ensure!(routes.contains(host) == (state == "watching"), "{routes}");
            Ok(())
        })
        .await?;
    }
    deploy::remove(fleet, "far").await
}

fn file(engine: &Engine, name: &str) -> String {
    engine.path(name).to_string_lossy().into_owned()
}
