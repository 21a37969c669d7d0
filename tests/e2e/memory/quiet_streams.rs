//! A transfer that begins with a burst and then waits for its application keeps no large buffer.

use std::cell::Cell;
use std::net::SocketAddr;

use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt, AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;

use super::{anonymous_kib, start};
use crate::support::cluster::Node;
use crate::support::context::Context;
use crate::support::ports::free_address;
use crate::support::wait::until;
use crate::support::{Result, ensure};

const QUIET_KIB_MAX: u64 = 40;
const STREAMS: u64 = 300;
/// These fill the worker's own buffers and caches, and are not counted.
const FIRST_STREAMS: u64 = 30;
const BURST_BYTES: usize = 300_000;
/// The last byte of a burst. No head or framing contains it.
const LAST: u8 = b'~';

const GET: &str = "GET / HTTP/1.1\r\nHost: quiet.localhost\r\n";
const EVENT_STREAM: &str = "HTTP/1.1 200 OK\r\nContent-Type: text/event-stream\r\n";

fn burst() -> String {
    format!("{}{}", "x".repeat(BURST_BYTES - 1), char::from(LAST))
}

/// An application that sends `response` once it has read the byte `after`, and then stays silent.
async fn application(after: u8, response: Vec<u8>) -> Result<SocketAddr> {
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let address = listener.local_addr()?;
    let response = bytes::Bytes::from(response);

    tokio::spawn(async move {
        let mut connections = JoinSet::new();
        while let Ok((socket, _)) = listener.accept().await {
            let response = response.clone();
            connections.spawn(async move {
                let mut socket = BufReader::new(socket);
                socket.read_until(after, &mut Vec::new()).await?;
                socket.write_all(&response).await?;
                socket.read_to_end(&mut Vec::new()).await
            });
        }
    });
    Ok(address)
}

/// Sends the request, and reads the burst.
async fn begin<S: AsyncRead + AsyncWrite + Unpin>(stream: S, request: &str) -> Result<BufReader<S>> {
    let mut stream = BufReader::new(stream);
    stream.write_all(request.as_bytes()).await?;
    stream.flush().await?;

    let mut received = Vec::new();
    let mut first_line = String::new();
    stream.read_line(&mut first_line).await?;
    ensure!([" 200 ", " 101 "].iter().any(|status| first_line.contains(status)), "{first_line}");
    stream.read_until(LAST, &mut received).await?;
    ensure!(received.len() >= BURST_BYTES, "the burst ends after {} bytes", received.len());
    Ok(stream)
}

async fn node_with(context: &Context, route: &Value) -> Result<Node> {
    // The allocator returns freed memory at once.
    let start = start(context).environment("MALLOC_CONF", "dirty_decay_ms:0,muzzy_decay_ms:0");
    let node = start.spawn().await?;
    node.ready().await?;
    for origin in ["quiet.localhost:http", "quiet.localhost:https"] {
        node.route(origin, &route.to_string()).await?;
    }
    Ok(node)
}

/// Opens many streams, and waits until each takes at most [`QUIET_KIB_MAX`].
async fn check_memory<S>(node: &Node, open: impl AsyncFn() -> Result<S>) -> Result<()> {
    let mut streams = vec![until("the route is served", async || open().await).await?];
    for _ in 1..FIRST_STREAMS {
        streams.push(open().await?);
    }

    let before = anonymous_kib(node)?;
    for _ in 0..STREAMS {
        streams.push(open().await?);
    }
    until("a quiet stream takes little memory", async || {
        let each = anonymous_kib(node)?.saturating_sub(before) / STREAMS;
        ensure!(each <= QUIET_KIB_MAX, "each takes {each} KiB");
        Ok(())
    })
    .await
}

async fn check_plain(route: &Value, request: &str) -> Result<()> {
    let context = Context::new();
    let node = node_with(&context, route).await?;
    check_memory(&node, async || begin(TcpStream::connect(node.http).await?, request).await).await
}

async fn event_stream() -> Result<Value> {
    let address = application(b'\n', format!("{EVENT_STREAM}\r\n{}", burst()).into()).await?;
    Ok(json!({ "to": format!("http://{address}") }))
}

#[tokio::test]
async fn an_event_stream_over_tls() -> Result<()> {
    let context = Context::new();
    let node = node_with(&context, &event_stream().await?).await?;
    let https = node.https_client().await?;
    let open =
        async || begin(https.connect(node.https, "quiet.localhost", &["http/1.1"]).await?, &format!("{GET}\r\n")).await;
    check_memory(&node, open).await
}

#[tokio::test]
async fn event_streams_over_http2() -> Result<()> {
    let context = Context::new();
    let node = node_with(&context, &event_stream().await?).await?;
    let https = node.https_client().await?;

    // One connection admits fewer streams than the test opens.
    let mut senders = Vec::new();
    for _ in 0..3 {
        let connect = async || https.connect(node.https, "quiet.localhost", &["h2"]).await;
        let (sender, connection) = h2::client::handshake(until("the handshake", connect).await?).await?;
        tokio::spawn(connection);
        senders.push(sender);
    }

    let turn = Cell::new(0);
    check_memory(&node, async || {
        let sender = &senders[turn.replace(turn.get() + 1) % senders.len()];
        let request = http::Request::get("https://quiet.localhost/").body(())?;
        let (response, _) = sender.clone().ready().await?.send_request(request, true)?;
        let mut body = response.await?.into_body();
        while let Some(data) = body.data().await.transpose()? {
            body.flow_control().release_capacity(data.len())?;
            if data.ends_with(&[LAST]) {
                return Ok(body);
            }
        }
        anyhow::bail!("the stream has ended")
    })
    .await
}

#[tokio::test]
async fn a_page_that_pauses_within_the_size_line_of_a_chunk() -> Result<()> {
    let head = "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n";
    let address = application(b'\n', format!("{head}{BURST_BYTES:x}\r\n{}\r\n1", burst()).into()).await?;
    check_plain(&json!({ "to": format!("http://{address}"), "body_timeout": "10m" }), &format!("{GET}\r\n")).await
}

#[tokio::test]
async fn an_event_stream_after_an_upload() -> Result<()> {
    let address = application(LAST, format!("{EVENT_STREAM}\r\n{}", burst()).into()).await?;
    // A `PUT` of this size is kept for another try.
    let body = &burst()[BURST_BYTES - 60_000..];
    let request = format!("PUT / HTTP/1.1\r\nHost: quiet.localhost\r\nContent-Length: {}\r\n\r\n{body}", body.len());
    check_plain(&json!({ "to": format!("http://{address}") }), &request).await
}

#[tokio::test]
async fn a_websocket() -> Result<()> {
    let upgrade = "Connection: upgrade\r\nUpgrade: websocket\r\n\r\n";
    let address = application(b'\n', format!("HTTP/1.1 101 OK\r\n{upgrade}{}", burst()).into()).await?;
    check_plain(&json!({ "to": format!("http://{address}") }), &format!("{GET}{upgrade}")).await
}

#[tokio::test]
async fn a_tcp_connection() -> Result<()> {
    let context = Context::new();
    let node = node_with(&context, &event_stream().await?).await?;
    let address = application(LAST, format!("{EVENT_STREAM}\r\n{}", burst()).into()).await?;
    let public = free_address()?;
    node.route(&format!("*:{}:tcp", public.port()), &format!("tcp://{address}")).await?;
    check_memory(&node, async || begin(TcpStream::connect(public).await?, &burst()).await).await
}

#[tokio::test]
async fn an_event_stream_from_fastcgi() -> Result<()> {
    const STDOUT: [u8; 4] = [1, 6, 0, 1];
    let mut records = Vec::new();
    for content in format!("Content-Type: text/event-stream\r\n\r\n{}", burst()).as_bytes().chunks(60_000) {
        let length = u16::try_from(content.len())?.to_be_bytes();
        records.extend([&STDOUT[..], &length, &[0, 0], content].concat());
    }

    let address = application(1, records).await?;
    let route = json!({ "to": format!("fastcgi://{address}"), "fastcgi": { "root": "/app" } });
    check_plain(&route, &format!("{GET}\r\n")).await
}
