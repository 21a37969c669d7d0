//! Full backlogs and idle connections.

use std::sync::Arc;
use std::time::Duration;

use http::Response;
use roo_proxy::Config;
use serde_json::json;
use socket2::{Domain, SockAddr, Socket, Type};
use tokio::net::{TcpStream, UnixListener};
use tokio::sync::Semaphore;
use tokio::time::sleep;

use super::{eventually, outcome, set_route, start};
use crate::bench::Bench;
use crate::client::{Raw, full};
use crate::upstream::Upstream;

#[tokio::test]
async fn a_full_backlog_of_a_unix_socket_is_waited_for() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("app.sock");
    let socket = Socket::new(Domain::UNIX, Type::STREAM.nonblocking(), None).unwrap();
    socket.bind(&SockAddr::unix(&path).unwrap()).and_then(|()| socket.listen(1)).unwrap();
    let bench = Bench::with(Config { unix_upstreams: vec![directory.path().into()], ..Config::default() });
    set_route(&bench, &json!({"to": format!("unix:{}", path.display()), "connect_timeout": "1m"}));
    let requests = [(); 8].map(|()| start(&bench, "POST /"));
    let all_wait = async || bench.control.upstreams(1).await.iter().any(|view| (view.active, view.state) == (8, "in"));
    eventually("all requests wait", all_wait).await;
    let _app = Upstream::echo_on_socket(UnixListener::from_std(socket.into()).unwrap(), "app");
    for request in requests {
        assert_eq!(outcome(request).await, "200");
    }
}

#[tokio::test]
async fn a_post_avoids_a_connection_that_the_upstream_may_be_closing() {
    let connections = async |line: &str, idle_timeout: Option<&str>| {
        let (bench, app) = (Bench::start(), Upstream::echo("app").await);
        set_route(&bench, &json!({"to": app.url(), "idle_timeout": idle_timeout}));
        assert_eq!(outcome(start(&bench, line)).await, "200");
        tokio::time::sleep(Duration::from_millis(3500)).await;
        assert_eq!(outcome(start(&bench, line)).await, "200");
        app.connections()
    };
    let counts =
        tokio::join!(connections("POST /", None), connections("GET /", None), connections("POST /", Some("1m")));
    assert_eq!(counts, (2, 1, 1));
}

/// Stands in front of `app`, and serves only `threads` connections at a time, in the order of their arrival.
async fn with_threads(app: &Upstream, threads: usize) -> Upstream {
    let (threads, address) = (Arc::new(Semaphore::new(threads)), app.address);
    Upstream::listen(move |mut socket| {
        let threads = threads.clone();
        async move {
            let _thread = threads.acquire().await;
            let _ = tokio::io::copy_bidirectional(&mut socket, &mut TcpStream::connect(address).await.unwrap()).await;
        }
    })
    .await
}

#[tokio::test]
async fn idle_connections_do_not_block_a_server_with_few_threads() {
    let check = async |scheme: &str, threads: usize, line: &str| {
        let bench = Bench::with_workers(Config::default(), 4);
        let mut route = json!({"connect_timeout": "1m"});
        let app = if scheme == "https" {
            route["tls"] = json!({"ca": bench.authority.pem()});
            Upstream::echo_tls(&bench.authority, &["127.0.0.1"]).await
        } else {
            Upstream::echo("app").await
        };
        let server = with_threads(&app, threads).await;
        route["to"] = format!("{scheme}://{}", server.address).into();
        set_route(&bench, &route);
        for _ in 0..16 {
            assert_eq!(outcome(start(&bench, line)).await, "200");
        }
        for request in [(); 6].map(|()| start(&bench, line)) {
            assert_eq!(outcome(request).await, "200");
        }
    };
    tokio::join!(check("http", 1, "GET /"), check("http", 2, "POST /"), check("https", 1, "GET /"));
}

/// An application that takes as many milliseconds as its path says, behind four workers.
async fn slow_application() -> (Upstream, Bench) {
    let app = Upstream::serve(async |request| {
        sleep(Duration::from_millis(request.uri().path()[1..].parse().unwrap())).await;
        Response::new(full("done"))
    })
    .await;
    let bench = Bench::with_workers(Config::default(), 4);
    set_route(&bench, &json!({"to": app.url()}));
    (app, bench)
}

#[tokio::test]
async fn an_application_that_is_never_fast_keeps_its_connections() {
    let (app, bench) = slow_application().await;
    for _ in 0..8 {
        assert_eq!(outcome(start(&bench, "GET /900")).await, "200");
    }
    assert!(app.connections() <= 4, "{} connections for 4 workers", app.connections());
}

#[tokio::test]
async fn a_slow_application_keeps_its_connections() {
    let (app, bench) = slow_application().await;
    // The second request reuses a connection, which shows how long the application can take.
    let mut client = Raw::connect(bench.http).await;
    for millis in [0, 1000] {
        client.send(&format!("GET /{millis} HTTP/1.1\r\nHost: app.test\r\n\r\n")).await;
        client.read_until("done").await;
    }
    let before = app.connections();
    for _ in 0..12 {
        assert_eq!(outcome(start(&bench, "GET /250")).await, "200");
    }
    assert!(app.connections() - before <= 3, "{} connections for 4 workers", app.connections());
}

/// Its responses take longer than Roo ever waits for a single-threaded server.
#[tokio::test]
async fn an_application_that_serves_several_connections_at_once_keeps_them() {
    let (app, bench) = slow_application().await;

    let mut requests = Vec::new();
    for _ in 0..60 {
        requests.push(start(&bench, "GET /2600"));
        sleep(Duration::from_millis(150)).await;
    }
    for request in requests {
        assert_eq!(outcome(request).await, "200");
    }

    // 18 requests are in flight, and each worker has its own pool.
    assert!(app.connections() <= 45, "{} connections for 60 requests", app.connections());
}
