//! A request that has waited reaches only a current instance of its current route.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::SeqCst;
use std::time::Duration;

use roo_proxy::{Config, Endpoint, ScaledService};
use serde_json::{Value, json};
use socket2::{Domain, Socket, Type};
use tokio::io::AsyncWriteExt;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Notify;

use super::{eventually, guarded, outcome, proxy, set_instance, set_route, start, until_waiting};
use crate::bench::{Bench, SOON, loopback, until};
use crate::client::{Raw, field};
use crate::ports::{at, free};
use crate::services::endpoint;
use crate::upstream::{Upstream, read_head};

/// A proxy whose only task has closed its port.
fn with_stopping_task() -> (Bench, SocketAddr, Value) {
    let address = at(free());
    let route = json!({"to": format!("http://app_web:{}", address.port())});
    let bench = proxy(&route);
    bench.tasks("app_web", vec![Endpoint { stopping: true, ..endpoint(address, 1) }]);
    (bench, address, route)
}

#[tokio::test]
async fn held_requests_do_not_reach_the_next_owner_of_an_address() {
    let (bench, address, _) = with_stopping_task();
    let mut requests = Vec::new();
    for held in 1..=5 {
        requests.push(start(&bench, "POST /"));
        until_waiting(&bench, held).await;
    }
    bench.tasks("app_web", vec![endpoint(([0, 0, 0, 0], 80).into(), 1)]);
    let _stranger = Upstream::echo_at(address, "stranger").await;
    bench.tasks("app_web", Vec::new());
    for request in requests {
        assert_eq!(&outcome(request).await[..3], "503");
    }
}

#[tokio::test]
async fn a_held_request_follows_the_new_route_with_its_body() {
    let ((bench, ..), successor) = (with_stopping_task(), Upstream::echo("successor").await);
    let request = start(&bench, "POST /");
    until_waiting(&bench, 1).await;
    set_route(&bench, &json!({"to": successor.url()}));
    assert!(request.await.unwrap().contains(r#""body":"order""#));
}

#[tokio::test]
async fn a_held_request_meets_new_guards_and_rules() {
    for (rule, expected) in [
        ("app.test:http", "403 client-denied"),
        ("app.test:http/admin/", "403 client-denied"),
        ("other.test:http", "200"),
    ] {
        let (bench, address, route) = with_stopping_task();
        let request = start(&bench, "GET /admin/users");
        until_waiting(&bench, 1).await;
        let next = Upstream::echo_at(([127, 0, 0, 2], address.port()).into(), "next").await;
        bench.only_routes(&[("app.test:http", route.to_string()), (rule, guarded(route).to_string())]);
        bench.tasks("app_web", vec![endpoint(next.address, 1)]);
        assert_eq!(outcome(request).await, expected, "{rule}");
    }
}

#[tokio::test]
async fn a_held_request_whose_route_is_removed_gets_503() {
    let (bench, ..) = with_stopping_task();
    let request = start(&bench, "GET /");
    until_waiting(&bench, 1).await;
    bench.routes::<&str>(&[]);
    assert_eq!(outcome(request).await, "503 no-upstream");
}

#[tokio::test]
async fn a_request_that_wakes_a_service_meets_new_guards() {
    let (route, app) = (json!({"to": "http://app.service.roo"}), Upstream::echo("app").await);
    let bench = proxy(&route);
    bench.control.set_scaled(vec![ScaledService { name: "app".to_owned(), timeout: SOON, ..Default::default() }]);
    let request = start(&bench, "GET /");
    bench.control.request_held().await;
    set_route(&bench, &guarded(route));
    set_instance(&bench, app.address);
    assert_eq!((outcome(request).await.as_str(), app.connections()), ("403 client-denied", 0));
}

/// A listener, and the connection that fills its backlog. The kernel drops SYNs, like an address without a container.
pub(super) async fn with_full_backlog() -> (TcpListener, TcpStream) {
    let socket = Socket::new(Domain::IPV4, Type::STREAM.nonblocking(), None).unwrap();
    socket.bind(&loopback().into()).and_then(|()| socket.listen(0)).unwrap();
    let listener = TcpListener::from_std(socket.into()).unwrap();
    let filler = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
    (listener, filler)
}

#[tokio::test]
async fn nothing_is_sent_to_an_instance_that_was_removed_while_connecting() {
    let (stranger, _filler) = with_full_backlog().await;
    let bench = proxy(&json!({"to": "http://app.service.roo", "connect_timeout": "1m"}));
    set_instance(&bench, stranger.local_addr().unwrap());
    let request = start(&bench, "POST /");
    eventually("it connects", async || bench.control.upstreams(1).await.iter().any(|view| view.active == 1)).await;
    let next = Upstream::echo("next").await;
    set_instance(&bench, next.address);
    stranger.accept().await.unwrap();
    assert_eq!(read_head(&mut stranger.accept().await.unwrap().0).await, "");
    assert_eq!(field(&request.await.unwrap(), "x-upstream"), Some("next"));
}

#[tokio::test]
async fn a_held_tcp_connection_follows_the_new_route_if_that_admits_it() {
    for is_admitted in [true, false] {
        let bench = Bench::with(Config { opens_ports: true, ..Config::default() });
        let (port, address) = (free(), at(free()));
        let set = |route: Value| bench.only_routes(&[(format!("*:{port}:tcp").as_str(), route.to_string())]);
        let route = json!({"to": format!("tcp://app_db:{}", address.port())});
        set(route.clone());
        bench.tasks("app_db", vec![Endpoint { stopping: true, ..endpoint(address, 1) }]);
        until("the port is open", || !bench.control.stream_ports().is_empty()).await;
        let mut client = Raw::connect(at(port)).await;
        until_waiting(&bench, 1).await;
        let next = Upstream::listen_at(([127, 0, 0, 2], address.port()).into(), |_| async {}).await;
        if is_admitted {
            set(json!({"to": format!("tcp://{}", next.address)}));
        } else {
            set(guarded(route));
            bench.tasks("app_db", vec![endpoint(next.address, 1)]);
        }
        client.rest().await;
        assert_eq!(next.connections(), usize::from(is_admitted));
    }
}

/// The request is held for longer than the default `replacement_timeout`. Its TLS handshake then stays open until the prober
/// has connected to the task, and is closed only afterwards.
#[tokio::test]
async fn a_refusal_that_arrives_after_the_start_does_not_fail_a_held_request() {
    let check = async |line: &str| {
        let (bench, port) = (Bench::start(), free());
        let (old, new) = (SocketAddr::from(([127, 0, 0, 2], port)), SocketAddr::from(([127, 0, 0, 3], port)));
        let app = Upstream::echo_tls(&bench.authority, &["app.test"]).await;
        let (is_started, refusal) = (Arc::new(AtomicBool::new(true)), Arc::new(Notify::new()));
        let task = |address| {
            let (is_started, refusal, app) = (is_started.clone(), refusal.clone(), app.address);
            Upstream::listen_at(address, move |mut socket| {
                let (is_started, refusal) = (is_started.load(SeqCst), refusal.clone());
                async move {
                    if !is_started {
                        return refusal.notified().await;
                    }
                    let mut app = TcpStream::connect(app).await.unwrap();
                    let _ = tokio::io::copy_bidirectional(&mut socket, &mut app).await;
                }
            })
        };
        let route = json!({
            "to": format!("https://app_web:{port}"), "tls": {"ca": bench.authority.pem(), "server_name": "app.test"},
            "ejection": {"backoff": "100ms", "backoff_max": "100ms"},
        });
        set_route(&bench, &route);
        let _old = task(old).await;
        bench.tasks("app_web", vec![endpoint(old, 1)]);
        assert_eq!(outcome(start(&bench, line)).await, "200");
        bench.tasks("app_web", vec![endpoint(new, 1)]);
        let mut client = Raw::connect(bench.http).await;
        client.send(&format!("{line} HTTP/1.0\r\nHost: app.test\r\nContent-Length: 0\r\n\r\n")).await;
        until_waiting(&bench, 1).await;
        tokio::time::sleep(Duration::from_secs(16)).await;

        is_started.store(false, SeqCst);
        let starting = task(new).await;
        let is_connecting = async || bench.control.upstreams(9).await.iter().any(|view| view.active == 1);
        eventually("the request connects", async || starting.connections() > 0 && is_connecting().await).await;
        tokio::time::sleep(Duration::from_millis(100)).await;
        is_started.store(true, SeqCst);
        bench.control.connect_to_failing_instances(&bench.control.all_rules()).await;
        refusal.notify_waiters();
        let response = client.rest().await;
        assert_eq!(field(&response, "x-upstream"), Some("tls"), "{response}");
    };
    tokio::join!(check("GET /"), check("POST /"));
}

/// The attempt begins while the connection may be held, and fails after that time.
#[tokio::test]
async fn a_tcp_connection_picks_again_if_its_hold_ends_during_an_attempt() {
    let mut config = Config { opens_ports: true, ..Config::default() };
    let connect_timeout = Duration::from_millis(4500);
    (config.timeouts.replacement, config.timeouts.connect) = (Duration::from_secs(3), connect_timeout);
    let (bench, port, (task, _filler)) = (Bench::with(config), free(), with_full_backlog().await);
    let address = task.local_addr().unwrap();
    let route = json!({"to": format!("tcp://app_db:{}", address.port())});
    bench.only_routes(&[(format!("*:{port}:tcp").as_str(), route.to_string())]);
    bench.tasks("app_db", vec![endpoint(address, 1)]);
    until("the port is open", || !bench.control.stream_ports().is_empty()).await;
    let mut client = Raw::connect(at(port)).await;
    eventually("it connects", async || bench.control.upstreams(1).await.iter().any(|view| view.active == 1)).await;
    tokio::time::sleep(connect_timeout).await;
    tokio::spawn(async move {
        while let Ok((mut socket, _)) = task.accept().await {
            let _ = socket.write_all(b"started").await;
        }
    });
    assert_eq!(client.rest().await, "started");
}
