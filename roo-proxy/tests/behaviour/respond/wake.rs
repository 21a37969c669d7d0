//! Services that are scaled on demand.

use std::time::Duration;

use futures_util::future::join_all;
use http_body_util::BodyExt;
use roo_proxy::{Endpoint, ScaledService, ServiceTable, ServiceUsage};
use serde_json::json;
use tokio::io::AsyncWriteExt;

use super::{HOST, VERSIONS, header, mirror, proxy};
use crate::bench::{Bench, SOON, eventually, until};
use crate::client::{Raw, field, get, request2, status, text};
use crate::ports::{at, free};
use crate::services::endpoint;
use crate::upstream::{Upstream, read_head};

const TO: &str = "http://shop.service.roo";

fn asleep() -> ScaledService {
    let monitors = vec!["uptime-kuma".to_owned()];
    ScaledService { name: "shop".to_owned(), is_held: true, timeout: SOON, monitors, ..ScaledService::default() }
}

fn sleeping_proxy(route: serde_json::Value) -> Bench {
    let bench = proxy(route);
    bench.control.set_scaled(vec![asleep()]);
    bench
}

fn set_endpoints(bench: &Bench, endpoints: Vec<Endpoint>) {
    let services = [("shop".to_owned(), endpoints)];
    bench.control.set_services(ServiceTable::new(services.clone()).with_tasks(services));
}

fn start(bench: &Bench, endpoint: Endpoint) {
    bench.control.set_scaled(vec![ScaledService { is_held: false, ..asleep() }]);
    set_endpoints(bench, vec![endpoint]);
}

fn usage(bench: &Bench) -> ServiceUsage {
    bench.control.scaled_usage()[0].1
}

#[tokio::test]
async fn requests_are_held_until_the_service_runs_and_never_go_to_the_instance_that_stops() {
    for version in VERSIONS {
        let (old, new) = (mirror().await, mirror().await);
        let to = format!("http://tasks.shop:{}", new.address.port());
        for to in [TO, &to] {
            let bench = sleeping_proxy(json!({"to": to}));
            set_endpoints(&bench, vec![endpoint(old.address, 1)]);
            let scaler = async {
                bench.control.request_held().await;
                until("both are held", || usage(&bench).held == 2).await;
                set_endpoints(&bench, Vec::new());
                start(&bench, endpoint(new.address, 1));
            };
            let (response, (_, is_open), ()) = tokio::join!(
                version.start(&bench, "POST /order", &[("accept", "text/html")], "two books"),
                version.websocket(&bench, &[]),
                scaler,
            );
            assert!(is_open);
            assert_eq!(text(response).await, "/order two books");
            assert_eq!((usage(&bench).total, usage(&bench).held, old.connections()), (2, 0, 0));
        }
    }
}

#[tokio::test]
async fn a_restarted_instance_with_its_old_address_may_not_listen_yet() {
    let address = at(free());
    let bench = sleeping_proxy(json!({"to": TO}));
    let scaler = async {
        bench.control.request_held().await;
        start(&bench, endpoint(address, 1));
        let has_refused = async || bench.control.upstreams(9).await.iter().any(|view| view.cause.is_some());
        eventually("it has refused a connection", has_refused).await;
        Upstream::echo_at(address, "late").await
    };
    let (response, _upstream) = tokio::join!(get(bench.http, HOST), scaler);
    assert_eq!(field(&response, "x-upstream"), Some("late"), "{response}");
}

#[tokio::test]
async fn a_browser_gets_a_waiting_page_and_then_the_reason() {
    let bench = sleeping_proxy(json!({"to": TO}));
    let pages = || join_all(VERSIONS.map(|version| version.send(&bench, "GET /", &[("accept", "text/html")])));
    for page in pages().await {
        assert_eq!(page.status(), 503);
        assert_eq!(["roo-error", "refresh"].map(|name| header(&page, name)), ["service-starting", "1"]);
        assert!(String::from_utf8_lossy(page.body()).contains("Starting"));
    }
    assert_eq!(usage(&bench).total, 2);
    let failed = ScaledService { has_failed: true, reason: Some("no <image>".to_owned()), ..asleep() };
    bench.control.set_scaled(vec![failed]);
    for page in pages().await {
        assert_eq!(["roo-error", "refresh"].map(|name| header(&page, name)), ["service-not-started", ""]);
        assert!(String::from_utf8_lossy(page.body()).contains("no &lt;image&gt;"));
    }
    assert_eq!(VERSIONS[0].send(&bench, "GET /", &[("user-agent", "Uptime-Kuma/2")]).await.status(), 503);
}

#[tokio::test]
async fn the_wait_and_the_queue_are_bounded() {
    let bench = proxy(json!({"to": TO}));
    let reason = Some("no suitable node".to_owned());
    bench.control.set_scaled(vec![ScaledService { timeout: Duration::from_millis(100), reason, ..asleep() }]);
    let response = get(bench.http, HOST).await;
    assert_eq!((status(&response), field(&response, "roo-error")), (503, Some("service-not-started")));
    assert!(response.contains("did not start: no suitable node"), "{response}");

    bench.control.set_scaled(vec![ScaledService { timeout: SOON * 10, ..asleep() }]);
    let mut held = Vec::new();
    for _ in 0..64 {
        let mut sender = bench.h2(HOST).await;
        for _ in 0..64 {
            sender = sender.ready().await.unwrap();
            held.push(sender.send_request(request2("GET", HOST, "/").map(drop), true).unwrap());
        }
    }
    until("the queue is full", || usage(&bench).held == 4096).await;
    let response = get(bench.http, HOST).await;
    assert_eq!((status(&response), field(&response, "roo-error")), (503, Some("service-starting")));
}

#[tokio::test]
async fn refused_requests_monitors_and_health_checks_are_no_use() {
    let monitor = [("user-agent", "Mozilla/5.0 Uptime-Kuma/2.0")];
    let bench = sleeping_proxy(json!({"to": TO, "deny_clients": ["127.0.0.0/8"]}));
    for headers in [&monitor[..], &[]] {
        assert_eq!(VERSIONS[0].send(&bench, "GET /", headers).await.status(), 403);
    }
    assert_eq!(usage(&bench), ServiceUsage::default());

    let upstream = mirror().await;
    let bench = sleeping_proxy(json!({"to": TO, "health": "/up"}));
    for version in VERSIONS {
        let response = version.send(&bench, "GET /secret", &monitor).await;
        assert_eq!((response.status().as_u16(), &response.body()[..]), (200, &b"the service is asleep\n"[..]));
    }
    start(&bench, endpoint(upstream.address, 1));
    until("it is checked", || upstream.connections() > 0).await;
    assert_eq!(&VERSIONS[0].send(&bench, "GET /page", &monitor).await.body()[..], b"/page ");
    until("nothing is counted", || usage(&bench) == ServiceUsage::default()).await;
}

#[tokio::test]
async fn an_open_stream_or_tunnel_is_use() {
    let upstream = Upstream::listen(async |mut socket: tokio::net::TcpStream| {
        let head = match read_head(&mut socket).await.contains("/tunnel") {
            true => "HTTP/1.1 101 Switching Protocols\r\nConnection: upgrade\r\nUpgrade: echo\r\n\r\nopen",
            false => "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n4\r\nopen\r\n",
        };
        socket.write_all(head.as_bytes()).await.unwrap();
        let _ = tokio::io::copy(&mut socket, &mut tokio::io::sink()).await;
    })
    .await;
    let bench = proxy(json!({"to": TO}));
    start(&bench, endpoint(upstream.address, 1));
    let mut stream = VERSIONS[1].start(&bench, "GET /events", &[], "").await;
    stream.frame().await.unwrap().unwrap();
    let mut tunnel = Raw::connect(bench.http).await;
    tunnel.send("GET /tunnel HTTP/1.1\r\nHost: shop.test\r\nConnection: upgrade\r\nUpgrade: echo\r\n\r\n").await;
    tunnel.read_until("open").await;
    assert_eq!(usage(&bench).in_flight, 2);
    drop((stream, tunnel));
    until("both have ended", || usage(&bench).in_flight == 0).await;
}
