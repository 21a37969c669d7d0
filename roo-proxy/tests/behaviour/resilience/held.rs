//! A request that has waited reaches only a current instance of its current route.

use std::net::SocketAddr;

use roo_proxy::{Config, Endpoint, ScaledService};
use serde_json::{Value, json};
use socket2::{Domain, Socket, Type};
use tokio::net::{TcpListener, TcpStream};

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

#[tokio::test]
async fn nothing_is_sent_to_an_instance_that_was_removed_while_connecting() {
    // With a full backlog the kernel drops SYNs, like an address without a container.
    let socket = Socket::new(Domain::IPV4, Type::STREAM.nonblocking(), None).unwrap();
    socket.bind(&loopback().into()).and_then(|()| socket.listen(0)).unwrap();
    let stranger = TcpListener::from_std(socket.into()).unwrap();
    let _filler = TcpStream::connect(stranger.local_addr().unwrap()).await.unwrap();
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
