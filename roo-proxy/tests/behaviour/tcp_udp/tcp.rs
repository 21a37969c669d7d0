//! Plain TCP.

use std::time::Duration;

use roo_proxy::{Config, RouteTable, ScaledService, ServiceTable};
use roo_route::Transport::Tcp;
use serde_json::json;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use super::{echo, greeted, greeter, is_open, line, opening, serve, table, url};
use crate::bench::{Bench, SOON, until};
use crate::ports::{at, free};
use crate::relays::{LISTS, NEIGHBOUR, RELAY, exchange};
use crate::services::endpoint;
use crate::upstream::{Upstream, nobody};

#[tokio::test]
async fn bytes_pass_unchanged_to_a_slow_reader_and_after_a_half_close() {
    let (bench, upstream) = (opening(Config::default()), greeter("a").await);
    let (mut socket, greeting) = greeted(serve(&bench, Tcp, json!({"to": url(&upstream)})).await).await;
    assert_eq!(greeting, "a");
    let sent: Vec<u8> = (0..=250).collect::<Vec<u8>>().repeat(80_000);
    let ((mut from, mut to), mut received) = (socket.split(), Vec::new());
    let writing = async {
        to.write_all(&sent).await.unwrap();
        to.shutdown().await.unwrap();
    };
    let reading = async {
        tokio::time::sleep(Duration::from_millis(200)).await;
        from.read_to_end(&mut received).await.unwrap();
    };
    tokio::time::timeout(SOON, async { tokio::join!(writing, reading) }).await.unwrap();
    assert!(received.strip_suffix(b"bye") == Some(&sent[..]), "{} bytes came back", received.len());
    until("it is not counted any more", || bench.control.stats().connections == 0).await;
}

#[tokio::test]
async fn the_client_can_send_after_the_last_bytes_and_the_fin_of_the_upstream() {
    let (sender, mut received) = tokio::sync::mpsc::unbounded_channel();
    let upstream = Upstream::listen(move |mut socket| {
        let sender = sender.clone();
        async move {
            socket2::SockRef::from(&socket).set_tcp_cork(true).unwrap();
            socket.write_all(b"last").await.unwrap();
            socket.shutdown().await.unwrap();
            sender.send(line(&mut socket).await).unwrap();
        }
    })
    .await;
    let bench = opening(Config::default());
    let (mut socket, greeting) = greeted(serve(&bench, Tcp, json!({"to": url(&upstream)})).await).await;
    assert_eq!(greeting, "last");
    socket.write_all(b"more\n").await.unwrap();
    assert_eq!(tokio::time::timeout(SOON, received.recv()).await.unwrap().unwrap(), "more");
}

#[tokio::test]
async fn both_sockets_of_a_lasting_connection_have_keepalive() {
    let (bench, upstream) = (opening(Config::default()), greeter("a").await);
    let (socket, _) = greeted(serve(&bench, Tcp, json!({"to": url(&upstream)})).await).await;
    for peer in [socket.local_addr().unwrap(), upstream.address] {
        // The timer 02 is keepalive.
        let is_probed = |line: &str| {
            let columns: Vec<_> = line.split_whitespace().collect();
            columns[2].ends_with(&format!(":{:04X}", peer.port())) && columns[5].starts_with("02:")
        };
        until("keepalive is on", || std::fs::read_to_string("/proc/net/tcp").unwrap().lines().any(is_probed)).await;
    }
}

#[tokio::test]
async fn a_taken_port_is_reported_and_retried_and_connections_outlive_the_route() {
    let (bench, upstream, port) = (opening(Config::default()), greeter("a").await, free());
    let other = std::net::TcpListener::bind(at(port)).unwrap();
    bench.control.set_routes(table(&[(&format!("*:{port}:tcp"), json!({"to": url(&upstream)}))]));
    until("it is reported", || bench.control.stream_ports().iter().any(|port| port.error.is_some())).await;
    drop(other);
    until("the port is open", || is_open(&bench, Tcp, port)).await;
    let (mut socket, _) = greeted(at(port)).await;
    bench.control.set_routes(RouteTable::default());
    until("the port is closed", || std::net::TcpStream::connect(at(port)).is_err()).await;
    assert_eq!(echo(&mut socket, "still here").await, "still here");
}

#[tokio::test]
async fn connections_are_balanced_and_an_instance_that_refuses_is_ejected() {
    let (bench, a, b, dead) = (opening(Config::default()), greeter("a").await, greeter("b").await, nobody().await);
    let route = json!({"to": [url(&a), format!("tcp://{dead}"), url(&b)], "ejection": {"backoff": "1m"}});
    let address = serve(&bench, Tcp, route).await;
    for _ in 0..8 {
        assert_ne!(greeted(address).await.1, "");
    }
    assert!(a.connections() >= 3 && b.connections() >= 3, "{} {}", a.connections(), b.connections());
    let key = format!("*:{}:tcp", address.port()).parse().unwrap();
    let instances = bench.control.explain_stream(&key, None).await.unwrap().forwarding.instances;
    assert!(instances[1].why.contains("upstream-refused"), "{instances:?}");
}

#[tokio::test]
async fn client_lists_see_the_address_from_the_proxy_header_which_is_passed_on() {
    let config = Config { proxy_protocol_from: vec!["127.0.0.1/32".parse().unwrap()], ..Config::default() };
    let (bench, upstream) = (opening(config), greeter("a").await);
    let route =
        json!({"to": url(&upstream), "send_proxy": "v1", "allow_clients": "192.0.2.0/24", "deny_clients": "192.0.2.9"});
    let address = serve(&bench, Tcp, route).await;
    for (client, is_admitted) in [("198.51.100.1", false), ("192.0.2.9", false), ("192.0.2.1", true)] {
        let header = format!("PROXY TCP4 {client} 192.0.2.200 4000 5432\r");
        let mut socket = TcpStream::connect(address).await.unwrap();
        assert_eq!(echo(&mut socket, &header).await, if is_admitted { "a" } else { "" }, "{client}");
        assert_eq!(line(&mut socket).await, if is_admitted { &header } else { "" });
    }
    assert_eq!(upstream.connections(), 1);
}

#[tokio::test]
async fn the_limits_of_the_route_and_the_node_refuse_further_connections() {
    let mut small = Config::default();
    small.limits.connections = 1;
    for (config, max) in [(Config::default(), 1), (small, 100)] {
        let (bench, upstream) = (opening(config), greeter("a").await);
        let address = serve(&bench, Tcp, json!({"to": url(&upstream), "max_connections": max})).await;
        let (first, greeting) = greeted(address).await;
        assert_eq!((greeting.as_str(), greeted(address).await.1.as_str()), ("a", ""));
        drop(first);
        until("both are closed", || bench.control.stats().connections == 0).await;
        assert_eq!(greeted(address).await.1, "a");
    }
}

#[tokio::test]
async fn an_idle_connection_is_closed() {
    let (bench, upstream) = (opening(Config::default()), greeter("a").await);
    let address = serve(&bench, Tcp, json!({"to": url(&upstream), "idle_timeout": "300ms"})).await;
    let began = std::time::Instant::now();
    assert_eq!(line(&mut greeted(address).await.0).await, "");
    assert!(began.elapsed() >= Duration::from_millis(300));
}

#[tokio::test]
async fn a_route_cannot_lead_to_its_own_port() {
    let (mut bench, port) = (opening(Config::default()), free());
    bench.control.set_routes(table(&[(&format!("*:{port}:tcp"), json!({"to": format!("tcp://{}", at(port))}))]));
    until("the port is open", || is_open(&bench, Tcp, port)).await;
    assert_eq!(greeted(at(port)).await.1, "");
    let event = format!("{:?}", tokio::time::timeout(SOON, bench.events.next()).await.unwrap());
    assert!(event.contains("UpstreamForbidden") && event.contains("Roo itself"), "{event}");
}

#[tokio::test]
async fn a_drain_closes_the_port_and_waits_for_open_connections() {
    let (bench, upstream) = (opening(Config::default()), greeter("a").await);
    let address = serve(&bench, Tcp, json!({"to": url(&upstream)})).await;
    let (mut socket, _) = greeted(address).await;
    let draining = tokio::spawn(bench.proxy.shutdown(10 * SOON));
    until("the port is closed", || std::net::TcpStream::connect(address).is_err()).await;
    assert_eq!(echo(&mut socket, "still here").await, "still here");
    assert!(!draining.is_finished());
    drop(socket);
    tokio::time::timeout(SOON, draining).await.unwrap().unwrap();
}

#[tokio::test]
async fn an_admitted_connection_wakes_the_service_and_counts_as_use() {
    let (bench, upstream) = (opening(Config::default()), greeter("a").await);
    let service = |is_held| vec![ScaledService { name: "db".to_owned(), is_held, timeout: SOON, ..Default::default() }];
    let usage = || bench.control.scaled_usage()[0].1;
    bench.control.set_scaled(service(true));
    let denying = serve(&bench, Tcp, json!({"to": "tcp://db.service.roo", "deny_clients": "127.0.0.0/8"})).await;
    assert_eq!((greeted(denying).await.1.as_str(), usage().total), ("", 0));

    let address = serve(&bench, Tcp, json!({"to": "tcp://db.service.roo"})).await;
    let scaler = async {
        until("it is held", || usage().held == 1).await;
        let services = [("db".to_owned(), vec![endpoint(upstream.address, 1)])];
        bench.control.set_services(ServiceTable::new(services.clone()).with_tasks(services));
        bench.control.set_scaled(service(false));
    };
    let ((socket, greeting), ()) = tokio::join!(greeted(address), scaler);
    assert_eq!((greeting.as_str(), usage().in_flight), ("a", 1));
    drop(socket);
    until("it is not in use", || usage().in_flight == 0).await;
}

#[tokio::test]
async fn a_connection_waits_for_a_service_whose_agent_has_stopped() {
    let (bench, upstream) = (opening(Config::default()), greeter("a").await);
    let address = serve(&bench, Tcp, json!({"to": "tcp://db.service.roo", "replacement_timeout": "10m"})).await;
    let registered = ServiceTable::new([("db".to_owned(), vec![endpoint(upstream.address, 1)])]);
    bench.control.set_services(registered.clone());
    bench.control.await_services(&["db".to_owned()]);
    bench.control.set_services(ServiceTable::default());

    let agent = async {
        tokio::time::sleep(std::time::Duration::from_millis(200)).await;
        bench.control.set_services(registered);
    };
    let ((_, greeting), ()) = tokio::join!(greeted(address), agent);
    assert_eq!(greeting, "a");
}

#[tokio::test]
async fn a_service_port_is_opened_once_and_needs_no_route() {
    let (bench, upstream, ip) = (Bench::start(), greeter("a").await, at(0).ip());
    bench.control.set_services(ServiceTable::new([("db".to_owned(), vec![endpoint(upstream.address, 1)])]));
    let port = bench.control.open_stream_port(Tcp, ip, "db").unwrap();
    bench.control.set_routes(RouteTable::default());
    assert_eq!(greeted(at(port)).await.1, "a");
    assert_eq!(bench.control.open_stream_port(Tcp, ip, "db").unwrap(), port);
    assert_ne!(bench.control.open_stream_port(Tcp, ip, "other").unwrap(), port);
}

#[tokio::test]
async fn the_allow_list_of_a_tcp_route_admits_a_relay_only_by_name() {
    let bench = opening(Config::default());
    bench.control.set_relays(vec![RELAY.into()], Vec::new());
    let upstream = Upstream::listen(|mut socket| async move { drop(socket.write_all(b"hello").await) }).await;
    for (list, is_granted) in LISTS {
        let address = serve(&bench, Tcp, json!({"to": url(&upstream), "allow_clients": list})).await;
        assert_eq!(exchange(NEIGHBOUR, address, "").await, "hello");
        assert_eq!(exchange(RELAY, address, "").await == "hello", is_granted, "{list:?}");
    }
}
