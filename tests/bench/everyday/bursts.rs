//! Requests that arrive together, at a low average rate.
//!
//! `h2load --rps` cannot compare this. Each of its clients starts a timer at the end of its handshake, so a proxy with slow
//! handshakes gets its requests spread out, and one with fast handshakes gets them at once.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail, ensure};
use futures_util::future::try_join_all;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::process::Command;
use tokio::time::{MissedTickBehavior, interval, timeout};
use tokio_rustls::client::TlsStream;

use crate::program;
use crate::proxy::{BODY, HOST, LOAD_CORE};
use crate::support::https::Https;

const CLIENTS: usize = 20;
const INTERVAL: Duration = Duration::from_millis(10);
const TIMEOUT: Duration = Duration::from_secs(30);

/// The latency of each request, in microseconds.
pub async fn run(client: Https, address: SocketAddr, duration: Duration) -> Result<Vec<f64>> {
    let mut streams = try_join_all((0..CLIENTS).map(|_| client.connect(address, HOST, &["http/1.1"]))).await?;
    let request = format!("GET / HTTP/1.1\r\nHost: {HOST}\r\n\r\n");
    let (mut ticks, mut latencies, began) = (interval(INTERVAL), Vec::new(), Instant::now());
    ticks.set_missed_tick_behavior(MissedTickBehavior::Skip);
    while began.elapsed() < duration {
        ticks.tick().await;
        let burst = try_join_all(streams.iter_mut().map(|stream| exchange(stream, &request)));
        latencies.extend(timeout(TIMEOUT, burst).await.context("a burst has timed out")??);
    }
    Ok(latencies)
}

/// As [`run`], by `hey`, which rounds each latency to 100 µs.
pub async fn by_hey(address: SocketAddr, duration: Duration) -> Result<Vec<f64>> {
    let mut command = Command::new(program::path("taskset"));
    command.arg("-c").arg(LOAD_CORE.to_string()).arg(program::path("hey"));
    command.args(["-c", &CLIENTS.to_string(), "-q", &(1000 / INTERVAL.as_millis()).to_string()]);
    command.args(["-z", &format!("{}s", duration.as_secs()), "-o", "csv", "-disable-compression", "-host", HOST]);
    let output = command.arg(format!("https://{address}/")).kill_on_drop(true).output().await?;
    let latency = |line: &str| match line.split(',').collect::<Vec<_>>()[..] {
        [seconds, .., "200", _] => Ok(seconds.parse::<f64>()? * 1e6),
        _ => bail!("a request has failed: {line}"),
    };
    let latencies = String::from_utf8(output.stdout)?.lines().skip(1).map(latency).collect::<Result<Vec<_>>>()?;
    ensure!(!latencies.is_empty(), "hey got no response: {}", String::from_utf8_lossy(&output.stderr));
    Ok(latencies)
}

async fn exchange(stream: &mut TlsStream<TcpStream>, request: &str) -> Result<f64> {
    let (began, mut response) = (Instant::now(), Vec::with_capacity(1024));
    stream.write_all(request.as_bytes()).await?;
    while !response.ends_with(BODY.as_bytes()) {
        let is_open = stream.read_buf(&mut response).await? > 0;
        ensure!(is_open && response.starts_with(b"HTTP/1.1 200"), "{}", String::from_utf8_lossy(&response));
    }
    Ok(began.elapsed().as_secs_f64() * 1e6)
}
