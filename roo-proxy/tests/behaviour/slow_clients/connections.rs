//! Idle WebSockets in a drain, TCP keepalive, and TLS that a load balancer reports.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use futures_util::StreamExt;
use roo_proxy::Config;
use serde_json::json;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio_tungstenite::tungstenite::Message;

use super::{HOST, start};
use crate::bench::{Bench, SOON, until};
use crate::client::{Raw, status};
use crate::http3::{self, client::request};
use crate::upstream::{Upstream, read_head};

const GOING_AWAY: &[u8] = b"\x88\x02\x03\xe9";

async fn websocket(bench: &Bench, until: &str) -> Raw {
    let mut client = Raw::connect(bench.http).await;
    client.send("GET / HTTP/1.1\r\nHost: shop.test\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n").await;
    client.send("Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n\r\n").await;
    assert_eq!(status(&client.read_until(until).await), 101);
    client
}

async fn rest(mut client: Raw) -> Vec<u8> {
    let mut bytes = Vec::new();
    client.0.read_to_end(&mut bytes).await.unwrap();
    bytes
}

#[tokio::test]
async fn a_drain_closes_idle_websockets_with_1001() {
    let (codes, mut received) = tokio::sync::mpsc::unbounded_channel();
    let upstream = Upstream::listen(move |socket| {
        let codes = codes.clone();
        async move {
            let message = tokio_tungstenite::accept_async(socket).await.unwrap().next().await;
            let code = if let Some(Ok(Message::Close(Some(frame)))) = message { frame.code.into() } else { 0_u16 };
            codes.send(code).unwrap();
        }
    })
    .await;
    let (bench, _directory) = start(Config::default(), &json!({"to": upstream.url()}));
    let first = websocket(&bench, "\r\n\r\n").await;
    let mut sender = bench.h2(HOST).await;
    until("the settings have arrived", || sender.is_extended_connect_protocol_enabled()).await;
    let connect = http::Request::connect("https://shop.test/").header("sec-websocket-version", "13");
    let connect = connect.extension(h2::ext::Protocol::from_static("websocket")).body(()).unwrap();
    let (response, _open) = sender.send_request(connect, false).unwrap();
    let mut second = response.await.unwrap().into_body();
    let quic = http3::connect(&bench, HOST).await.unwrap();
    let mut third =
        quic.open(&request("CONNECT", HOST, "/", &[(":protocol", "websocket"), ("sec-websocket-version", "13")])).await;
    assert_eq!(third.head().await.status, 200);

    let began = Instant::now();
    let ((), first, second, third) =
        tokio::join!(bench.proxy.shutdown(SOON), rest(first), second.data(), third.response());
    assert!(began.elapsed() < SOON);
    assert_eq!([&first[..], &second.unwrap().unwrap(), &third.body], [GOING_AWAY; 3]);
    for _ in 0..3 {
        assert_eq!(received.recv().await, Some(1001));
    }
}

#[tokio::test]
async fn keep_websockets_leaves_idle_ones_open_in_a_drain() {
    let upstream = Upstream::listen(async |mut socket| {
        read_head(&mut socket).await;
        socket.write_all(b"HTTP/1.1 101 OK\r\nConnection: upgrade\r\nUpgrade: websocket\r\n\r\n").await.unwrap();
        tokio::time::sleep(SOON / 10 + Duration::from_secs(1)).await;
        socket.write_all(b"\x81\x04late").await.unwrap();
    })
    .await;
    let (bench, _directory) = start(Config::default(), &json!({"to": upstream.url(), "keep_websockets": true}));
    let client = websocket(&bench, "\r\n\r\n").await;
    assert_eq!(tokio::join!(bench.proxy.shutdown(SOON), rest(client)).1, b"\x81\x04late");
}

#[tokio::test]
async fn a_drain_puts_no_close_frame_into_another_frame() {
    let upstream = Upstream::listen(async |mut socket| {
        read_head(&mut socket).await;
        socket
            .write_all(b"HTTP/1.1 101 OK\r\nConnection: upgrade\r\nUpgrade: websocket\r\n\r\n\x81\x08half")
            .await
            .unwrap();
        tokio::time::sleep(SOON / 10 + Duration::from_secs(1)).await;
        socket.write_all(b"rest").await.unwrap();
        read_head(&mut socket).await;
    })
    .await;
    let (bench, _directory) = start(Config::default(), &json!({"to": upstream.url()}));
    let client = websocket(&bench, "half").await;
    assert_eq!(tokio::join!(bench.proxy.shutdown(SOON), rest(client)).1, [b"rest", GOING_AWAY].concat());
}

#[tokio::test]
async fn both_sides_are_probed_within_30_s() {
    let upstream = Upstream::echo("a").await;
    let (bench, _directory) = start(Config::default(), &json!({"to": upstream.url()}));
    let mut client = Raw::connect(bench.http).await;
    client.send("GET / HTTP/1.1\r\nHost: shop.test\r\n\r\n").await;
    client.read_until("}").await;
    until_probed(client.0.local_addr().unwrap()).await;
    until_probed(upstream.address).await;
}

#[tokio::test]
async fn a_new_upstream_connection_is_probed_if_it_may_be_silent_for_long() {
    const UPGRADE: &str = "Connection: Upgrade\r\nUpgrade: other\r\n";
    for (asked, head, body_timeout) in [
        ("", "200 OK\r\nContent-Type: text/event-stream\r\n".to_owned(), "30s"),
        ("", "200 OK\r\nContent-Length: 100\r\n".to_owned(), "10m"),
        (UPGRADE, format!("101 Switching Protocols\r\n{UPGRADE}"), "30s"),
    ] {
        let upstream = Upstream::listen(move |mut socket| {
            let response = format!("HTTP/1.1 {head}\r\nfirst");
            async move {
                read_head(&mut socket).await;
                socket.write_all(response.as_bytes()).await.unwrap();
                let _ = socket.read_u8().await;
            }
        })
        .await;
        let (bench, _directory) =
            start(Config::default(), &json!({"to": upstream.url(), "body_timeout": body_timeout}));
        let mut client = Raw::connect(bench.http).await;
        client.send(&format!("GET / HTTP/1.1\r\nHost: shop.test\r\n{asked}\r\n")).await;
        client.read_until("first").await;
        until_probed(upstream.address).await;
    }
}

/// Waits until the connection to `peer` has a keepalive timer of at most 30 s.
async fn until_probed(peer: SocketAddr) {
    // The timer 02 is keepalive, and counts hundredths of a second.
    let is_probed = |line: &str| {
        let columns: Vec<_> = line.split_whitespace().collect();
        let due = columns[5].strip_prefix("02:").map(|due| u64::from_str_radix(due, 16).unwrap());
        columns[2].ends_with(&format!(":{:04X}", peer.port())) && due.is_some_and(|due| due <= 3_000)
    };
    until("keepalive is on", || std::fs::read_to_string("/proc/net/tcp").unwrap().lines().any(is_probed)).await;
}

#[tokio::test]
async fn tls_in_a_proxy_header_counts_only_from_a_trusted_proxy() {
    let upstream = Upstream::echo("a").await;
    for (trusted, client_bits, expected) in
        [("127.0.0.1/32", 1, 200), ("127.0.0.1/32", 0, 308), ("192.0.2.1/32", 1, 308)]
    {
        let (proxy_protocol_from, trusted_proxies) =
            (vec!["127.0.0.1/32".parse().unwrap()], vec![trusted.parse().unwrap()]);
        let bench = Bench::with(Config { proxy_protocol_from, trusted_proxies, ..Config::default() });
        bench.routes(&[("shop.test:https", upstream.url())]);
        let header =
            [0x21, 0x11, 0, 20, 192, 0, 2, 1, 192, 0, 2, 2, 200, 0, 1, 187, 0x20, 0, 5, client_bits, 0, 0, 0, 0];
        let mut client = Raw::connect(bench.http).await;
        client.0.write_all(&[&b"\r\n\r\n\0\r\nQUIT\n"[..], &header].concat()).await.unwrap();
        client.send("GET / HTTP/1.1\r\nHost: shop.test\r\nConnection: close\r\n\r\n").await;
        let response = client.rest().await;
        assert_eq!(status(&response), expected);
        for header in [r#""x-forwarded-proto":"https""#, r#""x-forwarded-port":"443""#] {
            assert_eq!(response.contains(header), expected == 200, "{response}");
        }
    }
}
