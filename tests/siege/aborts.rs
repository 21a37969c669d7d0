//! Load of which a fifth is given up half way, for a while or for an hour. What it took must come back: memory,
//! descriptors, and tasks.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use bytes::Bytes;
use http::{Method, Request, StatusCode};
use http_body_util::{BodyExt as _, Full};
use hyper_util::rt::{TokioExecutor, TokioIo};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio_tungstenite::client_async;

use crate::HOST;
use crate::cost;
use crate::front::{Front, H2C_HOST, WEBSOCKET_HOST};
use crate::options;
use crate::support::api::{request, send};
use crate::support::https::Https;
use crate::support::wait::until;

/// Requests under way at any time.
const CLIENTS: usize = 16;

/// Bytes that pools and tables may still grow by in a short run.
const LITTLE: u64 = 64 << 20;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_load_and_aborted_requests_take_comes_back() -> Result<()> {
    let front = Front::start().await?;
    let (warm_up, time, growth_max) = match options::soak() {
        Some(time) => (Duration::from_secs(60), time, 0.05),
        // In a while that short, not every pool and table has grown to its size yet.
        None => (Duration::from_secs(2), Duration::from_secs(4), 0.5),
    };
    load(&front, warm_up).await?;
    let before = settled(&front).await?;
    let (asked, aborted) = load(&front, time).await?;
    let after = settled(&front).await?;
    let growth = after.memory as f64 / before.memory as f64 - 1.0;
    println!(
        "{asked} requests in {time:?} and {aborted} given up; {before:?} before, {after:?} after ({:+.1} %)",
        growth * 100.0
    );
    let grown = after.memory.saturating_sub(before.memory);
    let is_little = options::soak().is_none() && grown <= LITTLE;
    ensure!(growth <= growth_max || is_little, "memory has grown by {:.1} %", growth * 100.0);
    // Connections to the service are kept for a while, as many as there were clients at a time.
    let kept = if options::soak().is_some() { 2 } else { 2 * CLIENTS + 8 };
    ensure!(options::soak().is_none() || after.tasks == before.tasks, "{before:?} before, {after:?} after");
    ensure!(after.descriptors <= before.descriptors + kept, "{before:?} before, {after:?} after");
    Ok(())
}

/// What a node without clients holds.
#[derive(Debug)]
struct Held {
    memory: u64,
    descriptors: usize,
    tasks: f64,
}

/// Waits until the node knows of no client's connection any more.
async fn settled(front: &Front) -> Result<Held> {
    until("no client's connection is left", async || {
        let (open, tasks) = (front.measured("roo_open_connections").await?, front.measured("roo_proxy_tasks").await?);
        ensure!(open == 0.0 && tasks <= TASKS_KEPT_MAX, "{open} connections, {tasks} tasks");
        Ok(())
    })
    .await?;
    if options::soak().is_some() {
        // The connections to the services expire, and each route's last check ends.
        let wait = roo_proxy::Timeouts::default().idle_upstream.max(CHECK_PAUSE_MAX);
        tokio::time::sleep(wait + Duration::from_secs(5)).await;
    }
    let (pid, tasks) = (front.pid()?, front.measured("roo_proxy_tasks").await?);
    Ok(Held { memory: cost::resident(pid)?, descriptors: cost::descriptors(pid)?, tasks })
}

/// A visitor who leaves without a response causes a check of the route. The check's task waits for up to this long first.
const CHECK_PAUSE_MAX: Duration = Duration::from_secs(60);

/// The thread's own, and connections of HTTP/2 that are kept for the next requests.
const TASKS_KEPT_MAX: f64 = 40.0;

/// How many requests were answered, and how many given up.
async fn load(front: &Front, time: Duration) -> Result<(usize, usize)> {
    let until = Instant::now() + time;
    let mut clients = JoinSet::new();
    for at in 0..CLIENTS {
        clients.spawn(client(front.node.http, front.node.https, front.https.clone(), at, until));
    }
    let (mut asked, mut aborted) = (0, 0);
    while let Some(ended) = clients.join_next().await {
        let (own, given_up) = ended??;
        (asked, aborted) = (asked + own, aborted + given_up);
    }
    Ok((asked, aborted))
}

async fn client(http: SocketAddr, https: SocketAddr, tls: Https, at: usize, until: Instant) -> Result<(usize, usize)> {
    let (mut asked, mut aborted) = (0, 0);
    while Instant::now() < until {
        let host = if at.is_multiple_of(2) { HOST } else { H2C_HOST };
        for _ in 0..4 {
            let answer = send(http, request(Method::POST, host, "/", "content")).await?;
            ensure!(answer.status == StatusCode::OK, "{host}: {} {}", answer.status, answer.text());
            asked += 1;
        }
        match (at + aborted) % 5 {
            0 => give_up(http, host, "POST / HTTP/1.1\r\nHost: {}\r\nContent-Length: 99\r\n\r\nhalf", 0).await?,
            1 => give_up(http, host, "GET /never HTTP/1.1\r\nHost: {}\r\n\r\n", 0).await?,
            2 => give_up(http, host, "GET /large HTTP/1.1\r\nHost: {}\r\n\r\n", 100_000).await?,
            3 => drop(client_async(format!("ws://{WEBSOCKET_HOST}/"), TcpStream::connect(http).await?).await?),
            _ => give_up_stream(&tls, https).await?,
        }
        aborted += 1;
    }
    Ok((asked, aborted))
}

/// Asks, reads so much of the answer, and hangs up.
async fn give_up(address: SocketAddr, host: &str, text: &str, read: usize) -> Result<()> {
    let mut stream = TcpStream::connect(address).await?;
    stream.write_all(text.replace("{}", host).as_bytes()).await?;
    let mut answer = vec![0; read];
    stream.read_exact(&mut answer).await.context("the beginning of a response")?;
    Ok(())
}

/// Resets one stream of HTTP/2, asks again on another, and hangs up.
async fn give_up_stream(tls: &Https, address: SocketAddr) -> Result<()> {
    let stream = TokioIo::new(tls.connect(address, HOST, &["h2"]).await?);
    let (mut sender, connection) = hyper::client::conn::http2::handshake(TokioExecutor::new(), stream).await?;
    let connection = tokio::spawn(connection);
    let get = |path| Request::get(format!("https://{HOST}{path}")).body(Full::<Bytes>::default());
    let mut large = sender.send_request(get("/large")?).await?.into_body();
    large.frame().await.context("no content")??;
    drop(large);
    let answer = sender.send_request(get("/")?).await?;
    ensure!(answer.status() == StatusCode::OK, "{}", answer.status());
    answer.into_body().collect().await?;
    connection.abort();
    Ok(())
}
