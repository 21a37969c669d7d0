//! The check of a suspect route: `GET /`.

use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use bytes::Bytes;
use http::{Request, Response};
use hyper::body::Incoming;
use roo_proxy::evidence::{Report, RequestFailure, Share};
use roo_proxy::{Config, RouteTable, ScaledService, ServiceTable};
use serde_json::json;
use tokio::io::AsyncWriteExt;

use crate::bench::{Bench, SOON, until};
use crate::client::{Raw, full, raw, status};
use crate::services::endpoint;
use crate::upstream::{Upstream, read_head};

const AGENT: &str = "roo-route-check";

fn start() -> Bench {
    let bench = Bench::quick_to_notice_hangups(Config::default());
    bench.control.enable_route_checks();
    bench
}

async fn visit(bench: &Bench, host: &str, path: &str) -> u16 {
    let request = format!("GET {path} HTTP/1.1\r\nHost: {host}\r\nCookie: secret=1\r\nConnection: close\r\n\r\n");
    status(&raw(bench.http, &request).await)
}

fn report(bench: &Bench, host: &str) -> Report {
    bench.control.route_report(&format!("{host}:http").parse().unwrap()).unwrap()
}

/// The recent requests and failures.
fn counts(bench: &Bench, host: &str) -> (u64, u64) {
    let share = Share::of(&report(bench, host).minutes, 0);
    (share.requests, share.failures)
}

pub(crate) async fn failed_checks(bench: &Bench, host: &str) -> RequestFailure {
    until("two checks have failed", || report(bench, host).failed_checks.is_some()).await;
    report(bench, host).failed_checks.unwrap().failure
}

/// Responds with the status that the path ends in. Other paths get 500, except on `known.shop.test`. It keeps each check.
async fn application() -> (Upstream, Arc<Mutex<Vec<Request<()>>>>) {
    let checks = Arc::new(Mutex::new(Vec::new()));
    let shared = checks.clone();
    let upstream = Upstream::serve(move |request: Request<Incoming>| {
        let otherwise = if request.headers()["host"] == "known.shop.test" { 200 } else { 500 };
        let status = request.uri().path().rsplit('/').next().unwrap().parse().unwrap_or(otherwise);
        if request.headers().get("user-agent").is_some_and(|agent| agent == AGENT) {
            shared.lock().unwrap().push(request.map(drop));
        }
        async move { Response::builder().status(status).body(full("")).unwrap() }
    });
    (upstream.await, checks)
}

#[tokio::test]
async fn only_a_route_with_a_failure_is_checked_and_without_a_visitors_headers() {
    let bench = start();
    let (upstream, checks) = application().await;
    let to = format!("{}/base", upstream.url());
    bench.routes(&[("healthy.test:http", &to), ("shop.test:http", &to)]);

    for expected in [200, 400, 401, 404] {
        assert_eq!(visit(&bench, "healthy.test", &format!("/{expected}")).await, expected);
    }
    assert_eq!(visit(&bench, "shop.test", "/503").await, 503);
    assert_eq!(failed_checks(&bench, "shop.test").await, RequestFailure::Status(500));

    for check in checks.lock().unwrap().iter() {
        assert_eq!((check.method().as_str(), check.uri().path()), ("GET", "/base/"));
        assert_eq!(check.headers()["host"], "shop.test");
        let mut names = Vec::from_iter(check.headers().keys().map(|name| name.as_str()));
        names.sort_unstable();
        assert_eq!(
            names,
            [
                "connection",
                "host",
                "user-agent",
                "x-forwarded-for",
                "x-forwarded-host",
                "x-forwarded-port",
                "x-forwarded-proto",
                "x-origin-host",
                "x-real-ip"
            ]
        );
    }
    assert_eq!((counts(&bench, "healthy.test"), counts(&bench, "shop.test")), ((2, 0), (1, 1)));
}

#[tokio::test]
async fn a_check_has_the_header_edits_of_its_route() {
    let bench = start();
    let (upstream, checks) = application().await;
    let set = json!({
        "Authorization": "Bearer key",
        "Host": "{host}.internal",
        "User-Agent": "visitor",
        "X-Origin": "{scheme}://{host}{path}",
        "X-Session": "{header.Cookie}",
    });
    let edits = json!({"set": set, "add": {"X-Tenant": "blue"}, "remove": ["X-Forwarded-Proto", "X-Origin-Host"]});
    bench.routes(&[("shop.test:http", json!({"to": upstream.url(), "headers": {"request": edits}}).to_string())]);

    assert_eq!(visit(&bench, "shop.test", "/503").await, 503);
    failed_checks(&bench, "shop.test").await;

    let checks = checks.lock().unwrap();
    let mut headers = Vec::from_iter(checks[0].headers().iter().map(|(name, value)| format!("{name}: {value:?}")));
    headers.sort_unstable();
    let expected = [
        r#"authorization: "Bearer key""#,
        r#"connection: "close""#,
        r#"host: "shop.test.internal""#,
        r#"user-agent: "roo-route-check""#,
        r#"x-forwarded-for: "127.0.0.1""#,
        r#"x-forwarded-host: "shop.test""#,
        r#"x-forwarded-port: "80""#,
        r#"x-origin: "http://shop.test/""#,
        r#"x-real-ip: "127.0.0.1""#,
        r#"x-tenant: "blue""#,
    ];
    assert_eq!(headers, expected);
}

#[tokio::test]
async fn a_route_for_many_hosts_is_checked_with_a_host_whose_root_has_worked_also_after_an_edit() {
    for pattern in ["*.shop.test:http", "*:http"] {
        let bench = start();
        let (upstream, checks) = application().await;
        let mut table = RouteTable::default();
        let mut route_to = |destination: String| {
            table.set_rule(&pattern.parse().unwrap(), destination.parse().unwrap());
            bench.control.set_routes(table.clone());
        };

        route_to(upstream.url());
        assert_eq!(visit(&bench, "known.shop.test", "/").await, 200);

        route_to(format!("{}/edited", upstream.url()));
        assert_eq!(visit(&bench, "unknown.shop.test", "/403").await, 403);
        assert_eq!(visit(&bench, "unknown.shop.test", "/").await, 500);
        until("the route is checked", || !checks.lock().unwrap().is_empty()).await;
        assert_eq!(checks.lock().unwrap()[0].headers()["host"], "known.shop.test", "{pattern}");
    }
}

#[tokio::test]
async fn a_route_for_many_hosts_is_not_checked_until_the_root_of_a_host_has_worked() {
    let bench = start();
    let (upstream, checks) = application().await;
    bench.routes(&[("*.shop.test:http", upstream.url()), ("later.test:http", upstream.url())]);

    assert_eq!(visit(&bench, "unknown.shop.test", "/200").await, 200);
    assert_eq!(visit(&bench, "unknown.shop.test", "/").await, 500);
    // Checks start in the order of the failures.
    assert_eq!(visit(&bench, "later.test", "/503").await, 503);
    failed_checks(&bench, "later.test").await;

    assert!(checks.lock().unwrap().iter().all(|check| check.headers()["host"] == "later.test"));
    assert_eq!(counts(&bench, "*.shop.test"), (2, 1));
}

#[tokio::test]
async fn a_check_ejects_no_instance_and_fills_no_cache() {
    let bench = start();
    let (upstream, _) = application().await;
    let ejecting = json!({"to": upstream.url(), "ejection": {"failures": 2, "percent_max": 100}});
    let cacheable = Upstream::says(&[
        "HTTP/1.1 500 Error\r\nConnection: close\r\nContent-Length: 0\r\n\r\n",
        "HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: 0\r\n\r\n",
        "HTTP/1.1 203 Visitor\r\nConnection: close\r\nContent-Length: 0\r\n\r\n",
    ]);
    let cacheable = cacheable.await;
    let caching = json!({"to": cacheable.url(), "cache": {"ttl": "1h"}});
    bench.routes(&[("shop.test:http", ejecting.to_string()), ("cached.test:http", caching.to_string())]);

    assert_eq!(visit(&bench, "cached.test", "/page").await, 500);
    assert_eq!(visit(&bench, "shop.test", "/500").await, 500);
    failed_checks(&bench, "shop.test").await;
    assert_eq!(bench.control.unhealthy_routes(&bench.control.all_rules()), []);

    assert_eq!(cacheable.connections(), 2);
    assert_eq!(status(&crate::client::get(bench.http, "cached.test").await), 203);
}

#[tokio::test]
async fn a_visitor_who_leaves_causes_a_check_and_is_not_counted() {
    let bench = start();
    let frozen = Upstream::serve(|_: Request<Incoming>| std::future::pending()).await;
    bench.routes(&[("shop.test:http", json!({"to": frozen.url(), "response_timeout": "3s"}).to_string())]);

    let mut visitor = Raw::connect(bench.http).await;
    visitor.send("GET /poll HTTP/1.1\r\nHost: shop.test\r\n\r\n").await;
    until("the request is forwarded", || frozen.connections() == 1).await;
    drop(visitor);

    assert_eq!(failed_checks(&bench, "shop.test").await, RequestFailure::Timeout);
    assert_eq!(counts(&bench, "shop.test"), (0, 0));
}

#[tokio::test]
async fn a_truncated_response_fails_a_request_and_a_check() {
    let bench = start();
    let by_length = Upstream::says(&["HTTP/1.1 200 OK\r\nContent-Length: 100\r\n\r\npart"]).await;
    let chunked = Upstream::says(&["HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n4\r\npart\r\n"]).await;
    let http2 = Upstream::streams(10, |_, mut respond| async move {
        let mut body = respond.send_response(Response::new(()), false).unwrap();
        body.send_data(Bytes::from_static(b"part"), false).unwrap();
        tokio::time::sleep(Duration::from_millis(100)).await;
        body.send_reset(h2::Reason::INTERNAL_ERROR);
    });
    let http2 = http2.await;
    bench.routes(&[
        ("length.test:http", by_length.url()),
        ("chunked.test:http", chunked.url()),
        ("http2.test:http", http2.h2c()),
        ("cached.test:http", json!({"to": by_length.url(), "cache": {"ttl": "1h"}}).to_string()),
    ]);

    let hosts = ["length.test", "chunked.test", "http2.test", "cached.test"];
    let mut visitors = Vec::new();
    for host in hosts {
        let mut visitor = Raw::connect(bench.http).await;
        visitor.send(&format!("GET / HTTP/1.1\r\nHost: {host}\r\n\r\n")).await;
        visitors.push(visitor);
    }
    for host in hosts {
        assert_eq!(failed_checks(&bench, host).await, RequestFailure::Reset, "{host}");
        assert_eq!(counts(&bench, host), (1, 1), "{host}");
    }
}

#[tokio::test]
async fn a_check_passes_with_501_and_stops_reading_an_endless_page() {
    let bench = start();
    let unimplemented = Upstream::says(&["HTTP/1.1 501 No\r\nContent-Length: 0\r\n\r\n"]).await;
    let closed = Arc::new(AtomicUsize::new(0));
    let shared = closed.clone();
    let endless = Upstream::listen(move |mut socket| {
        let closed = shared.clone();
        async move {
            read_head(&mut socket).await;
            socket.write_all(b"HTTP/1.1 200 OK\r\nContent-Length: 1000000000000\r\n\r\n").await.unwrap();
            while socket.write_all(&[0; 4096]).await.is_ok() {}
            closed.fetch_add(1, SeqCst);
        }
    });
    let endless = endless.await;
    bench.routes(&[("old.test:http", unimplemented.url()), ("endless.test:http", endless.url())]);

    for rule in ["old.test:http", "endless.test:http"] {
        bench.control.check_for_recovery(&rule.parse().unwrap(), false);
    }
    let recoveries = || {
        bench
            .control
            .route_evidence(&bench.control.all_rules())
            .iter()
            .filter(|(_, it)| it.success_age.is_some())
            .count()
    };
    until("both checks have passed", || recoveries() == 2 && closed.load(SeqCst) == 1).await;
}

#[tokio::test]
async fn a_stream_reset_is_an_answer_to_a_check() {
    let bench = start();
    let grpc = Upstream::streams(10, |_, mut respond| async move { respond.send_reset(h2::Reason::INTERNAL_ERROR) });
    let grpc = grpc.await;
    bench.routes(&[("grpc.test:http", grpc.h2c())]);

    bench.control.check_for_recovery(&"grpc.test:http".parse().unwrap(), false);

    until("the check has passed", || report(&bench, "grpc.test").has_root_worked).await;
}

#[tokio::test]
async fn an_event_stream_that_breaks_off_fails_no_request_and_no_check() {
    let bench = start();
    let http1 = Upstream::says(&[
        "HTTP/1.1 200 OK\r\nContent-Type: text/event-stream\r\nTransfer-Encoding: chunked\r\n\r\n3\r\n:\n\n\r\n",
    ]);
    let http1 = http1.await;
    let http2 = Upstream::streams(10, |_, mut respond| async move {
        let head = Response::builder().header("content-type", "text/event-stream").body(()).unwrap();
        let mut body = respond.send_response(head, false).unwrap();
        tokio::time::sleep(Duration::from_millis(100)).await;
        body.send_reset(h2::Reason::INTERNAL_ERROR);
    });
    let http2 = http2.await;
    bench.routes(&[
        ("http1.test:http", http1.url()),
        ("http2.test:http", http2.h2c()),
        ("cached.test:http", json!({"to": http1.url(), "cache": {"ttl": "1h"}}).to_string()),
    ]);

    for host in ["http1.test", "http2.test", "cached.test"] {
        let mut visitor = Raw::connect(bench.http).await;
        visitor.send(&format!("GET /events HTTP/1.1\r\nHost: {host}\r\n\r\n")).await;
        until("the request has ended", || counts(&bench, host) != (0, 0)).await;
        assert_eq!(counts(&bench, host), (1, 0), "{host}");

        bench.control.check_for_recovery(&format!("{host}:http").parse().unwrap(), false);
        until("the check has passed", || report(&bench, host).has_root_worked).await;
    }
}

#[tokio::test]
async fn a_check_is_no_use_of_a_scaled_service_and_does_not_wake_it() {
    let bench = start();
    let (upstream, checks) = application().await;
    let service = ScaledService { name: "shop".to_owned(), timeout: SOON, ..ScaledService::default() };
    bench.control.set_services(ServiceTable::new([("shop".to_owned(), vec![endpoint(upstream.address, 1)])]));
    bench.control.set_scaled(vec![service.clone()]);
    bench.routes(&[
        ("shop.test:http", "http://shop.service.roo"),
        ("asleep.test:http", "http://shop.service.roo"),
        ("plain.test:http", &upstream.url()),
    ]);

    assert_eq!(visit(&bench, "shop.test", "/500").await, 500);
    failed_checks(&bench, "shop.test").await;

    bench.control.set_scaled(vec![ScaledService { is_held: true, ..service }]);
    bench.control.check_for_recovery(&"asleep.test:http".parse().unwrap(), false);
    // Checks start in order, so the sleeping route has had its turn before this one.
    assert_eq!(visit(&bench, "plain.test", "/500").await, 500);
    failed_checks(&bench, "plain.test").await;

    assert!(checks.lock().unwrap().iter().all(|check| check.headers()["host"] != "asleep.test"));
    let usage = bench.control.scaled_usage()[0].1;
    assert_eq!((usage.total, usage.in_flight, usage.held, usage.monitors), (1, 0, 0, 0));
}

#[tokio::test]
async fn ten_thousand_suspect_routes_get_twenty_checks_a_second() {
    let bench = start();
    let (upstream, checks) = application().await;
    let rules = Vec::from_iter((0..10_000).map(|number| format!("site{number}.test:http")));
    bench.only_routes(&Vec::from_iter(rules.iter().map(|rule| (rule.as_str(), upstream.url()))));

    let began = Instant::now();
    for rule in &rules {
        bench.control.check_for_recovery(&rule.parse().unwrap(), false);
    }
    until("checks arrive", || checks.lock().unwrap().len() >= 20).await;

    let count = checks.lock().unwrap().len();
    assert!(count as f64 <= 20.0 * began.elapsed().as_secs_f64(), "{count} checks in {:?}", began.elapsed());
}
