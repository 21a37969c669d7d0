//! Real applications behind Roo, each driven by a real client. HTTP servers are under a sub-path with a password and compression.
//!
//! These tests start the node; the Python programs beside them run the application and its client.

use std::path::Path;

use serde_json::json;
use tokio::process::Command;

use crate::support::cluster::Start;
use crate::support::context::{Context, roo_bin};
use crate::support::fpm::Fpm;
use crate::support::ports::free_address;
use crate::support::process::python;
use crate::support::{Result, cli, ensure};

async fn drive(program: &str) -> Result<()> {
    drive_at(program, free_address()?.port()).await
}

async fn drive_php(program: &str) -> Result<()> {
    let fpm = Fpm::start(free_address()?)?;
    drive_at(program, fpm.address.port()).await
}

async fn drive_at(program: &str, port: u16) -> Result<()> {
    let context = Context::new();
    let node = Start::new(&context, "node").environment("ROO_FILE_ROOTS", context.path("www")).spawn().await?;
    node.ready().await?;
    std::fs::write(context.path("ca.pem"), node.api.get("/roo/v1/ca").await?.text())?;
    let setup = json!({
        "roo": roo_bin(), "api": node.api.address, "https": node.https.port(), "port": port,
    });
    let mut command = Command::new(python());
    command.arg("-B").arg(Path::new(env!("CARGO_MANIFEST_DIR")).join("e2e/apps").join(program));
    let output = command.arg(setup.to_string()).current_dir(context.dir()).kill_on_drop(true).output().await?;
    ensure!(output.status.success(), "{}\n{}", cli::text(&output), node.process.output());
    Ok(())
}

#[tokio::test]
#[ignore = "runs in `make soak`, which installs the application"]
async fn git_pushes_to_and_clones_from_gitea() -> Result<()> {
    drive("gitea.py").await
}

#[tokio::test]
#[ignore = "runs in `make soak`, which installs the application"]
async fn chromium_runs_a_cell_in_jupyterlab() -> Result<()> {
    drive("jupyter.py").await
}

#[tokio::test]
#[ignore = "runs in `make soak`, which installs the application"]
async fn vdirsyncer_syncs_a_calendar_with_radicale() -> Result<()> {
    drive("radicale.py").await
}

#[tokio::test]
#[ignore = "runs in `make soak`, which installs the application"]
async fn promtool_queries_prometheus() -> Result<()> {
    drive("prometheus.py").await
}

#[tokio::test]
#[ignore = "runs in `make soak`, which installs the application"]
async fn curl_installs_wordpress_and_publishes_a_post() -> Result<()> {
    drive_php("wordpress.py").await
}

#[tokio::test]
#[ignore = "runs in `make soak`, which installs the application"]
async fn curl_edits_a_page_in_dokuwiki() -> Result<()> {
    drive_php("dokuwiki.py").await
}
