//! Dispatch by name and latency limits, on a node and on agents in service-manager's client and server modes.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use anyhow::Context as _;
use http::{Method, Response};
use http_body_util::Full;
use serde_json::{Value, json};
use tokio::process::Command;

use crate::support::api::{Answer, request, send};
use crate::support::cli::{ok, roo, text};
use crate::support::cluster::{Start, token};
use crate::support::context::{Context, roo_bin};
use crate::support::process::Process;
use crate::support::upstream::Upstream;
use crate::support::wait::until;
use crate::support::{Result, ensure};
use crate::upgrade::Group;

/// Starts `roo agent --dispatch`, and returns the address of that listener too.
pub async fn agent(context: &Context, name: &str, api: SocketAddr, args: &[&str]) -> Result<(Process, SocketAddr)> {
    let mut command = Command::new(roo_bin());
    command.env_clear().current_dir(context.dir());
    command.args(["agent", "--listen", "off", "--dispatch", "0", "--hostname", name]);
    command.args(["--join", &api.to_string(), "--token", &token()?]).args(args);
    let process = Process::spawn(command, &context.path(&format!("{name}.log")))?;
    let address = listener(&process).await?;
    Ok((process, address))
}

async fn listener(process: &Process) -> Result<SocketAddr> {
    until("the dispatch listener is open", async || {
        let output = process.output();
        let line = output.lines().find(|line| line.contains("\"listener\":\"dispatch\"")).context(output.clone())?;
        Ok(serde_json::from_str::<Value>(line)?["address"].as_str().unwrap_or_default().parse()?)
    })
    .await
}

pub async fn get(dispatch: SocketAddr, path: &str) -> Result<Answer> {
    send(dispatch, request(Method::GET, &dispatch.to_string(), path, "")).await
}

/// Waits until the response to `path` has this status, and returns its body.
async fn wait_for(dispatch: SocketAddr, path: &str, status: u16) -> Result<String> {
    until(&format!("{path} gives {status}"), async || {
        let answer = get(dispatch, path).await?;
        ensure!(answer.status == status, "{answer:?}");
        Ok(answer.text())
    })
    .await
}

#[tokio::test]
async fn a_client_agent_reaches_the_service_of_a_server_agent() -> Result<()> {
    let (context, hello) = (Context::new(), Upstream::echo().await?);
    let node = Start::new(&context, "node").secret()?.spawn().await?;
    node.ready().await?;
    ensure!(node.api.status().await?["listeners"].get("dispatch").is_none(), "it is off by default");
    let register = format!("hello-world-server={}", hello.address);
    let (mut server, of_server) = agent(&context, "server", node.api.address, &["--register", &register]).await?;
    let (_client, of_client) = agent(&context, "client", node.api.address, &[]).await?;
    ensure!(of_client.ip().is_loopback());

    for dispatch in [of_client, of_server] {
        let seen = wait_for(dispatch, "/hello-world-server/hello?to=you", 200).await?;
        ensure!(seen.starts_with("GET /hello?to=you HTTP/1.1\n"), "{seen}");
        let unknown = get(dispatch, "/nothing/hello").await?;
        ensure!(unknown.status == 404 && unknown.header("roo-error") == "unknown-service", "{unknown:?}");
    }
    ensure!(ok(&node, &["service", "ls", "hello-world-server"]).await?.contains(&hello.address.to_string()));

    let stopped = Instant::now();
    server.signal("TERM").await?;
    ensure!(server.wait().await?.success(), "{}", server.output());
    node.knows("hello-world-server", &[]).await?;

    // While the server's agent restarts, requests wait for it. On a busy machine, that may take longer than their 15 s.
    let waiting = tokio::spawn(get(of_client, "/hello-world-server/hello"));
    let _server = agent(&context, "restarted", node.api.address, &["--register", &register]).await?;
    let answer = waiting.await??;
    ensure!(answer.status == 200 || stopped.elapsed() >= Duration::from_secs(15), "{answer:?}");
    Ok(())
}

#[tokio::test]
async fn all_nodes_wait_for_the_services_of_a_stopped_agent_and_for_no_removed_one() -> Result<()> {
    let context = Context::new();
    let shop = Upstream::saying("shop").await?;
    let cluster = crate::support::cluster::Cluster::start(&context, 2, &[]).await?;
    let [own, other] = &cluster.nodes[..] else { anyhow::bail!("two nodes") };
    other.route("shop.localhost:http", r#"{"to":"http://shop.service.roo","replacement_timeout":"10m"}"#).await?;
    let visit = |address| {
        crate::support::api::send(address, crate::support::api::request(Method::GET, "shop.localhost", "/", ""))
    };
    let wait_until_served = async || {
        until("the service is served", async || {
            ensure!(visit(other.http).await?.status == 200);
            Ok(())
        })
        .await
    };

    ok(own, &["service", "add", "shop", &shop.address.to_string(), "--id", "one"]).await?;
    wait_until_served().await?;
    ok(own, &["service", "rm", "shop", "one"]).await?;
    other.knows("shop", &[]).await?;
    ensure!(visit(other.http).await?.status == 503);

    let labels = format!("service:shop:{}", shop.address.port());
    let (mut stopped, _) = agent(&context, "stopped", own.api.address, &["--labels", &labels]).await?;
    wait_until_served().await?;
    stopped.signal("TERM").await?;
    stopped.wait().await?;
    other.knows("shop", &[]).await?;

    let waiting = tokio::spawn(visit(other.http));
    let _restarted = agent(&context, "restarted", own.api.address, &["--labels", &labels]).await?;
    ensure!(waiting.await??.status == 200);
    Ok(())
}

#[tokio::test]
async fn a_node_applies_latency_limits_and_dispatches_through_an_upgrade() -> Result<()> {
    let (context, fast) = (Context::new(), Upstream::saying("fast").await?);
    let slow = Upstream::serve(|_| async {
        tokio::time::sleep(Duration::from_millis(2100)).await;
        Response::new(Full::from("slow"))
    });
    let (slow, file) = (slow.await?, context.path("conf.json"));
    std::fs::write(&file, r#"{"Perf":{"SoftReq":{"RTT":1500},"HardReq":{"RTT":60000}},"Bootstraps":[]}"#)?;
    let (file, register) = (file.display().to_string(), format!("shop={}", fast.address));
    let args = ["--dispatch", "127.0.0.1:0", "--configfile", &file, "--register", &register];
    let node = Start::new(&context, "node").secret()?.args(args).under(["setsid".to_owned()]).spawn().await?;
    let _group = Group(node.process.id().context("it runs")?);
    node.ready().await?;
    let dispatch = listener(&node.process).await?;
    wait_for(dispatch, "/shop/", 200).await?;

    let put = async |hard: &str| {
        let body = json!({ "address": slow.address, "metadata": { "latency.hard": hard } });
        node.api.call(Method::PUT, "/roo/v1/services/shop/slow", body.to_string()).await
    };
    let refused = put("soon").await?;
    ensure!(refused.status == 400 && refused.text().contains("latency.hard"), "{refused:?}");
    ensure!(put("2s").await?.status == 200);
    until("the slow instance is tried", async || {
        ensure!(get(dispatch, "/shop/").await?.text() == "slow");
        Ok(())
    })
    .await?;
    let listed = ok(&node, &["service", "ls", "shop"]).await?;
    let row = listed.lines().find(|line| line.starts_with("slow")).context(listed.clone())?;
    ensure!(row.split_whitespace().rev().take(3).eq(["hard", "2000ms", "1500ms"]), "{listed}");
    let metrics = node.api.get("/metrics").await?.text();
    for name in ["roo_slow_responses_total", "roo_upstream_ejections_total"] {
        let is_counted = |line: &str| line.starts_with(name) && line.contains("dispatch/shop") && line.ends_with(" 1");
        ensure!(metrics.lines().any(is_counted), "{name}: {metrics}");
    }
    ok(&node, &["service", "rm", "shop", "slow"]).await?;

    let upgrade = async {
        ok(&node, &["upgrade"]).await?;
        node.process.has_drained().await?;
        node.ready().await
    };
    tokio::select! {
        upgraded = upgrade => upgraded?,
        failed = request_without_retries(dispatch) => failed?,
    }
    ensure!(get(dispatch, "/shop/").await?.text() == "fast");
    Ok(())
}

/// Only ends with an error.
async fn request_without_retries(dispatch: SocketAddr) -> Result<()> {
    for _ in 0..10_000 {
        let answer = get(dispatch, "/shop/").await?;
        ensure!(answer.status == 200, "{answer:?}");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    anyhow::bail!("the upgrade does not end")
}

#[tokio::test]
async fn invalid_settings_are_refused_with_their_value() -> Result<()> {
    let context = Context::new();
    let file = context.path("conf.json");
    std::fs::write(&file, r#"{"Perf":{"SoftReq":{"RTT":"fast"}}}"#)?;
    let file = file.display().to_string();
    let args = ["agent", "--listen", "off", "--dispatch", "http://x", "--register", "shop", "--configfile", &file];
    let output = roo(None, &args).await?;
    let message = text(&output);
    ensure!(output.status.code() == Some(2), "{message}");
    for part in ["--dispatch: invalid address", "write NAME=HOST:PORT", "Perf.SoftReq.RTT is"] {
        ensure!(message.matches(part).count() == 1, "{part}: {message}");
    }
    Ok(())
}

#[tokio::test]
async fn an_agent_that_has_not_reached_the_cluster_calls_no_service_unknown() -> Result<()> {
    let (context, own) = (Context::new(), Upstream::saying("own").await?);
    let silent = std::net::TcpListener::bind("127.0.0.1:0")?;
    let register = format!("own={}", own.address);
    let (_agent, dispatch) = agent(&context, "early", silent.local_addr()?, &["--register", &register]).await?;
    wait_for(dispatch, "/own/", 200).await?;
    let answer = get(dispatch, "/shop/").await?;
    ensure!(answer.status == 503 && answer.header("roo-error") == "services-loading", "{answer:?}");
    Ok(())
}
