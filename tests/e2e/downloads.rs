//! What large downloads cost a node: system calls for a fast client, and memory for slow ones.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::Context as _;
use futures_util::future::try_join_all;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::process::Command;

use crate::support::cluster::{Node, Start};
use crate::support::context::Context;
use crate::support::wait::until;
use crate::support::{Result, ensure};

const HOST: &str = "video.test";
const MIB: usize = 1 << 20;
const VIDEO_MIB: usize = 64;

/// Responds to each connection with a video, which Roo does not read ahead.
async fn video_server() -> Result<SocketAddr> {
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let address = listener.local_addr()?;
    tokio::spawn(async move {
        while let Ok((socket, _)) = listener.accept().await {
            tokio::spawn(send_video(socket));
        }
    });
    Ok(address)
}

async fn send_video(mut socket: TcpStream) -> Result<()> {
    ensure!(socket.read(&mut [0; 4096]).await? > 0);
    let headers = format!("Content-Type: video/mp4\r\nContent-Length: {}\r\nConnection: close", VIDEO_MIB * MIB);
    socket.write_all(format!("HTTP/1.1 200 OK\r\n{headers}\r\n\r\n").as_bytes()).await?;

    let piece = vec![b'v'; MIB];
    for _ in 0..VIDEO_MIB {
        socket.write_all(&piece).await?;
    }
    Ok(())
}

/// The command that records the system calls of a node. With `-D`, the node and not strace is the test's child.
pub(crate) fn strace(context: &Context) -> [String; 7] {
    ["strace", "-D", "-ff", "-e", "raw=all", "-o", &context.path("trace").to_string_lossy()].map(String::from)
}

/// The file in which [`strace`] records the node's only worker.
pub(crate) fn trace_of_worker(context: &Context, node: &Node) -> Result<PathBuf> {
    let process = node.process.id().context("the node runs")?;
    for thread in std::fs::read_dir(format!("/proc/{process}/task"))? {
        let thread = thread?;
        // Other threads may end meanwhile.
        if std::fs::read_to_string(thread.path().join("comm")).is_ok_and(|name| name.starts_with("roo-proxy-")) {
            return Ok(context.path(&format!("trace.{}", thread.file_name().display())));
        }
    }
    anyhow::bail!("the node has no worker")
}

async fn download_by_http2(node: &Node) -> Result<()> {
    let mut curl = Command::new("curl");
    curl.args(["--silent", "--insecure", "--http2", "--noproxy", "*", "--output", "/dev/null"]);
    curl.args(["--write-out", "%{http_version} %{size_download}", "--connect-to", &format!("::{}", node.https)]);
    let written = curl.arg(format!("https://{HOST}/")).output().await?.stdout;

    let written = String::from_utf8(written)?;
    ensure!(written == format!("2 {}", VIDEO_MIB * MIB), "{written}");
    Ok(())
}

#[tokio::test]
async fn a_large_response_by_http2_takes_at_most_20_system_calls_for_each_mib() -> Result<()> {
    let context = Context::new();
    let node = Start::new(&context, "node").under(strace(&context)).spawn().await?;
    node.ready().await?;
    node.route(&format!("{HOST}:https"), &format!("http://{}", video_server().await?)).await?;
    let trace = trace_of_worker(&context, &node)?;

    // Roo sizes its writes by the client's rate. While the machine is busy, loopback is no fast link.
    until("a download takes few system calls", async || {
        let before = std::fs::read_to_string(&trace)?.lines().count();
        download_by_http2(&node).await?;
        let calls = std::fs::read_to_string(&trace)?.lines().count() - before;

        ensure!((VIDEO_MIB..=20 * VIDEO_MIB).contains(&calls), "{calls} system calls for {VIDEO_MIB} MiB");
        Ok(())
    })
    .await
}

/// With a small buffer, the node learns of each read.
async fn request_video(node: &Node) -> Result<TcpStream> {
    let socket = TcpSocket::new_v4()?;
    socket.set_recv_buffer_size(16 << 10)?;
    let mut client = socket.connect(node.http).await?;
    client.write_all(format!("GET / HTTP/1.1\r\nHost: {HOST}\r\n\r\n").as_bytes()).await?;
    Ok(client)
}

/// Reads the first 400 KB of the video at 100 KB/s, and keeps the connection.
async fn watch_slowly(node: &Node) -> Result<TcpStream> {
    let mut client = request_video(node).await?;
    for _ in 0..40 {
        client.read_exact(&mut [0; 10_000]).await?;
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    Ok(client)
}

#[tokio::test]
async fn the_first_slow_visitors_hold_little_memory() -> Result<()> {
    const VISITORS: usize = 16;
    let context = Context::new();
    let node = Start::new(&context, "node").spawn().await?;
    node.ready().await?;
    node.route(&format!("{HOST}:http"), &format!("http://{}", video_server().await?)).await?;
    until("the route is served", async || {
        let mut status = [0; 12];
        request_video(&node).await?.read_exact(&mut status).await?;
        ensure!(&status == b"HTTP/1.1 200");
        Ok(())
    })
    .await?;

    let _visitors = try_join_all((0..VISITORS).map(|_| watch_slowly(&node))).await?;

    until("the visitors are charged", async || {
        let metrics = node.api.get("/metrics").await?.text();
        let held = metrics.lines().find_map(|line| line.strip_prefix("roo_stalled_bytes ")).context("the metric")?;
        ensure!((VISITORS * MIB / 16..VISITORS * MIB * 3 / 4).contains(&held.parse()?), "{held} bytes");
        Ok(())
    })
    .await
}
