//! The OpenAPI document, checked by Python's validators against a running node, and the reference generated from it.

use std::path::Path;

use tokio::process::Command;

use crate::support::cli::text;
use crate::support::cluster::{Start, token};
use crate::support::context::Context;
use crate::support::process::python;
use crate::support::{Result, ensure};

async fn run(script: &str, arguments: &[&str]) -> Result<()> {
    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("e2e/openapi").join(script);
    let output = Command::new(python()).arg("-B").arg(script).args(arguments).kill_on_drop(true).output().await?;
    ensure!(output.status.success(), "{}", text(&output));
    Ok(())
}

#[tokio::test]
async fn the_document_is_valid_and_describes_every_route_and_response() -> Result<()> {
    let context = Context::new();
    let log = context.path("access.log");
    let start = Start::new(&context, "node").secret()?.args(["--debug", "--access-log", &log.to_string_lossy()]);
    let node = start.spawn().await?;
    node.ready().await?;
    node.https_client().await?;
    run("check.py", &[&node.api.address.to_string(), &node.http.to_string(), &token()?]).await
}

#[tokio::test]
async fn the_api_reference_is_current() -> Result<()> {
    run("reference.py", &["--check"]).await
}
