//! A stop serves sites for as long as the connections of TCP routes may finish.

use std::io::ErrorKind;
use std::net::SocketAddr;
use std::time::Duration;

use roo_proxy::{Certificates, Config};
use roo_route::Transport::{Tcp, Udp};
use serde_json::json;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::{Instant, timeout};

use super::udp::{client, responder};
use super::{echo, greeted, greeter, is_open, line, opening, table, url};
use crate::bench::{Bench, SOON, eventually, until};
use crate::client::{Raw, field, status};
use crate::ports::{at, free};
use crate::upstream::Upstream;

const LONG: Duration = Duration::from_secs(600);

/// A site, a TCP and a UDP route on `port`, and a TCP route on the HTTPS port.
struct Node {
    bench: Bench,
    port: SocketAddr,
    _upstreams: [Upstream; 2],
}

async fn node() -> Node {
    let bench = opening(Config { https_port: Some(443), ..Config::default() });
    let database = greeter("a").await;
    let site = Upstream::echo("site").await;
    let port = free();
    bench.control.set_certificates(Certificates::new([bench.authority.issue(&["db.test"])]));
    bench.control.set_routes(table(&[
        ("shop.test:http", json!({"to": site.url()})),
        (&format!("*:{port}:tcp"), json!({"to": url(&database)})),
        (&format!("*:{port}:udp"), json!({"to": responder("a").await})),
        ("db.test:443:tcp", json!({"to": url(&database), "terminate_tls": true})),
    ]));
    until("the ports are open", || is_open(&bench, Tcp, port) && is_open(&bench, Udp, port)).await;
    Node { bench, port: at(port), _upstreams: [database, site] }
}

async fn closes(port: SocketAddr) {
    eventually("the port is closed", async || TcpStream::connect(port).await.is_err()).await;
}

#[tokio::test]
async fn sites_and_udp_are_served_until_the_last_tcp_connection_has_finished() {
    let Node { bench, port, _upstreams } = node().await;
    let (mut connection, _) = greeted(port).await;
    let stopping = tokio::spawn(bench.proxy.shutdown(LONG));
    closes(port).await;

    let mut visitor = Raw::connect(bench.http).await;
    visitor.send("GET / HTTP/1.1\r\nHost: shop.test\r\n\r\n").await;
    let response = visitor.read_until("site").await;
    assert_eq!((status(&response), field(&response, "connection")), (200, None));

    let datagrams = client(1, port).await;
    datagrams.send(b"?").await.unwrap();
    assert_eq!(timeout(SOON, datagrams.recv(&mut [0; 8])).await.unwrap().unwrap(), 2);

    assert_eq!(echo(&mut connection, "query").await, "query");
    connection.shutdown().await.unwrap();
    assert_eq!(line(&mut connection).await, "bye");
    timeout(SOON, stopping).await.unwrap().unwrap();
}

#[tokio::test]
async fn a_tcp_route_on_the_https_port_finishes_too_and_takes_no_new_connection() {
    let Node { mut bench, port, _upstreams } = node().await;
    let mut connection = bench.tls("db.test", &[]).await.unwrap();
    assert_eq!(line(&mut connection).await, "a");

    // The bench is still needed for its client.
    let proxy = std::mem::replace(&mut bench.proxy, Bench::start().proxy);
    let stopping = tokio::spawn(proxy.shutdown(LONG));
    closes(port).await;

    assert!(bench.tls("db.test", &[]).await.is_err());
    assert_eq!(echo(&mut connection, "query").await, "query");
    drop(connection);
    timeout(SOON, stopping).await.unwrap().unwrap();
}

#[tokio::test]
async fn a_tcp_connection_is_reset_after_three_fifths_of_the_timeout() {
    const DRAIN_TIMEOUT: Duration = Duration::from_secs(5);
    let Node { bench, port, _upstreams } = node().await;
    let (mut connection, _) = greeted(port).await;

    let began = Instant::now();
    let stopping = tokio::spawn(bench.proxy.shutdown(DRAIN_TIMEOUT));
    let end = timeout(SOON, connection.read_u8()).await.unwrap();
    let elapsed = began.elapsed();

    assert_eq!(end.unwrap_err().kind(), ErrorKind::ConnectionReset);
    assert!((DRAIN_TIMEOUT / 5 * 3..DRAIN_TIMEOUT).contains(&elapsed), "{elapsed:?}");
    timeout(SOON, stopping).await.unwrap().unwrap();
}

#[tokio::test]
async fn a_stop_without_tcp_connections_does_not_wait() {
    let Node { bench, _upstreams, .. } = node().await;
    timeout(SOON, bench.proxy.shutdown(LONG)).await.unwrap();
}
