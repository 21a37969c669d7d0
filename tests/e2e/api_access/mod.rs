//! Access to the API: the lock, every route as every kind of caller, and the cost of its inputs.

mod callers;
mod hosts;
mod local_cli;
mod lock;
mod scopes;

use std::path::Path;

use anyhow::Context as _;
use http::Method;
use serde_json::Value;
use tokio::process::Command;

use crate::support::api::Api;
use crate::support::cli::{ok, text};
use crate::support::cluster::{Cluster, Node, Start, formed, token};
use crate::support::context::Context;
use crate::support::process::python;
use crate::support::wait::until;
use crate::support::{Result, ensure};

async fn start(start: &Start) -> Result<Node> {
    let node = start.spawn().await?;
    node.ready().await?;
    Ok(node)
}

fn as_caller(node: &Node, token: Option<&str>) -> Api {
    Api { address: node.api.address, token: token.map(str::to_owned) }
}

/// Creates a token, and returns the API for it once the node knows it.
async fn add_token(node: &Node, request: Value) -> Result<Api> {
    let answer = node.api.call(Method::POST, "/roo/v1/tokens", request.to_string()).await?;
    let api = as_caller(node, Some(answer.json()?["token"].as_str().with_context(|| answer.text())?));
    until("the token is known", async || {
        let tokens = node.api.get("/roo/v1/tokens").await?.json()?;
        ensure!(tokens.as_array().into_iter().flatten().any(|token| token["name"] == request["name"]));
        Ok(())
    })
    .await?;
    Ok(api)
}

/// Waits until `GET path` has this status.
async fn gets(api: &Api, path: &str, status: u16) -> Result<()> {
    until(&format!("{path} gives {status}"), async || {
        let answer = api.get(path).await?;
        ensure!(answer.status == status, "{} {}", answer.status, answer.text());
        Ok(())
    })
    .await
}

async fn run(script: &str, arguments: &[String]) -> Result<()> {
    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("e2e/api_access").join(script);
    let output = Command::new(python()).arg("-B").arg(script).args(arguments).kill_on_drop(true).output().await?;
    print!("{}", text(&output));
    ensure!(output.status.success(), "the script has failed");
    Ok(())
}

#[tokio::test]
async fn every_route_is_tried_as_every_kind_of_caller() -> Result<()> {
    let context = Context::new();
    for name in ["with-secret", "without-secret"] {
        let log = context.path(&format!("{name}.audit")).to_string_lossy().into_owned();
        let settings = Start::new(&context, name).args(["--audit", &log]);
        let node = start(&if name == "with-secret" { settings.secret()? } else { settings }).await?;
        let root = ok(&node, &["token", "--data-dir", &context.path(name).to_string_lossy()]).await?;
        run("matrix.py", &[node.api.address.to_string(), root.trim().to_owned(), name.to_owned(), log]).await?;
    }
    Ok(())
}

#[tokio::test]
async fn the_worst_inputs_take_bounded_time_and_memory_on_every_node() -> Result<()> {
    let context = Context::new();
    let (mut nodes, mut arguments) = (Vec::new(), vec![token()?]);
    for settings in Cluster::plan(&context, 2, &["--store-bytes", "128MB"])? {
        let capped = settings.under(["prlimit".to_owned(), format!("--data={}", 1 << 30)]);
        // On a busy machine, the largest writes would outlast Raft's timeouts. The script measures only CPU time.
        let node = capped.environment("TOKIO_WORKER_THREADS", "2").slow_timers()?.spawn().await?;
        arguments.push(format!("{}={}", node.api.address, node.process.id().context("the node has exited")?));
        nodes.push(node);
    }
    formed(&nodes).await?;
    run("costs.py", &arguments).await
}
