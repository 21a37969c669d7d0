//! Configuration files and flags. Every node has its listeners and its CA from flags, whatever becomes of the file.

use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener};

use anyhow::Context as _;
use http::Method;
use serde_json::{Value, json};
use tokio::process::Command;

use super::{utf16, with_bom};
use crate::support::api::{Api, request, send};
use crate::support::cli::{roo, text};
use crate::support::cluster::{SECRET, Start};
use crate::support::context::{Context, roo_bin};
use crate::support::ports::free_address;
use crate::support::process::Process;
use crate::support::wait::until;
use crate::support::{Result, ensure};

/// Runs `roo ARGS` in a directory that holds `content` as `config.json`.
fn spawn(context: &Context, content: impl AsRef<[u8]>, args: &[&str]) -> Result<Process> {
    std::fs::write(context.path("config.json"), content)?;
    let mut command = Command::new(roo_bin());
    command.args(args).current_dir(context.dir()).env_clear().env("ROO_API_LOCKED", "false");
    command.args(["--http=127.0.0.1:0", "--https=127.0.0.1:0", "--api=127.0.0.1:0", "--raft=127.0.0.1:0"]);
    command.args(["--acme-directory=internal", "--workers=1"]);
    Process::spawn(command, &context.path("log"))
}

/// The address of a listener; `None` if the process has ended.
async fn listener(process: &mut Process, name: &str) -> Result<Option<SocketAddr>> {
    until("the node listens or ends", async || {
        let output = process.output();
        let mut lines = output.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok());
        let address =
            lines.find(|line| line["listener"] == name).and_then(|line| line["address"].as_str()?.parse().ok());
        ensure!(address.is_some() || !process.is_running(), "{output}");
        Ok(address)
    })
    .await
}

async fn ready(process: &mut Process) -> Result<Api> {
    let api = Api { address: listener(process, "api").await?.with_context(|| process.output())?, token: None };
    until("the node is ready", async || {
        ensure!(api.get("/readyz").await?.status == 200);
        Ok(())
    })
    .await?;
    Ok(api)
}

#[tokio::test]
async fn a_secret_that_would_be_misread_stops_the_start() -> Result<()> {
    for (content, expected) in [
        (r#"{"secret": {"file": "/run/secrets/mine"}}"#, "`secret` in config.json must be text"),
        (r#"{"secret": "${ROO_CLUSTER_SECRET}"}"#, "variables are not expanded"),
        (r#"{"secret_file": "missing"}"#, "cannot read missing"),
    ] {
        let context = Context::new();
        let mut process = spawn(&context, content, &["run", "config.json"])?;
        ensure!(listener(&mut process, "api").await?.is_none(), "{content}: the node starts");
        let status = process.wait().await?;
        ensure!(status.code() == Some(2) && process.output().contains(expected), "{status}: {}", process.output());
    }
    Ok(())
}

#[tokio::test]
async fn a_file_is_read_as_editors_save_it() -> Result<()> {
    let plain = r#"{"debug": true}"#;
    for content in [with_bom(plain), utf16(plain), "{\n  // for profiles\n  \"debug\": true,\n}".into()] {
        let context = Context::new();
        let mut process = spawn(&context, content, &["run", "config.json"])?;
        ensure!(ready(&mut process).await?.get("/debug/pprof/").await?.status == 200, "debug is off");
    }
    Ok(())
}

#[tokio::test]
async fn secret_file_protects_the_api() -> Result<()> {
    let context = Context::new();
    std::fs::write(context.path("secret.txt"), utf16(SECRET))?;
    let mut process = spawn(&context, r#"{"secret_file": "secret.txt"}"#, &["run", "config.json"])?;
    let open = ready(&mut process).await?;
    ensure!(open.call(Method::PUT, "/roo/v1/kv/a", "1").await?.status == 401, "the API is open");
    Api { token: Some(crate::support::cluster::token()?), ..open }.put("a", "1").await
}

#[tokio::test]
async fn false_and_a_dash_are_not_file_names() -> Result<()> {
    let context = Context::new();
    let mut process = spawn(&context, r#"{"audit": false}"#, &["run", "config.json", "--access-log=-"])?;
    ready(&mut process).await?.put("audited-key", "1").await?;
    let http = listener(&mut process, "http").await?.context("the node has ended")?;
    send(http, request(Method::GET, "nobody.localhost", "/logged-path", "")).await?;
    until("the request is logged", async || {
        ensure!(process.output().contains("/logged-path") || context.path("-").exists());
        Ok(())
    })
    .await?;
    ensure!(!context.path("false").exists() && !context.path("-").exists(), "a log was written to a file");
    ensure!(!process.output().contains("audited-key"), "the audit log is on");
    Ok(())
}

#[tokio::test]
async fn the_file_and_the_command_line_of_legacy_roo_work() -> Result<()> {
    let context = Context::new();
    let content = r#"{"Debug": true, "Cluster": {"DNS": "localhost", "BootstrapHosts": false, "Resolver": ""}}"#;
    let mut process = spawn(&context, content, &["config.json"])?;
    ensure!(ready(&mut process).await?.get("/debug/pprof/").await?.status == 200, "the file was not read");
    Ok(())
}

/// `localhost` has an A and an AAAA record, and the node listens on only one of them.
#[tokio::test]
async fn the_file_of_legacy_roo_runs_one_node_without_docker() -> Result<()> {
    let (context, raft) = (Context::new(), free_address()?);
    let cluster =
        json!({ "StartDelaySeconds": 0, "DNS": format!("localhost:{}", raft.port()), "BootstrapHosts": true });
    let file = context.path("config.json");
    std::fs::write(&file, json!({ "Swarm": true, "Cluster": cluster }).to_string())?;
    let docker = format!("unix://{}", context.path("none.sock").display());
    let start = Start::new(&context, "node").raft(raft).args(["--docker-host", &docker, &file.to_string_lossy()]);
    let node = start.spawn().await?;
    node.ready().await?;
    node.api.put("test", "test data").await
}

#[tokio::test]
async fn a_port_without_a_host_takes_ipv4_and_ipv6() -> Result<()> {
    let context = Context::new();
    let mut command = Command::new(roo_bin());
    command.args(["run", "--http=:0", "--https=127.0.0.1:0", "--api=127.0.0.1:0", "--raft=127.0.0.1:0"]);
    command.args(["--acme-directory=off", "--workers=1"]).current_dir(context.dir()).env_clear();
    let mut process = Process::spawn(command, &context.path("log"))?;
    let port = listener(&mut process, "http").await?.with_context(|| process.output())?.port();
    let ipv6 = TcpListener::bind((Ipv6Addr::LOCALHOST, 0)).is_ok().then_some((Ipv6Addr::LOCALHOST, port).into());
    for address in std::iter::once((Ipv4Addr::LOCALHOST, port).into()).chain(ipv6) {
        let answer = send(address, request(Method::GET, "nobody.localhost", "/", "")).await?;
        ensure!(answer.status == 404, "{address}: {}", answer.status);
    }
    Ok(())
}

#[tokio::test]
async fn the_help_of_run_is_grouped_by_task() -> Result<()> {
    let help = text(&roo(None, &["run", "--help"]).await?);
    let parts =
        ["Listeners:", "--default-sni", "Limits and timeouts:", "--upstream-idle-timeout", "Cluster:", "--peers <"];
    let places: Option<Vec<usize>> = parts.iter().map(|part| help.find(part)).collect();
    ensure!(places.is_some_and(|places| places.is_sorted()), "{help}");
    Ok(())
}
