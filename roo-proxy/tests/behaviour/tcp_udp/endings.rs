//! How the connections of TCP routes and tunnels end.

use std::io::ErrorKind;
use std::net::SocketAddr;
use std::time::Duration;

use roo_proxy::{Certificates, Config};
use roo_route::Transport::Tcp;
use serde_json::json;
use socket2::SockRef;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::{sleep, timeout};

use super::{greeted, greeter, is_open, line, opening, serve, table, url};
use crate::bench::{Bench, SOON, eventually, loopback, until};
use crate::ports::{at, free};
use crate::upstream::read_head;

#[derive(Clone, Copy, Debug, PartialEq)]
enum Kind {
    Plain,
    Tls,
    Tunnel,
}

const KINDS: [Kind; 3] = [Kind::Plain, Kind::Tls, Kind::Tunnel];
const UPGRADE: &str = "Connection: Upgrade\r\nUpgrade: custom/1\r\n\r\n";

trait Duplex: AsyncRead + AsyncWrite + Unpin {}

impl<S: AsyncRead + AsyncWrite + Unpin> Duplex for S {}

/// Both ends of one connection through the proxy. Dropping either sends a reset.
struct Ends {
    client: Box<dyn Duplex>,
    server: TcpStream,
}

impl Ends {
    async fn open(bench: &Bench, kind: Kind, idle: &str) -> Ends {
        let listener = TcpListener::bind(loopback()).await.unwrap();
        let address = route(bench, kind, listener.local_addr().unwrap(), idle).await;

        let socket = resetting(TcpStream::connect(address).await.unwrap());
        let mut client: Box<dyn Duplex> = match kind {
            Kind::Tls => Box::new(bench.tls_on(socket, "db.test", &[]).await.unwrap()),
            Kind::Plain | Kind::Tunnel => Box::new(socket),
        };

        // Outside a tunnel, this exchange only shows that the connection works.
        client.write_all(format!("GET / HTTP/1.1\r\nHost: db.test\r\n{UPGRADE}").as_bytes()).await.unwrap();
        let mut server = resetting(listener.accept().await.unwrap().0);
        read_head(&mut server).await;
        server.write_all(format!("HTTP/1.1 101 Switching Protocols\r\n{UPGRADE}").as_bytes()).await.unwrap();
        while line(&mut client).await.len() > 1 {}
        Ends { client, server }
    }
}

async fn route(bench: &Bench, kind: Kind, upstream: SocketAddr, idle: &str) -> SocketAddr {
    if kind == Kind::Tunnel {
        let route = json!({"to": format!("http://{upstream}"), "tunnel_timeout": idle});
        bench.routes(&[("db.test:http", route.to_string())]);
        return bench.http;
    }

    bench.control.set_certificates(Certificates::new([bench.authority.issue(&["db.test"])]));
    let route = json!({"to": format!("tcp://{upstream}"), "terminate_tls": kind == Kind::Tls, "idle_timeout": idle});
    serve(bench, Tcp, route).await
}

fn resetting(socket: TcpStream) -> TcpStream {
    socket.set_nodelay(true).unwrap();
    SockRef::from(&socket).set_linger(Some(Duration::ZERO)).unwrap();
    socket
}

/// What arrives before the reset. Panics at any other end.
async fn until_reset(stream: &mut (impl AsyncRead + Unpin), kind: Kind) -> Vec<u8> {
    let mut received = Vec::new();
    let end = timeout(SOON, stream.read_to_end(&mut received)).await.unwrap();
    assert_eq!(end.map_err(|error| error.kind()), Err(ErrorKind::ConnectionReset), "{kind:?}");
    received
}

#[tokio::test]
async fn the_reset_of_a_client_follows_its_last_bytes() {
    for kind in KINDS {
        let bench = opening(Config::default());
        let Ends { mut client, mut server } = Ends::open(&bench, kind, "1h").await;

        client.write_all(b"half an upload").await.unwrap();
        drop(client);
        assert_eq!(until_reset(&mut server, kind).await, b"half an upload");
    }
}

#[tokio::test]
async fn the_reset_of_a_server_waits_until_a_slow_client_has_its_last_bytes() {
    // More than the client's receive buffer takes, and enough for `splice`.
    const BYTES: usize = 180_000;

    for kind in KINDS {
        let bench = opening(Config::default());
        let Ends { mut client, mut server } = Ends::open(&bench, kind, "1h").await;

        server.write_all(&vec![7; BYTES]).await.unwrap();
        until("the proxy has all bytes", || is_acknowledged(&server)).await;
        drop(server);

        sleep(Duration::from_millis(200)).await;
        assert_eq!(until_reset(&mut client, kind).await.len(), BYTES, "{kind:?}");
    }
}

fn is_acknowledged(socket: &TcpStream) -> bool {
    let local = socket.local_addr().unwrap().port();
    let peer = socket.peer_addr().unwrap().port();
    let established_and_empty = format!(":{local:04X} 0100007F:{peer:04X} 01 00000000:");
    std::fs::read_to_string("/proc/net/tcp").unwrap().contains(&established_and_empty)
}

/// The proxy learns of this reset by a write, after which its reads end without an error.
#[tokio::test]
async fn a_server_that_fails_during_an_upload_is_heard_and_does_not_look_complete() {
    for kind in KINDS {
        let bench = opening(Config::default());
        let Ends { mut client, mut server } = Ends::open(&bench, kind, "1h").await;

        let piece = vec![0; 65_536];
        while let Ok(written) = timeout(Duration::from_millis(200), client.write_all(&piece)).await {
            written.unwrap();
        }
        server.write_all(b"disk full").await.unwrap();
        drop(server);
        assert_eq!(until_reset(&mut client, kind).await, b"disk full");
    }
}

#[tokio::test]
async fn the_idle_timeout_resets_both_sides() {
    let checks = KINDS.map(|kind| async move {
        let bench = opening(Config::default());
        let mut ends = Ends::open(&bench, kind, "3s").await;

        until_reset(&mut ends.client, kind).await;
        until_reset(&mut ends.server, kind).await;
    });
    futures_util::future::join_all(checks).await;
}

#[tokio::test]
async fn the_end_of_a_drain_resets_both_sides() {
    for kind in KINDS {
        let bench = opening(Config::default());
        let mut ends = Ends::open(&bench, kind, "1h").await;

        bench.proxy.shutdown(Duration::ZERO).await;
        until_reset(&mut ends.client, kind).await;
        until_reset(&mut ends.server, kind).await;
    }
}

#[tokio::test]
async fn an_upgrade_keeps_an_idle_connection() {
    let bench = opening(Config::default());
    let mut idle = Ends::open(&bench, Kind::Plain, "1h").await;

    bench.proxy.hand_over_http3();
    let port = bench.http;
    let _draining = tokio::spawn(bench.proxy.shutdown(SOON));
    eventually("the HTTP port is closed", async || TcpStream::connect(port).await.is_err()).await;

    idle.client.write_all(b"query\n").await.unwrap();
    assert_eq!(line(&mut idle.server).await, "query");
}

#[tokio::test]
async fn an_ejected_server_may_pause_an_upload() {
    const BYTES: usize = 8 << 20;

    let bench = opening(Config::default());
    let listener = TcpListener::bind(at(free())).await.unwrap();
    let to = format!("tcp://{}", listener.local_addr().unwrap());
    let address = serve(&bench, Tcp, json!({"to": to, "connect_timeout": "1s", "ejection": {"backoff": "1m"}})).await;

    let mut client = TcpStream::connect(address).await.unwrap();
    tokio::spawn(async move { client.write_all(&vec![0; BYTES]).await });
    let (mut server, _) = listener.accept().await.unwrap();
    server.readable().await.unwrap();
    drop(listener);
    assert_eq!(greeted(address).await.1, "");

    // Twice the three connect timeouts that a silent machine gets.
    sleep(Duration::from_secs(6)).await;
    assert_eq!(timeout(SOON, server.read_to_end(&mut Vec::new())).await.unwrap().unwrap(), BYTES);
}

#[tokio::test]
async fn open_connections_still_count_after_an_edit() {
    let bench = opening(Config::default());
    let upstream = greeter("a").await;
    let port = free();
    let key = format!("*:{port}:tcp");
    let route = |idle: &str| json!({"to": url(&upstream), "max_connections": 1, "idle_timeout": idle});

    let mut routes = table(&[(&key, route("1h"))]);
    bench.control.set_routes(routes.clone());
    until("the port is open", || is_open(&bench, Tcp, port)).await;
    let (first, greeting) = greeted(at(port)).await;
    assert_eq!(greeting, "a");

    routes.set_rule(&key.parse().unwrap(), route("2h").to_string().parse().unwrap());
    bench.control.set_routes(routes);
    assert_eq!(greeted(at(port)).await.1, "");

    drop(first);
    until("it is closed", || bench.control.stats().connections == 0).await;
    assert_eq!(greeted(at(port)).await.1, "a");
}
