//! The dispatch listener.

use std::net::{SocketAddr, TcpListener};
use std::time::Duration;

use futures_util::{SinkExt, StreamExt};
use roo_proxy::{Config, Control, Listeners, Proxy, ScaledService, ServiceTable, ServiceUsage, Timeouts};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpStream, UdpSocket};
use tokio_tungstenite::tungstenite::Message;
use tokio_tungstenite::{accept_async, client_async};

use crate::bench::{Bench, SOON, eventually, loopback, until};
use crate::client::{Raw, field, get, raw, status};
use crate::relays::{NEIGHBOUR, RELAY, exchange};
use crate::services::endpoint;
use crate::upstream::{Upstream, nobody, read_head};

/// A proxy with all three listeners, and the address of its dispatch listener.
fn start() -> (Bench, SocketAddr) {
    start_with(Timeouts::default().replacement)
}

/// As [`start`], with this `replacement_timeout`.
fn start_with(replacement: Duration) -> (Bench, SocketAddr) {
    let listeners = Listeners::bind(loopback(), loopback(), 2).unwrap();
    let listeners = listeners.with_dispatch(TcpListener::bind(loopback()).unwrap()).unwrap();
    let address = listeners.dispatch().unwrap();
    let timeouts = Timeouts { replacement, ..Timeouts::default() };
    (Bench::on(listeners, Config { timeouts, ..Config::default() }), address)
}

fn register(control: &Control, services: &[(&str, SocketAddr)]) {
    let services = services.iter().map(|(name, address)| ((*name).to_owned(), vec![endpoint(*address, 1)]));
    control.set_services(ServiceTable::new(services));
}

async fn ask(address: SocketAddr, host: &str, path: &str) -> String {
    raw(address, &format!("GET {path} HTTP/1.1\r\nHost: {host}\r\nConnection: close\r\n\r\n")).await
}

fn error(response: &str) -> (u16, &str) {
    (status(response), field(response, "roo-error").unwrap_or_default())
}

#[tokio::test]
async fn the_first_segment_names_the_service_and_is_removed() {
    let ((bench, dispatch), shop) = (start(), Upstream::echo("shop").await);
    register(&bench.control, &[("shop", shop.address), ("dead", nobody().await)]);
    for (host, path, expected) in [
        ("127.0.0.1:1234", "/shop/a/b%2Fc?d=/e", "/a/b%2Fc?d=/e"),
        ("[::1]:1234", "/SHOP/", "/"),
        ("localhost", "/shop?q", "/?q"),
        ("localhost", "/shop/.well-known/acme-challenge/x", "/.well-known/acme-challenge/x"),
    ] {
        let response = ask(dispatch, host, path).await;
        assert!(response.contains(&format!(r#""uri":"{expected}""#)), "{response}");
        assert!(response.contains(r#""x-forwarded-prefix":"/shop""#), "{response}");
    }
    for path in ["/", "/?shop", "//shop", "/shops/a", "/shop.service.roo/", "/%73hop/", "/tcp/", "/udp/none"] {
        assert_eq!(error(&ask(dispatch, "localhost", path).await), (404, "unknown-service"), "{path}");
    }
    assert_eq!(status(&ask(dispatch, "[nonsense]", "/shop/").await), 400);
    assert_eq!(status(&ask(dispatch, "localhost", "/dead/").await), 502);
    register(&bench.control, &[]);
    assert_eq!(error(&ask(dispatch, "localhost", "/shop/").await), (404, "unknown-service"));
    assert!(bench.control.upstreams(10).await.is_empty());
}

#[tokio::test]
async fn a_service_passes_its_user_on_although_a_route_has_a_login_service() {
    let ((bench, dispatch), shop) = (start(), Upstream::echo("shop").await);
    register(&bench.control, &[("shop", shop.address)]);
    let login = serde_json::json!({"to": shop.url(), "auth": {"forward": "http://127.0.0.1:9"}});
    bench.only_routes(&[("app.test:https", login.to_string())]);

    let request = "GET /shop/ HTTP/1.1\r\nHost: localhost\r\nRemote-User: ann\r\nConnection: close\r\n\r\n";
    let response = raw(dispatch, request).await;
    assert!(response.contains(r#""remote-user":"ann""#), "{response}");
}

#[tokio::test]
async fn a_service_whose_agent_has_stopped_is_awaited_and_then_unknown() {
    let shop = Upstream::echo("shop").await;
    let (bench, dispatch) = start_with(SOON);
    register(&bench.control, &[("shop", shop.address)]);
    bench.control.await_services(&["shop".to_owned()]);
    register(&bench.control, &[]);
    let agent = async {
        tokio::time::sleep(Duration::from_millis(200)).await;
        register(&bench.control, &[("shop", shop.address)]);
    };
    let (response, ()) = tokio::join!(ask(dispatch, "localhost", "/shop/"), agent);
    assert_eq!(status(&response), 200, "{response}");

    let (bench, dispatch) = start_with(Duration::from_millis(100));
    register(&bench.control, &[("shop", shop.address)]);
    bench.control.await_services(&["shop".to_owned()]);
    register(&bench.control, &[]);
    let is_unknown = async || error(&ask(dispatch, "localhost", "/shop/").await) == (404, "unknown-service");
    eventually("the service is unknown", is_unknown).await;
}

#[tokio::test]
async fn a_web_page_of_another_site_cannot_dispatch_on_loopback() {
    let ((bench, dispatch), shop) = (start(), Upstream::echo("shop").await);
    register(&bench.control, &[("shop", shop.address)]);
    for (host, headers, expected) in [
        ("localhost:1234", "Origin: https://page.example", 403),
        ("localhost:1234", "Origin: null", 403),
        ("localhost:1234", "Origin: http://localhost.page.example", 403),
        ("127.0.0.1:1234", "Sec-Fetch-Site: cross-site\r\nSec-Fetch-Mode: no-cors", 403),
        ("page.example:1234", "Accept-Language: en", 403),
        ("page.example:1234", "Accept-Language: en\r\nOrigin: http://page.example:1234\r\nX-Forwarded-For: ::1", 403),
        ("0.0.0.0:1234", "Accept-Language: en", 403),
        ("[::1]:1234", "Accept-Language: en\r\nSec-Fetch-Site: none", 200),
        ("127.0.0.1:1234", "Origin: http://localhost:3000\r\nSec-Fetch-Site: cross-site", 200),
        ("mesh.example:1234", "Origin: http://mesh.example:1234", 200),
        ("mesh.example:1234", "Accept-Language: *\r\nSec-Fetch-Mode: cors", 200),
        ("shop.example", "Accept-Language: en\r\nOrigin: https://page.example\r\nVia: 1.1 nginx", 200),
    ] {
        for path in ["/shop/", "/tcp/shop"] {
            let response = ask(dispatch, &format!("{host}\r\n{headers}"), path).await;
            let reason = if expected == 403 { "from-a-page" } else { "" };
            assert_eq!(error(&response), (expected, reason), "{host} {headers} {path}");
        }
    }
}

#[tokio::test]
async fn dispatch_and_host_routes_never_reach_each_other() {
    let ((bench, dispatch), shop) = (start(), Upstream::echo("shop").await);
    register(&bench.control, &[("shop", shop.address), ("own", bench.http), ("loop", dispatch)]);
    let closed = format!(r#"{{"to":["{}"],"deny_clients":["127.0.0.0/8"]}}"#, shop.url());
    bench.routes(&[("shop.test:http", closed), ("tunnel.test:http", format!("http://{dispatch}/shop"))]);
    assert_eq!(status(&ask(bench.http, "shop.test", "/shop/").await), 403);
    assert_eq!(status(&ask(dispatch, "shop.test", "/shop/").await), 200);
    assert_eq!(error(&ask(dispatch, "shop.test", "/").await), (404, "unknown-service"));
    assert_eq!(error(&ask(bench.http, "localhost", "/shop/").await), (404, "unknown-host"));

    // The address filter refuses the proxy's own listeners in both directions.
    let forbidden = get(bench.http, "tunnel.test").await;
    assert!(error(&forbidden).1.contains("forbidden"), "{forbidden}");
    for path in ["/own/", "/loop/shop/"] {
        assert_eq!(error(&ask(dispatch, "shop.test", path).await), error(&forbidden), "{path}");
    }
}

#[tokio::test]
async fn bodies_are_streamed_and_websockets_pass() {
    // Starts its response before the request is complete, and ends it only after that.
    let stream = Upstream::listen(|mut socket| async move {
        assert!(read_head(&mut socket).await.starts_with("POST /feed "));
        socket.write_all(b"HTTP/1.1 200 OK\r\nContent-Length: 10\r\n\r\nfirst").await.unwrap();
        socket.read_exact(&mut [0; 4]).await.unwrap();
        socket.write_all(b"-last").await.unwrap();
    })
    .await;
    let chat = Upstream::listen(|socket| async move {
        let mut socket = accept_async(socket).await.unwrap();
        let message = socket.next().await.unwrap().unwrap();
        socket.send(message).await.unwrap();
    })
    .await;
    let listeners = Listeners::only_dispatch(TcpListener::bind(loopback()).unwrap()).unwrap();
    let dispatch = listeners.dispatch().unwrap();
    let (proxy, _events) = Proxy::start(listeners, Config::default()).unwrap();
    register(&proxy.control(), &[("stream", stream.address), ("chat", chat.address)]);

    let mut client = Raw::connect(dispatch).await;
    client.send("POST /stream/feed HTTP/1.1\r\nHost: localhost\r\nContent-Length: 4\r\n\r\n").await;
    client.read_until("first").await;
    client.send("body").await;
    client.read_until("-last").await;

    let socket = TcpStream::connect(dispatch).await.unwrap();
    let (mut socket, _) = client_async(format!("ws://{dispatch}/chat/room"), socket).await.unwrap();
    socket.send(Message::text("hello")).await.unwrap();
    assert_eq!(socket.next().await.unwrap().unwrap(), Message::text("hello"));
}

#[tokio::test]
async fn a_sleeping_service_is_known_and_woken() {
    let ((bench, dispatch), shop) = (start(), Upstream::echo("shop").await);
    let asleep = ScaledService { name: "shop".to_owned(), is_held: true, timeout: SOON, ..ScaledService::default() };
    bench.control.set_scaled(vec![asleep.clone()]);
    let scaler = async {
        until("the request is held", || bench.control.scaled_usage()[0].1.held == 1).await;
        register(&bench.control, &[("shop", shop.address)]);
        bench.control.set_scaled(vec![ScaledService { is_held: false, ..asleep }]);
    };
    let (response, ()) = tokio::join!(ask(dispatch, "localhost", "/shop/"), scaler);
    assert_eq!(status(&response), 200, "{response}");
}

#[tokio::test]
async fn the_use_of_another_proxy_counts_until_it_is_replaced_or_dropped() {
    let control = &Bench::start().control;
    let shop = ScaledService { name: "shop".to_owned(), ..ScaledService::default() };
    control.set_scaled(vec![shop.clone()]);
    assert_eq!(control.scaled_services(), [shop]);
    let (mut remote, counted) = (control.remote_usage(), || control.scaled_usage()[0].1);
    let usage = ServiceUsage { in_flight: 9000, held: 9000, monitors: 1, total: 9000, slow_total: 2 };
    remote.report([("shop".to_owned(), usage), ("unknown".to_owned(), usage)]);
    tokio::time::timeout(SOON, control.request_held()).await.unwrap();
    assert_eq!(counted(), ServiceUsage { held: 1, ..usage });
    remote.report([("shop".to_owned(), ServiceUsage { in_flight: 3, total: 1, ..ServiceUsage::default() })]);
    assert_eq!(counted(), ServiceUsage { in_flight: 3, held: 0, monitors: 0, total: 9001, slow_total: 2 });
    drop(remote);
    assert_eq!((counted().in_flight, counted().total), (0, 9001));
}

#[tokio::test]
async fn tcp_and_udp_return_a_port_that_forwards_to_the_service() {
    let (web, dns) = (Upstream::echo("web").await, UdpSocket::bind(loopback()).await.unwrap());
    let listeners = Listeners::only_dispatch(TcpListener::bind(loopback()).unwrap()).unwrap();
    let dispatch = listeners.dispatch().unwrap();
    let (proxy, _events) = Proxy::start(listeners, Config::default()).unwrap();
    register(&proxy.control(), &[("web", web.address), ("dns", dns.local_addr().unwrap())]);
    let open = async |path: &str| {
        let response = ask(dispatch, "localhost", path).await;
        let port = response.split_once("\r\n\r\n").and_then(|(_, body)| body.parse().ok());
        SocketAddr::new(dispatch.ip(), port.unwrap_or_else(|| panic!("{response}")))
    };

    let tcp = open("/tcp/web").await;
    assert_eq!(open("/tcp/WEB/").await, tcp);
    let response = ask(tcp, "localhost", "/raw").await;
    assert!(response.contains(r#""uri":"/raw""#) && !response.contains("x-forwarded"), "{response}");
    let post = "POST /tcp/web HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n";
    assert_eq!(status(&raw(dispatch, post).await), 400);

    let (client, mut datagram) = (UdpSocket::bind(loopback()).await.unwrap(), [0; 4]);
    client.connect(open("/udp/dns").await).await.unwrap();
    client.send(b"ping").await.unwrap();
    let (_, peer) = tokio::time::timeout(SOON, dns.recv_from(&mut datagram)).await.unwrap().unwrap();
    assert_eq!(&datagram, b"ping");
    dns.send_to(b"pong", peer).await.unwrap();
    tokio::time::timeout(SOON, client.recv(&mut datagram)).await.unwrap().unwrap();
    assert_eq!(&datagram, b"pong");
}

#[tokio::test]
async fn a_relay_reaches_no_service_unless_the_port_is_published_without_a_relay() {
    let (bench, dispatch) = start();
    let shop = Upstream::echo("shop").await;
    register(&bench.control, &[("shop", shop.address)]);
    let opened = ask(dispatch, "localhost", "/tcp/shop").await;
    let port: u16 = opened.rsplit("\r\n").next().unwrap().parse().unwrap();

    let request = "GET /shop/ HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n";
    for address in [dispatch, (dispatch.ip(), port).into()] {
        let is_served = async |client| exchange(client, address, request).await.starts_with("HTTP/1.1 200");
        bench.control.set_relays(vec![RELAY.into()], Vec::new());
        assert!(is_served(NEIGHBOUR).await && !is_served(RELAY).await, "{address}");

        bench.control.set_relays(vec![RELAY.into()], vec![address.port()]);
        assert!(is_served(RELAY).await, "{address}");
    }
}

#[tokio::test]
async fn a_program_on_the_same_machine_may_pass_on_the_address_of_its_visitor() {
    let (bench, dispatch) = start();
    let shop = Upstream::echo("shop").await;
    register(&bench.control, &[("shop", shop.address)]);
    let request = "GET /shop/ HTTP/1.1\r\nHost: localhost\r\nX-Forwarded-For: 192.0.2.7\r\nConnection: close\r\n\r\n";
    assert!(exchange(NEIGHBOUR, dispatch, request).await.starts_with("HTTP/1.1 200"));
}
