//! A standby gets requests only while `to` has no available instance.

use std::sync::atomic::Ordering::SeqCst;

use http::Response;
use roo_proxy::{Explanation, InstanceState, ScaledService, ServiceTable};
use roo_route::{Route, Scheme};
use serde_json::{Value, json};
use tokio::net::TcpListener;

use super::held::with_full_backlog;
use super::{App, Site, outcome, proxy, set_instance, start, tail, until_waiting};
use crate::bench::{Bench, SOON, eventually, loopback};
use crate::client::{field, full, raw};
use crate::ports::{at, free};
use crate::services::endpoint;
use crate::upstream::{Upstream, nobody};

const SERVICE: &str = "http://app.service.roo";

async fn refusing() -> String {
    format!("http://{}", nobody().await)
}

/// A proxy for `route`, with a standby that echoes.
async fn with_standby(mut route: Value) -> (Bench, Upstream) {
    let standby = Upstream::echo("standby").await;
    route["standby"] = json!([standby.url()]);
    (proxy(&route), standby)
}

/// The name of the upstream that has answered, or else the whole response.
fn name_in(response: &str) -> &str {
    field(response, "x-upstream").unwrap_or(response)
}

async fn served_by(bench: &Bench, line: &str) -> String {
    name_in(&start(bench, line).await.unwrap()).to_owned()
}

/// Makes [`SERVICE`] a service that is scaled on demand.
fn scaled(bench: &Bench, has_failed: bool) {
    bench.control.set_scaled(vec![ScaledService {
        name: "app".to_owned(),
        timeout: SOON,
        has_failed,
        ..Default::default()
    }]);
}

#[tokio::test]
async fn the_request_that_finds_no_available_instance_is_served_by_the_standby() {
    let (silent, _filler) = with_full_backlog().await;
    let many = futures_util::future::join_all((0..7).map(|_| refusing())).await;
    for route in [
        json!({ "to": SERVICE }),
        json!({ "to": refusing().await }),
        json!({ "to": many }),
        json!({ "to": many, "ejection": { "failures": 0 } }),
        json!({ "to": format!("http://{}", silent.local_addr().unwrap()), "connect_timeout": "500ms" }),
    ] {
        let (bench, standby) = with_standby(route.clone()).await;
        let response = start(&bench, "POST /").await.unwrap();
        assert!(name_in(&response) == "standby" && response.contains(r#""body":"order""#), "{route}: {response}");

        tail(&bench).await;
        assert_eq!(served_by(&bench, "GET /").await, "standby", "{route}");
        let later = &tail(&bench).await[0];
        assert_eq!((later.retries, later.upstream.as_deref()), (0, Some(&*standby.url())), "{route}");
    }
}

#[tokio::test]
async fn one_working_instance_among_many_keeps_the_standby_idle() {
    let working = Upstream::echo("first").await;
    let mut to = futures_util::future::join_all((0..6).map(|_| refusing())).await;
    to.push(working.url());
    let standby = App::start().await;
    let bench = proxy(&json!({ "to": to, "standby": standby.upstream.url() }));
    for _ in 0..8 {
        assert_eq!(served_by(&bench, "POST /").await, "first");
    }

    // After a refused connection, the prober connects to the standby too. So this counts requests, not connections.
    assert!(standby.state.seen.lock().unwrap().is_empty());
}

#[tokio::test]
async fn a_port_that_closes_each_connection_counts_as_refusing() {
    let published = Upstream::listen(async |_| ()).await;
    let (bench, _standby) = with_standby(json!({ "to": published.url() })).await;
    assert_eq!(served_by(&bench, "GET /").await, "standby");
    assert_eq!(served_by(&bench, "POST /").await, "standby");
}

#[tokio::test]
async fn a_frozen_application_needs_a_health_check() {
    let frozen = TcpListener::bind(loopback()).await.unwrap();
    let to = format!("http://{}", frozen.local_addr().unwrap());
    let (bench, standby) = with_standby(json!({ "to": to, "response_timeout": "50ms" })).await;
    for request in [(); 7].map(|()| start(&bench, "GET /")) {
        assert_eq!(outcome(request).await, "504 upstream-timeout");
    }
    assert_eq!(standby.connections(), 0);

    let health = json!({ "path": "/", "interval": "100ms", "timeout": "1s", "fall": 1 });
    let (bench, _standby) = with_standby(json!({ "to": to, "health": health })).await;
    let is_unhealthy = async || bench.control.upstreams(1).await.first().is_some_and(|it| it.state == "unhealthy");
    eventually("the check fails", is_unhealthy).await;
    assert_eq!(served_by(&bench, "GET /").await, "standby");
}

#[tokio::test]
async fn failed_responses_never_switch_to_the_standby() {
    let standby = Upstream::echo("standby").await;
    for (instances, status) in [(1, 500), (1, 503), (2, 502)] {
        let site = Site::start(instances, json!({ "standby": standby.url() })).await;
        site.apps.iter().for_each(|app| app.state.status.store(status, SeqCst));
        for _ in 0..12 {
            assert_eq!(outcome(start(&site.bench, "GET /")).await, status.to_string());
        }
    }
    assert_eq!(standby.connections(), 0);
}

#[tokio::test]
async fn a_full_queue_never_switches_to_the_standby() {
    let standby = Upstream::echo("standby").await;
    let queue = json!({ "timeout": "1m", "size": 1 });
    let site =
        Site::start(1, json!({ "standby": standby.url(), "max_in_flight_per_instance": 1, "queue": queue })).await;
    let [running, queued] = [site.send("GET /poll").await, site.send("GET /").await];
    assert!(outcome(start(&site.bench, "GET /")).await.starts_with("503"));

    site.apps[0].resume(1);
    assert_eq!([outcome(running).await, outcome(queued).await], ["200", "200"]);
    assert_eq!(standby.connections(), 0);
}

#[tokio::test]
async fn a_standby_sets_no_sticky_cookie_and_requests_return_before_the_backoff_ends() {
    let address = at(free());
    let route = json!({ "to": format!("http://{address}"), "sticky": true, "ejection": { "backoff": "1h" } });
    let (bench, _standby) = with_standby(route).await;
    let response = start(&bench, "GET /").await.unwrap();
    assert_eq!((name_in(&response), field(&response, "set-cookie")), ("standby", None));

    let _first = Upstream::echo_at(address, "first").await;
    eventually("requests return", async || served_by(&bench, "GET /").await == "first").await;
}

#[tokio::test]
async fn a_session_moves_to_the_standby_and_back_with_its_instance() {
    let first = Upstream::echo("first").await;
    let (bench, _standby) = with_standby(json!({ "to": SERVICE, "sticky": true })).await;
    set_instance(&bench, first.address);
    let response = start(&bench, "GET /").await.unwrap();
    let cookie = field(&response, "set-cookie").unwrap().split(';').next().unwrap();
    let request = format!("GET / HTTP/1.1\r\nHost: app.test\r\nCookie: {cookie}\r\nConnection: close\r\n\r\n");

    bench.control.set_services(ServiceTable::new([]));
    assert_eq!(name_in(&raw(bench.http, &request).await), "standby");
    set_instance(&bench, first.address);
    assert_eq!(name_in(&raw(bench.http, &request).await), "first");
}

#[tokio::test]
async fn no_response_of_a_standby_is_cached() {
    let cacheable = |name: &'static str| {
        let response = move || Response::builder().header("cache-control", "max-age=600").header("x-upstream", name);
        Upstream::serve(move |_| std::future::ready(response().body(full(name)).unwrap()))
    };
    let (first, standby) = (cacheable("first").await, cacheable("standby").await);
    let bench = proxy(&json!({ "to": SERVICE, "standby": standby.url(), "cache": true }));
    for _ in 0..2 {
        let response = start(&bench, "GET /").await.unwrap();
        assert!(field(&response, "cache-status").unwrap().contains("detail=standby"), "{response}");
    }

    set_instance(&bench, first.address);
    assert_eq!(served_by(&bench, "GET /").await, "first");
    let response = start(&bench, "GET /").await.unwrap();
    assert!(field(&response, "cache-status").unwrap().contains("hit"), "{response}");
}

#[tokio::test]
async fn a_sleeping_service_is_woken_and_only_a_failed_start_switches() {
    let (bench, standby) = with_standby(json!({ "to": SERVICE })).await;
    scaled(&bench, false);
    let (request, app) = (start(&bench, "GET /"), Upstream::echo("first").await);
    bench.control.request_held().await;
    set_instance(&bench, app.address);
    assert_eq!((name_in(&request.await.unwrap()), standby.connections()), ("first", 0));

    bench.control.set_services(ServiceTable::new([]));
    scaled(&bench, true);
    assert_eq!(served_by(&bench, "GET /").await, "standby");
}

#[tokio::test]
async fn a_sleeping_standby_is_woken_and_stays_awake_during_its_requests() {
    let app = super::App::start().await;
    let bench = proxy(&json!({ "to": refusing().await, "standby": SERVICE }));
    scaled(&bench, false);
    let request = start(&bench, "GET /poll");
    bench.control.request_held().await;
    bench.control.set_services(ServiceTable::new([("app".to_owned(), vec![endpoint(app.upstream.address, 1)])]));
    eventually("the standby has the request", async || app.blocked() == 1).await;
    assert_eq!(bench.control.scaled_usage()[0].1.in_flight, 1);

    app.resume(1);
    assert_eq!(outcome(request).await, "200");
    eventually("the standby is idle", async || bench.control.scaled_usage()[0].1.in_flight == 0).await;
}

#[tokio::test]
async fn while_both_sides_are_down_requests_wait_for_either() {
    let address = at(free());
    let first = Upstream::says(&["HTTP/1.1 200 OK\r\nContent-Length: 0\r\nConnection: close\r\n\r\n"]).await;
    let bench = proxy(&json!({ "to": first.url(), "standby": format!("http://{address}") }));
    assert_eq!(outcome(start(&bench, "GET /")).await, "200");
    drop(first);
    tokio::task::yield_now().await;

    let request = start(&bench, "POST /");
    until_waiting(&bench, 1).await;
    let _standby = Upstream::echo_at(address, "standby").await;
    assert_eq!(name_in(&request.await.unwrap()), "standby");

    let bench = proxy(&json!({ "to": refusing().await, "standby": refusing().await }));
    assert_eq!(outcome(start(&bench, "GET /")).await, "502 upstream-refused");
}

#[tokio::test]
async fn the_address_filter_and_the_socket_directories_apply_to_the_standby() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("app.sock");
    let socket = Upstream::echo_on_socket(tokio::net::UnixListener::bind(&path).unwrap(), "standby");
    let bench = proxy(&json!({ "to": SERVICE, "standby": format!("unix:{}", path.display()) }));
    assert_ne!(outcome(start(&bench, "GET /")).await, "200");
    assert_eq!(socket.connections(), 0);

    // The filter refuses the unspecified address, which would lead to this machine.
    let local = Upstream::echo("standby").await;
    let standby = format!("http://0.0.0.0:{}", local.address.port());
    let bench = proxy(&json!({ "to": SERVICE, "standby": standby }));
    assert_ne!(outcome(start(&bench, "GET /")).await, "200");
    assert_eq!(local.connections(), 0);

    let bench = proxy(&json!({ "to": SERVICE, "standby": standby, "allow_addresses": ["0.0.0.0/32"] }));
    assert_eq!(served_by(&bench, "GET /").await, "standby");
}

#[tokio::test]
async fn explain_shows_which_side_gets_the_next_request() {
    let first = Upstream::echo("first").await;
    let (bench, _standby) = with_standby(json!({ "to": SERVICE })).await;
    let is_standby_picked = async || {
        let explanation = bench.explain(Scheme::Http, "app.test", None).await;
        let Explanation::Forward(forwarding) = explanation else { panic!("{explanation:?}") };
        let standby = forwarding.instances.iter().find(|instance| instance.why.starts_with("standby")).unwrap();
        standby.state == InstanceState::Picked
    };
    assert!(is_standby_picked().await);
    set_instance(&bench, first.address);
    assert!(!is_standby_picked().await);
}

#[test]
fn an_invalid_standby_is_refused_with_its_own_name() {
    for (route, fault) in [
        (json!({ "to": "http://a", "standby": "ftp://b" }), "ftp://b"),
        (json!({ "to": "http://a", "standby": "tcp://b:1" }), "tcp://b:1"),
        (json!({ "to": "http://a", "standby": "file:/srv/sorry" }), "cannot be a site or a directory"),
        (json!({ "to": "http://a", "standby": [{ "url": "http://b", "weight": 0 }] }), "only the weight 0"),
        (json!({ "to": "site:docs", "standby": "http://b" }), "needs a URL"),
        (json!({ "to": "tcp://a:1", "standby": "http://b" }), "http://b"),
    ] {
        let error = Route::parse(route.to_string().as_bytes()).unwrap_err().to_string();
        assert!(error.contains("standby") && error.contains(fault), "{route}: {error}");
    }

    let udp = Route::parse(br#"{"to": "udp://a:53", "standby": "udp://b:53"}"#);
    let error = udp.and_then(|route| route.check(&"*:53:udp".parse().unwrap())).unwrap_err();
    assert!(error.to_string().contains("standby"), "{error}");
}

#[tokio::test]
async fn a_shared_standby_guards_its_paths_only_while_it_serves() {
    let bench = Bench::start();
    let shop = Upstream::echo("shop").await;
    let api = Upstream::echo("api").await;
    let standby = Upstream::echo("standby").await;
    let get = async |path: &str| raw(bench.http, &format!("GET {path} HTTP/1.0\r\nHost: shop.test\r\n\r\n")).await;

    for (to, admin, other) in [(api.url(), Some("api"), "api"), (refusing().await, None, "standby")] {
        let routes = [
            ("shop.test:http/admin", json!({"to": shop.url(), "standby": standby.url(), "allow_clients": []})),
            ("shop.test:http/api", json!({"to": to, "standby": standby.url(), "strip_prefix": true})),
        ];
        bench.control.set_routes(crate::host_policies::table(&[], &routes));

        let response = get("/api/admin/users").await;
        assert_eq!(field(&response, "x-upstream"), admin, "{response}");
        assert_eq!(field(&response, "roo-error"), admin.is_none().then_some("ambiguous-path"), "{response}");
        assert_eq!(name_in(&get("/api/users").await), other);
    }
}

#[tokio::test]
async fn a_standby_that_is_exempt_from_the_health_check_serves_although_it_would_fail() {
    let application = App::start().await;
    application.state.status.store(500, SeqCst);
    let holding_page = App::start().await;
    holding_page.state.status.store(404, SeqCst);

    let health = json!({ "path": "/up", "interval": "100ms", "fall": 1, "skip_standby": true });
    let bench =
        proxy(&json!({ "to": application.upstream.url(), "standby": holding_page.upstream.url(), "health": health }));
    let is_unhealthy = async || bench.control.upstreams(1).await.first().is_some_and(|it| it.state == "unhealthy");
    eventually("the check fails", is_unhealthy).await;

    assert_eq!(outcome(start(&bench, "GET /")).await, "404");
    assert_eq!(*holding_page.state.seen.lock().unwrap(), ["/"]);
}

#[tokio::test]
async fn a_session_stays_on_one_of_several_standbys() {
    let standbys = [Upstream::echo("one").await, Upstream::echo("two").await];
    let urls = standbys.each_ref().map(Upstream::url);
    let bench = proxy(&json!({ "to": refusing().await, "standby": urls, "sticky": { "cookie": "session" } }));

    let mut used = std::collections::BTreeSet::new();
    for cookie in (0..40).map(|number| format!("Cookie: session={number}\r\n")).chain([String::new()]) {
        let request = format!("GET / HTTP/1.1\r\nHost: app.test\r\n{cookie}Connection: close\r\n\r\n");
        let first = raw(bench.http, &request).await;
        let second = raw(bench.http, &request).await;
        assert_eq!(name_in(&first), name_in(&second), "{cookie}");
        used.insert(name_in(&first).to_owned());
    }
    assert_eq!(Vec::from_iter(used), ["one", "two"]);
}
