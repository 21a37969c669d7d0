//! A node and its machine: resource limits, signals, users, and the cost of being idle.

mod signals;

use std::os::unix::fs::chown;
use std::time::Duration;

use anyhow::Context as _;
use tokio::process::Command;

use crate::support::cluster::Start;
use crate::support::context::{Context, roo_bin};
use crate::support::process::Process;
use crate::support::wait::until;
use crate::support::{Result, ensure};

/// The capability lets the user reach the binary, but write nothing.
const AS_USER: &str =
    "setpriv --reuid=1000 --regid=1000 --clear-groups --inh-caps=+dac_read_search --ambient-caps=+dac_read_search";

/// `roo dev` on loopback, started by the program and arguments in `under`.
fn dev(context: &Context, under: &[&str]) -> Result<Process> {
    let mut command = Command::new(under[0]);
    command.args(&under[1..]).arg(roo_bin()).current_dir(context.dir());
    command.args(["dev", "--acme-directory=internal"]);
    command.args(["http", "https", "api", "raft"].map(|listener| format!("--{listener}=127.0.0.1:0")));
    Process::spawn(command, &context.path("roo.log"))
}

async fn wait_for_output(process: &Process, text: &str) -> Result<()> {
    until(&format!("it prints {text:?}"), async || {
        ensure!(process.output().contains(text), "{}", process.output());
        Ok(())
    })
    .await
}

#[tokio::test]
async fn an_idle_node_does_not_sync_its_disk() -> Result<()> {
    let context = Context::new();
    let (start, disk) = Start::new(&context, "node").with_shim()?;
    let node = start.spawn().await?;
    node.ready().await?;
    node.api.put("key", "value").await?;
    ensure!(disk.syncs()? > 0, "syncs are not counted");

    until("three seconds pass without a sync", async || {
        let before = disk.syncs()?;
        tokio::time::sleep(Duration::from_secs(3)).await;
        ensure!(disk.syncs()? == before, "{} syncs", disk.syncs()? - before);
        Ok(())
    })
    .await
}

#[tokio::test]
async fn a_low_descriptor_limit_lowers_the_number_of_workers() -> Result<()> {
    let context = Context::new();
    let process = dev(&context, &["prlimit", "--nofile=400"])?;
    wait_for_output(&process, "Roo is up").await?;

    let threads = std::fs::read_dir(format!("/proc/{}/task", process.id().context("it has ended")?))?;
    let names: String =
        threads.flatten().flat_map(|thread| std::fs::read_to_string(thread.path().join("comm"))).collect();
    ensure!(names.contains("roo-proxy-0") && !names.contains("roo-proxy-1"), "{names}");
    Ok(())
}

#[tokio::test]
async fn the_data_directory_of_another_user_is_refused_with_a_fix_that_works() -> Result<()> {
    let context = Context::new();
    let start = Start::new(&context, "node");
    let mut node = start.spawn().await?;
    node.ready().await?;
    node.stop().await?;

    let start = start.under(AS_USER.split(' ').map(str::to_owned));
    let error = start.refused().await?;

    let fix = error.find("chown -R 1000:1000").context(error.clone())?;
    ensure!(Command::new("sh").args(["-c", &error[fix..]]).status().await?.success(), "{error}");
    start.spawn().await?.ready().await
}

#[tokio::test]
async fn the_backup_directory_of_another_user_is_reported_with_a_fix_that_works() -> Result<()> {
    let context = Context::new();
    let backups = context.path("backups");
    std::fs::create_dir(&backups)?;
    chown(context.dir(), Some(1000), Some(1000))?;

    let start = Start::new(&context, "node").args(["--backup-dir", &backups.to_string_lossy(), "--backup-every", "1s"]);
    let node = start.under(AS_USER.split(' ').map(str::to_owned)).spawn().await?;
    wait_for_output(&node.process, "the backup failed").await?;

    let fix = format!("chown -R 1000:1000 {}", backups.display());
    ensure!(node.process.output().contains(&fix), "{}", node.process.output());
    ensure!(Command::new("sh").args(["-c", &fix]).status().await?.success());
    wait_for_output(&node.process, "wrote a backup").await
}
