//! Profiles are complete, also after an upgrade has replaced the binary.

use std::time::Duration;

use anyhow::Context as _;
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;

use super::{go_tool_pprof, is_ours};
use crate::support::cluster::{Node, Start};
use crate::support::context::Context;
use crate::support::upstream::Upstream;
use crate::support::wait::until;
use crate::support::{Result, cpu, ensure};

#[tokio::test]
async fn profiles_have_names_and_all_cpu_time_after_the_binary_was_replaced() -> Result<()> {
    let context = Context::new();
    let binary = context.path("roo");
    let run_copy = format!(r#"cp "$0" '{0}' && exec '{0}' "$@""#, binary.display());
    let start = Start::new(&context, "node").under(["sh", "-c", &run_copy].map(str::to_owned));
    let node = start.args(["--debug"]).spawn().await?;
    node.ready().await?;
    std::fs::remove_file(&binary)?;
    std::fs::write(&binary, "another release")?;

    let upstream = Upstream::saying("busy").await?;
    node.route("busy.localhost:http", &upstream.url()).await?;

    let allocations = format!("http://{}/debug/pprof/allocs", node.api.address);
    let top = go_tool_pprof(&context, &["-top", &allocations]).await?;
    ensure!(is_ours(&top), "{top}");

    // On a busy machine, the load can miss the profile's window.
    until("the profile has the CPU time of the load", async || {
        let (profile, used) = tokio::try_join!(node.api.get("/debug/pprof/profile?seconds=3"), load(&node))?;
        let file = context.path("cpu.pb.gz");
        std::fs::write(&file, &profile.body)?;

        let top = go_tool_pprof(&context, &["-top", "-unit=ms", &file.to_string_lossy()]).await?;
        let total = top.split_once("ms total").and_then(|(before, _)| before.rsplit(' ').next());
        let share = total.context("no total")?.parse::<f64>()? / used.as_millis() as f64;
        ensure!((0.9..=1.1).contains(&share), "the node used {used:?}: {top}");
        ensure!(is_ours(&top) && top.contains("[system calls, libc and lost samples]"), "{top}");
        Ok(())
    })
    .await
}

/// Downloads during most of a profile, and returns the node's CPU time for that.
async fn load(node: &Node) -> Result<Duration> {
    tokio::time::sleep(Duration::from_millis(200)).await;
    let process = node.process.id().context("the node has ended")?;
    let before = cpu::of(process)?;

    if let Ok(failed) = tokio::time::timeout(Duration::from_millis(2700), download_repeatedly(node)).await {
        failed?;
    }
    Ok(cpu::of(process)? - before)
}

async fn download_repeatedly(node: &Node) -> Result<()> {
    loop {
        let mut stream = TcpStream::connect(node.http).await?;
        stream.write_all(b"GET / HTTP/1.1\r\nhost: busy.localhost\r\nconnection: close\r\n\r\n").await?;
        tokio::io::copy(&mut stream, &mut tokio::io::sink()).await?;
    }
}
