//! Requests wait while the only instance restarts.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::time::Duration;

use roo_proxy::Config;
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, UnixListener};

use super::{eventually, outcome, proxy, set_instance, set_route, start, tail, until_waiting};
use crate::bench::{Authority, Bench, until};
use crate::ports::{at, free};
use crate::upstream::{Upstream, read_head};

const OK: &[u8] = b"HTTP/1.1 200 OK\r\nContent-Length: 0\r\nConnection: close\r\n\r\n";

/// A proxy whose only instance has answered one request, and the instance's listener.
async fn served_once(mut route: Value) -> (Bench, SocketAddr, TcpListener) {
    let address = at(free());
    let listener = TcpListener::bind(address).await.unwrap();
    route["to"] = format!("http://{address}").into();
    let bench = proxy(&route);
    let request = start(&bench, "GET /");
    let (mut socket, _) = listener.accept().await.unwrap();
    read_head(&mut socket).await;
    socket.write_all(OK).await.unwrap();
    assert_eq!(outcome(request).await, "200");
    (bench, address, listener)
}

#[tokio::test]
async fn requests_of_any_method_wait_for_a_restart() {
    for route in [json!({"ejection": {"backoff": "1h"}}), json!({"ejection": {"failures": 0}})] {
        let (bench, address, _) = served_once(route).await;
        tail(&bench).await;
        let [get, post] = ["GET /", "POST /"].map(|line| start(&bench, line));
        until_waiting(&bench, 2).await;
        let _restarted = Upstream::echo_at(address, "new").await;
        assert_eq!(outcome(get).await, "200");
        assert!(post.await.unwrap().contains(r#""body":"order""#));
        assert_eq!(tail(&bench).await.iter().filter(|it| matches!(it.wait, Some(("restart", _)))).count(), 2);
    }
}

#[tokio::test]
async fn of_the_requests_that_a_stopping_server_drops_only_idempotent_ones_wait() {
    let (bench, address, listener) = served_once(json!({})).await;
    let [get, post] = ["GET /", "POST /"].map(|line| start(&bench, line));
    let mut sockets = [listener.accept().await.unwrap().0, listener.accept().await.unwrap().0];
    for socket in &mut sockets {
        read_head(socket).await;
    }
    drop((listener, sockets));
    assert_eq!(outcome(post).await, "502 upstream-reset");
    until_waiting(&bench, 1).await;
    let _restarted = Upstream::echo_at(address, "new").await;
    assert_eq!(outcome(get).await, "200");
}

#[tokio::test]
async fn a_service_that_stays_down_fails_at_once() {
    for (route, waits) in [(json!({"replacement_timeout": "1s"}), true), (json!({"fail_fast": true}), false)] {
        let (bench, ..) = served_once(route).await;
        tail(&bench).await;
        assert_eq!(outcome(start(&bench, "GET /")).await, "502 upstream-refused");
        assert_eq!(tail(&bench).await[0].wait.is_some(), waits);
        assert_eq!(outcome(start(&bench, "GET /")).await, "503 no-healthy-upstream");
        assert_eq!(tail(&bench).await[0].wait, None);
    }
}

#[tokio::test]
async fn an_edit_of_the_route_does_not_end_the_wait() {
    let (bench, address, _) = served_once(json!({})).await;
    let request = start(&bench, "POST /");
    until_waiting(&bench, 1).await;
    set_route(&bench, &json!({"to": format!("http://{address}"), "response_timeout": "5m"}));
    until_waiting(&bench, 1).await;
    let _restarted = Upstream::echo_at(address, "new").await;
    assert_eq!(outcome(request).await, "200");
}

#[tokio::test]
async fn requests_wait_while_the_socket_file_is_missing() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("app.sock");
    let bench = Bench::with(Config { unix_upstreams: vec![directory.path().into()], ..Config::default() });
    set_route(&bench, &json!({"to": format!("unix:{}", path.display()), "idle_timeout": "1ms"}));
    let _old = Upstream::echo_on_socket(UnixListener::bind(&path).unwrap(), "old");
    assert_eq!(outcome(start(&bench, "GET /")).await, "200");
    std::fs::remove_file(&path).unwrap();
    eventually("the pool is empty", async || bench.control.upstreams(1).await[0].idle == 0).await;
    let request = start(&bench, "POST /");
    until_waiting(&bench, 1).await;
    let _new = Upstream::echo_on_socket(UnixListener::bind(&path).unwrap(), "new");
    assert_eq!(outcome(request).await, "200");
}

#[tokio::test]
async fn requests_wait_for_a_restart_that_a_health_check_notices_first() {
    let address = at(free());
    let old = Upstream::echo_at(address, "old").await;
    let bench = proxy(&json!({"to": old.url(), "health": {"tcp": true, "interval": "100ms"}}));
    until("a check has passed", || !bench.control.contacted_routes(&bench.control.all_rules()).is_empty()).await;
    drop(old);
    eventually("it is unhealthy", async || bench.control.upstreams(1).await[0].state == "unhealthy").await;
    let request = start(&bench, "POST /");
    until_waiting(&bench, 1).await;
    let _restarted = Upstream::echo_at(address, "new").await;
    assert_eq!(outcome(request).await, "200");
}

#[tokio::test]
async fn requests_wait_for_a_restart_that_follows_an_edit_of_the_route() {
    let (bench, address, listener) = served_once(json!({})).await;
    let mut table = roo_proxy::RouteTable::new([]);
    let mut edit = |timeout: &str| {
        let route = json!({"to": format!("http://{address}"), "response_timeout": timeout});
        table.set_rule(&"app.test:http".parse().unwrap(), route.to_string().parse().unwrap());
        bench.control.set_routes(table.clone());
    };
    edit("1m");
    let request = start(&bench, "GET /");
    let (mut socket, _) = listener.accept().await.unwrap();
    read_head(&mut socket).await;
    socket.write_all(OK).await.unwrap();
    assert_eq!(outcome(request).await, "200");

    drop((listener, socket));
    edit("2m");
    edit("3m");
    let request = start(&bench, "POST /");
    until_waiting(&bench, 1).await;
    let _restarted = Upstream::echo_at(address, "new").await;
    assert_eq!(outcome(request).await, "200");
}

#[tokio::test]
async fn a_request_that_crashes_the_server_is_repeated_once_even_across_an_edit() {
    let (bench, address, listener) = served_once(json!({})).await;
    let crash = async |listener: TcpListener| {
        let (mut socket, _) = listener.accept().await.unwrap();
        assert!(read_head(&mut socket).await.starts_with("GET /crash"));
        drop(listener);
    };
    let request = start(&bench, "GET /crash");
    crash(listener).await;
    until_waiting(&bench, 1).await;
    set_route(&bench, &json!({"to": format!("http://{address}"), "response_timeout": "5m"}));
    crash(TcpListener::bind(address).await.unwrap()).await;
    assert_eq!(outcome(request).await, "502 upstream-reset");
}

#[tokio::test]
async fn requests_wait_while_a_published_port_closes_its_connections() {
    let (bench, _, listener) = served_once(json!({})).await;
    let get = start(&bench, "GET /");
    for _ in 0..3 {
        drop(tokio::time::timeout(crate::bench::SOON, listener.accept()).await.unwrap());
    }
    let post = start(&bench, "POST /");
    for _ in 0..3 {
        drop(tokio::time::timeout(crate::bench::SOON, listener.accept()).await.unwrap());
    }
    assert!(!get.is_finished() && !post.is_finished());
    let mut sockets = Vec::new();
    for _ in 0..2 {
        let (mut socket, _) = listener.accept().await.unwrap();
        read_head(&mut socket).await;
        socket.write_all(OK).await.unwrap();
        sockets.push(socket);
    }
    assert_eq!([outcome(get).await, outcome(post).await], ["200", "200"]);
}

#[tokio::test]
async fn requests_wait_while_a_published_port_is_slow_to_close_its_connections() {
    // The GET is sent on the first connection, and has no repeat left for the second.
    for (line, sent) in [("POST /", [false, false]), ("GET /", [true, false])] {
        let (bench, address, _) = served_once(json!({"replacement_timeout": "1m"})).await;
        let request = start(&bench, line);
        until_waiting(&bench, 1).await;
        let listener = TcpListener::bind(address).await.unwrap();
        for is_sent in sent {
            let (mut socket, _) = listener.accept().await.unwrap();
            if is_sent {
                read_head(&mut socket).await;
            } else {
                assert!(tokio::time::timeout(Duration::from_millis(300), socket.read_u8()).await.is_err(), "{line}");
            }
        }
        let (mut socket, _) = listener.accept().await.unwrap();
        read_head(&mut socket).await;
        socket.write_all(OK).await.unwrap();
        assert_eq!(outcome(request).await, "200");
    }
}

#[tokio::test]
async fn requests_wait_while_a_published_port_closes_tls_handshakes() {
    let is_up = Arc::new(AtomicBool::new(true));
    let app = Upstream::echo_tls_while(&Authority::new(), "app", is_up.clone()).await;
    let bench =
        proxy(&json!({"to": format!("https://{}", app.address), "tls": {"insecure": true}, "idle_timeout": "1ms"}));
    assert_eq!(outcome(start(&bench, "GET /")).await, "200");
    is_up.store(false, SeqCst);
    eventually("the pool is empty", async || bench.control.upstreams(1).await[0].idle == 0).await;
    let request = start(&bench, "POST /");
    until_waiting(&bench, 1).await;
    is_up.store(true, SeqCst);
    assert_eq!(outcome(request).await, "200");
}

#[tokio::test]
async fn requests_wait_for_a_restart_at_a_new_address() {
    let (bench, old) = (proxy(&json!({"to": "http://app.service.roo"})), Upstream::echo("old").await);
    set_instance(&bench, old.address);
    assert_eq!(outcome(start(&bench, "GET /")).await, "200");
    let address = at(free());
    set_instance(&bench, address);
    let request = start(&bench, "POST /");
    until_waiting(&bench, 1).await;
    let _new = Upstream::echo_at(address, "new").await;
    assert_eq!(outcome(request).await, "200");
}
