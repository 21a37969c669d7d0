//! Active health checks and slow start.

use std::sync::Arc;
use std::sync::atomic::{AtomicU16, AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use http::{HeaderMap, Request, Response};
use hyper::body::Incoming;
use roo_proxy::{Config, Explanation, InstanceState, InstanceView};
use roo_route::Scheme;
use serde_json::{Value, json};

use super::{ask, served_by, set_route};
use crate::bench::{Bench, SOON, until};
use crate::client::{field, full, status};
use crate::ports::free;
use crate::upstream::{Upstream, nobody};

/// Answers checks of `/health` with a status that the test sets; 0 never answers.
struct Checked {
    upstream: Upstream,
    status: Arc<AtomicU16>,
    checks: Arc<AtomicUsize>,
}

async fn checked(name: &'static str, first_status: u16) -> Checked {
    let (status, checks) = (Arc::new(AtomicU16::new(first_status)), Arc::new(AtomicUsize::new(0)));
    let shared = (status.clone(), checks.clone());
    let upstream = Upstream::serve(move |request: Request<Incoming>| {
        let is_check = request.uri() == "/health" && request.headers()["host"] == "shop.test";
        let status = if is_check { shared.0.load(Ordering::SeqCst) } else { 200 };
        shared.1.fetch_add(is_check.into(), Ordering::SeqCst);
        async move {
            if status == 0 {
                std::future::pending::<()>().await;
            }
            Response::builder().status(status).header("x-upstream", name).body(full("")).unwrap()
        }
    });
    Checked { upstream: upstream.await, status, checks }
}

impl Checked {
    fn set(&self, status: u16) {
        self.status.store(status, Ordering::SeqCst);
    }

    fn checks(&self) -> usize {
        self.checks.load(Ordering::SeqCst)
    }
}

/// Waits until `explain` shows the instance at this place as wanted.
async fn explained(bench: &Bench, place: usize, is_wanted: impl Fn(&InstanceView) -> bool) -> InstanceView {
    let deadline = tokio::time::Instant::now() + SOON;
    loop {
        let explanation = bench.explain(Scheme::Http, "shop.test", None).await;
        let Explanation::Forward(route) = explanation else { panic!("{explanation:?}") };
        if is_wanted(&route.instances[place]) {
            return route.instances[place].clone();
        }
        assert!(tokio::time::Instant::now() < deadline, "{:?}", route.instances);
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

fn is_unhealthy(instance: &InstanceView) -> bool {
    instance.state == InstanceState::Unhealthy
}

/// How many of `count` requests go to the upstream `b`.
async fn share_of_b(bench: &Bench, count: usize) -> usize {
    let mut share = 0;
    for _ in 0..count {
        share += usize::from(served_by(&ask(bench, "/", "").await) == "b");
    }
    share
}

#[tokio::test]
async fn an_instance_leaves_after_fall_failures_and_returns_after_rise_passes() {
    let (bench, a, b) = (Bench::start(), checked("a", 200).await, checked("b", 200).await);
    let health = json!({"path": "/health", "interval": "20ms", "timeout": "20s", "rise": 4, "fall": 3});
    let mut route = json!({"to": [a.upstream.url(), b.upstream.url()], "health": health});
    set_route(&bench, &route);
    until("checks run without any request", || a.checks() > 1 && b.checks() > 1).await;
    let before = b.checks();
    b.set(500);
    assert_eq!(explained(&bench, 1, is_unhealthy).await.why, "the health check fails: status 500");
    assert!(b.checks() >= before + 2);
    assert_eq!(share_of_b(&bench, 4).await, 0);
    assert_eq!(bench.control.upstreams(9).await.iter().filter(|view| view.state == "unhealthy").count(), 1);

    // An edit of the route keeps the state.
    route["hsts"] = true.into();
    set_route(&bench, &route);
    assert_eq!(share_of_b(&bench, 4).await, 0);

    a.set(404);
    explained(&bench, 0, is_unhealthy).await;
    let refusal = ask(&bench, "/", "").await;
    assert_eq!((status(&refusal), field(&refusal, "roo-error")), (503, Some("no-healthy-upstream")));
    assert_eq!(field(&refusal, "roo-error-cause"), Some("health-check-failed"));

    let before = b.checks();
    b.set(204);
    explained(&bench, 1, |instance| !is_unhealthy(instance)).await;
    assert!(b.checks() >= before + 3);
    assert_eq!(share_of_b(&bench, 4).await, 4);
}

#[tokio::test]
async fn a_node_checks_once_per_interval_and_stops_with_the_route() {
    let (bench, a, b) = (Bench::with_workers(Config::default(), 3), checked("a", 200).await, checked("b", 200).await);
    let route = |to: &Checked, interval| json!({"to": to.upstream.url(), "health": {"path": "/health", "interval": interval, "timeout": "20s"}});
    bench.only_routes(&[
        ("shop.test:http", route(&a, "1h").to_string()),
        ("shop.test:1:http", route(&b, "20ms").to_string()),
    ]);
    until("the other instance was checked often", || a.checks() > 0 && b.checks() > 10).await;
    assert_eq!(a.checks(), 1);
    set_route(&bench, &route(&a, "20ms"));
    until("the new interval applies", || a.checks() > 5).await;
    let before = b.checks();
    until("more time has passed", || a.checks() > 15).await;
    assert!(b.checks() <= before + 1);
}

#[tokio::test]
async fn a_timeout_a_closed_port_and_an_unexpected_status_fail() {
    let (bench, silent, open) = (Bench::start(), checked("a", 0).await, checked("b", 200).await);
    let closed = nobody().await;
    for (to, health, cause) in [
        (silent.upstream.url(), json!({"path": "/health", "timeout": "50ms"}), "within 50ms"),
        (open.upstream.url(), json!({"path": "/health", "status": "401"}), "status 200"),
        (format!("http://{closed}"), json!({"tcp": true}), "cannot connect"),
        (format!("{}/other", open.upstream.url()), json!({"tcp": true, "port": closed.port()}), "cannot connect"),
        // The proxy's own listener is not an allowed upstream.
        (format!("http://{}", bench.http), json!({"tcp": true}), "not allowed"),
    ] {
        set_route(&bench, &json!({"to": to, "health": health}));
        explained(&bench, 0, |instance| is_unhealthy(instance) && instance.why.contains(cause)).await;
    }
}

#[tokio::test]
async fn checks_use_the_protocol_and_the_tls_settings_of_the_route() {
    let bench = Bench::start();
    let (tls, h2c) = (Upstream::echo_tls(&bench.authority, &["127.0.0.1"]).await, Upstream::echo_h2c("h2c").await);
    let to = [format!("https://{}", tls.address), h2c.h2c()];
    let mut route = json!({"to": to, "health": {"path": "/", "interval": "20ms", "timeout": "20s", "status": "418"}});
    set_route(&bench, &route);
    explained(&bench, 0, |instance| instance.why.contains("TLS handshake failed")).await;
    explained(&bench, 1, |instance| instance.why.contains("status 200")).await;
    route["tls"] = json!({"ca": bench.authority.pem()});
    for health in [json!({"path": "/", "interval": "20ms"}), json!({"tcp": true, "interval": "20ms"})] {
        route["health"] = health;
        set_route(&bench, &route);
        let before = h2c.connections();
        until("several checks have run", || h2c.connections() > before + 5).await;
        for place in 0..2 {
            explained(&bench, place, |instance| !is_unhealthy(instance)).await;
        }
    }
}

#[tokio::test]
async fn a_grpc_check_passes_while_its_service_is_serving() {
    let serving_status = Arc::new(AtomicU16::new(2));
    let shared = serving_status.clone();
    let upstream = Upstream::streams(10, move |mut request, mut respond| {
        let serving_status = shared.load(Ordering::SeqCst) as u8;
        async move {
            let is_known = request.uri().path() == "/grpc.health.v1.Health/Check"
                && request.body_mut().data().await.unwrap().unwrap() == b"\0\0\0\0\x06\x0a\x04shop"[..];
            let head = Response::builder().header("content-type", "application/grpc");
            if !is_known {
                return drop(respond.send_response(head.header("grpc-status", "5").body(()).unwrap(), true));
            }
            let Ok(mut stream) = respond.send_response(head.body(()).unwrap(), false) else { return };
            let _ = stream.send_data(Bytes::from(vec![0, 0, 0, 0, 2, 8, serving_status]), false);
            let _ = stream.send_trailers(HeaderMap::from_iter([("grpc-status".parse().unwrap(), 0.into())]));
        }
    })
    .await;
    let bench = Bench::start();
    set_route(&bench, &json!({"to": upstream.h2c(), "health": {"grpc": "shop", "interval": "20ms"}}));
    explained(&bench, 0, |instance| is_unhealthy(instance) && instance.why.contains("NOT_SERVING")).await;
    serving_status.store(1, Ordering::SeqCst);
    explained(&bench, 0, |instance| !is_unhealthy(instance)).await;
    set_route(&bench, &json!({"to": upstream.h2c(), "health": {"grpc": true, "interval": "20ms"}}));
    explained(&bench, 0, |instance| is_unhealthy(instance) && instance.why.contains("grpc-status 5")).await;
}

#[tokio::test]
async fn a_new_or_recovered_instance_starts_slowly() {
    let (bench, a, b) = (Bench::start(), checked("a", 200).await, checked("b", 200).await);
    let health = json!({"path": "/health", "interval": "50ms", "timeout": "20s", "fall": 1});
    let route = |to: &[&Checked], slow_start| json!({"to": to.iter().map(|to| to.upstream.url()).collect::<Vec<_>>(), "health": health, "slow_start": slow_start});
    set_route(&bench, &route(&[&a], "1h"));
    until("the first instance is established", || a.checks() > 25).await;
    set_route(&bench, &route(&[&a, &b], "1h"));
    let starting = explained(&bench, 1, |instance| instance.percent > 0.0).await;
    assert!(b.checks() > 0 && starting.why.contains("slow start"), "{starting:?}");
    assert_eq!(share_of_b(&bench, 22).await, 2);

    set_route(&bench, &route(&[&a, &b], "1s"));
    explained(&bench, 1, |instance| instance.percent == 50.0).await;
    assert_eq!(share_of_b(&bench, 4).await, 2);

    set_route(&bench, &route(&[&a, &b], "1h"));
    a.set(503);
    explained(&bench, 0, is_unhealthy).await;
    a.set(200);
    assert!(explained(&bench, 0, |instance| !is_unhealthy(instance)).await.why.contains("slow start"));
}

#[test]
fn the_path_of_a_check_cannot_name_another_host() {
    for path in ["http://other.test/", "//other.test/", "health", "/a b", "/a\r\nHost: other.test"] {
        let route = json!({"to": "http://a", "health": {"path": path}}).to_string();
        assert!(
            route.parse::<roo_route::Route>().is_err_and(|error| error.to_string().contains("health.path")),
            "{path}"
        );
    }
}

#[tokio::test]
async fn a_session_leaves_an_instance_whose_health_check_hangs() {
    let (bench, a, b) = (Bench::start(), checked("a", 200).await, checked("b", 200).await);
    let health = json!({"path": "/health", "interval": "100ms", "timeout": "500ms"});
    set_route(&bench, &json!({"to": [a.upstream.url(), b.upstream.url()], "sticky": true, "health": health}));
    let first = ask(&bench, "/", "").await;
    let cookie = format!("Cookie: {}\r\n", field(&first, "set-cookie").unwrap().split(';').next().unwrap());
    let (own, other) = if served_by(&first) == "a" { (&a, "b") } else { (&b, "a") };
    own.set(0);
    crate::bench::eventually("the session has moved", async || {
        field(&ask(&bench, "/", &cookie).await, "x-upstream") == Some(other)
    })
    .await;
}

/// The headers of the first check of `shop.test`. `route` makes the route from the upstream that receives the check.
async fn headers_of_check(route: impl FnOnce(&Upstream) -> Value) -> HeaderMap {
    let (sender, mut checks) = tokio::sync::mpsc::unbounded_channel();
    let upstream = Upstream::serve(move |request: Request<Incoming>| {
        let _ = sender.send(request.headers().clone());
        async { Response::new(full("")) }
    });
    let upstream = upstream.await;
    let bench = Bench::with(Config::default());
    bench.routes(&[("shop.test:https", route(&upstream).to_string())]);

    tokio::time::timeout(SOON, checks.recv()).await.unwrap().unwrap()
}

#[tokio::test]
async fn a_health_check_has_the_headers_of_a_visit_unless_its_own_replace_them() {
    let set = json!({"X-Url": "{scheme}://{host}{path}", "X-Key": "visitor", "Host": "{header.X-Tenant}.internal"});
    let health = json!({"path": "/up", "headers": {"X-Key": "check", "X-Real-IP": "192.0.2.1"}});
    let headers = headers_of_check(
        |upstream| json!({"to": upstream.url(), "headers": {"request": {"set": set}}, "health": health}),
    )
    .await;

    for (name, value) in [
        ("host", "shop.test"),
        ("x-forwarded-proto", "https"),
        ("x-forwarded-host", "shop.test"),
        ("x-url", "https://shop.test/up"),
        ("x-key", "check"),
        ("x-real-ip", "192.0.2.1"),
    ] {
        assert_eq!(Vec::from_iter(headers.get_all(name)), [value], "{name}");
    }
}

#[tokio::test]
async fn a_health_check_names_no_visitor() {
    for edits in [
        json!({"set": {"X-Tenant": "blue"}}),
        json!({"set": {"X-Real-IP": "{client_ip}", "True-Client-IP": "{client_ip}"}}),
        json!({"add": {"X-Forwarded-For": "192.0.2.1", "X-Client": "for={client_ip}"}}),
    ] {
        let route = |upstream: &Upstream| json!({"to": upstream.url(), "headers": {"request": edits}, "health": {"path": "/up"}});
        let headers = headers_of_check(route).await;

        for name in ["x-forwarded-for", "x-real-ip", "true-client-ip", "x-client"] {
            assert!(!headers.contains_key(name), "{edits}: {headers:?}");
        }
    }
}

#[tokio::test]
async fn a_health_check_of_another_port_has_the_host_of_its_route_and_no_other_edit() {
    let application = nobody().await;
    let edits = json!({"set": {"Authorization": "Bearer key", "Host": "shop.internal"}, "add": {"X-Tenant": "blue"}});
    let headers = headers_of_check(|management| {
        let health = json!({"path": "/up", "port": management.address.port(), "headers": {"X-Key": "check"}});
        json!({"to": format!("http://{application}"), "headers": {"request": edits}, "health": health})
    })
    .await;

    assert!(!headers.contains_key("authorization") && !headers.contains_key("x-tenant"), "{headers:?}");
    assert_eq!(headers["host"], "shop.internal");
    assert_eq!(headers["x-key"], "check");
}

#[tokio::test]
async fn a_health_check_that_names_the_instances_own_port_has_the_edits() {
    let edits = json!({"set": {"Authorization": "Bearer key"}});
    let headers = headers_of_check(|application| {
        let health = json!({"path": "/up", "port": application.address.port()});
        json!({"to": application.url(), "headers": {"request": edits}, "health": health})
    })
    .await;

    assert_eq!(headers["authorization"], "Bearer key");
}

#[tokio::test]
async fn a_health_check_of_another_port_lacks_the_forwarding_headers_that_its_route_changes() {
    let application = nobody().await;
    let edits = json!({"set": {"X-Forwarded-Port": "8443"}, "remove": ["X-Forwarded-Host"]});
    let headers = headers_of_check(|management| {
        let health = json!({"path": "/up", "port": management.address.port()});
        json!({"to": format!("http://{application}"), "headers": {"request": edits}, "health": health})
    })
    .await;

    assert!(!headers.contains_key("x-forwarded-port") && !headers.contains_key("x-forwarded-host"), "{headers:?}");
    assert_eq!(headers["x-forwarded-proto"], "https");
}

#[tokio::test]
async fn the_health_check_of_a_tcp_route_has_no_forwarding_headers() {
    let (sender, mut checks) = tokio::sync::mpsc::unbounded_channel();
    let upstream = Upstream::serve(move |request: Request<Incoming>| {
        let _ = sender.send(request.headers().clone());
        async { Response::new(full("")) }
    });
    let upstream = upstream.await;
    let rule = format!("*:{}:tcp", free());
    let route = json!({"to": format!("tcp://{}", upstream.address), "health": {"path": "/up"}});
    let bench = Bench::with(Config::default());
    bench.only_routes(&[(rule.as_str(), route.to_string())]);

    let headers = tokio::time::timeout(SOON, checks.recv()).await.unwrap().unwrap();
    assert!(headers.keys().all(|name| !name.as_str().starts_with("x-")), "{headers:?}");
}

#[tokio::test]
async fn a_health_check_needs_only_a_status_line() {
    let upstream = Upstream::says(&["HTTP/1.1 100 Continue\r\n\r\nHTTP/1.0 503 Busy\n"]).await;
    let bench = Bench::with(Config::default());
    bench.routes(&[("shop.test:http", json!({"to": upstream.url(), "health": {"path": "/up"}}).to_string())]);

    let instance = explained(&bench, 0, is_unhealthy).await;
    assert!(format!("{instance:?}").contains("status 503"), "{instance:?}");
}
