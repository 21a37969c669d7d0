//! Rules together with CORS, sticky sessions, error pages and TCP routes.

use roo_proxy::{Certificates, Config};
use serde_json::json;

use super::{expect, open, outcome, protected, send, start, table, to};
use crate::bench::Bench;
use crate::client::{field, full, raw, request2, status};
use crate::upstream::Upstream;

const ORIGIN: &str = "Origin: https://app.test";

fn preflight(path: &str, method: &str) -> String {
    format!("OPTIONS {path}\n{ORIGIN}\r\nAccess-Control-Request-Method: {method}")
}

/// The `name=value` of the cookie that a response sets.
fn cookie(response: &str) -> Option<&str> {
    field(response, "set-cookie")?.split(';').next()
}

#[tokio::test]
async fn a_script_can_see_a_rate_limit_and_maintenance() {
    let (web, cors) = (Upstream::echo("web").await, json!({"origins": ["https://app.test"]}));
    let vary = json!({"response": {"set": {"Vary": "Cookie"}}});
    let bench = start(&[
        ("shop.test:http", to(&web, json!({"cors": cors, "rate_limit": "1/h", "headers": vary}))),
        ("shop.test:http/paused", to(&web, json!({"cors": cors, "maintenance": true}))),
    ]);
    for (path, expected) in [("/", 200), ("/", 429), ("/paused", 503)] {
        assert_eq!(status(&send(&bench, &preflight(path, "PUT")).await), 204);
        let response = send(&bench, &format!("PUT {path}\n{ORIGIN}")).await;
        assert_eq!(status(&response), expected);
        assert_eq!(field(&response, "access-control-allow-origin"), Some("https://app.test"));
        assert!(response.to_lowercase().contains("\r\nvary: origin\r\n"), "{response}");
    }
}

#[tokio::test]
async fn a_preflight_matches_by_its_method_only_where_roo_answers_it() {
    let (web, cors) = (Upstream::echo("web").await, json!({"origins": ["https://app.test"]}));
    let bench = start(&[
        ("shop.test:http", open(&web)),
        ("shop.test:http/admin", protected(&web)),
        ("shop.test:http/admin;write", to(&web, json!({"match": {"methods": "PUT"}, "cors": cors, "auth": "none"}))),
        ("shop.test:http/admin;read", to(&web, json!({"match": {"methods": "GET"}, "auth": "none"}))),
    ]);
    for (path, method, expected) in [
        ("/admin", "PUT", "204"),
        ("/admin/A", "PUT", "204"),
        ("/admin", "GET", "403"),
        ("//admin", "PUT", "400 ambiguous-path"),
    ] {
        expect(&bench, &[(&preflight(path, method), expected)]).await;
    }
}

#[tokio::test]
async fn sticky_rules_of_one_service_keep_a_client_on_one_instance() {
    let (a, b) = (Upstream::echo("a").await, Upstream::echo("b").await);
    for sticky in [json!({"cookie": "lb"}), json!(true)] {
        let route = json!({"to": [a.url(), b.url()], "sticky": sticky});
        let bench = start(&[("shop.test:http", route.clone()), ("shop.test:http/upload", route)]);
        let first = send(&bench, "GET /").await;
        for path in ["/upload", "/upload", "/", "/"] {
            let response = send(&bench, &format!("GET {path}\nCookie: {}", cookie(&first).unwrap())).await;
            assert_eq!(field(&response, "x-upstream"), field(&first, "x-upstream"), "{sticky} {path}");
        }
    }
}

#[tokio::test]
async fn a_sticky_canary_follows_the_cookie_when_the_address_changes() {
    let (old, new) = (Upstream::echo("old").await, Upstream::echo("new").await);
    let bench = Bench::with(Config { trusted_proxies: vec!["127.0.0.0/8".parse().unwrap()], ..Config::default() });
    let plain = ("shop.test:http", to(&old, json!({"sticky": true})));
    let canary = |weight: u8| ("shop.test:http/;canary", to(&new, json!({"sticky": true, "weight": weight})));
    bench.control.set_routes(table(&[plain.clone(), canary(100)]));
    let first = send(&bench, "GET /").await;
    for (weight, expected) in [(10, "new /"), (0, "old /")] {
        bench.control.set_routes(table(&[plain.clone(), canary(weight)]));
        for client in 0..10 {
            let request = format!("GET /\nX-Forwarded-For: 10.0.0.{client}\r\nCookie: {}", cookie(&first).unwrap());
            assert_eq!(outcome(&send(&bench, &request).await), expected);
        }
    }
}

#[tokio::test]
async fn a_prefix_returns_to_a_location_with_the_default_port() {
    let web = Upstream::says(&["HTTP/1.1 302 Found\r\nLocation: http://shop.test:80/login\r\n\r\n"]).await;
    let bench = start(&[("shop.test:http/app", to(&web, json!({"strip_prefix": {"location": true}})))]);
    expect(&bench, &[("GET /app/", "302 http://shop.test:80/app/login")]).await;
}

#[tokio::test]
async fn an_error_page_leaves_json_a_range_and_a_message_alone() {
    let web = Upstream::serve(async |request| {
        let response = http::Response::builder().status(&request.uri().path()[1..]);
        let response = response.header("content-type", "application/problem+json").header("content-range", "bytes */7");
        response.body(full("own")).unwrap()
    })
    .await;
    let pages = json!({"html": "page", "status": ["416", "503"]});
    let bench = start(&[
        ("shop.test:http", to(&web, json!({"error_pages": pages}))),
        ("shop.test:http/paused", json!({"error_pages": pages, "maintenance": {"message": "Back at noon"}})),
    ]);
    assert!(send(&bench, "GET /503\nAccept: application/json").await.ends_with("own"));
    assert!(send(&bench, "GET /503\nAccept: text/html").await.ends_with("page"));
    let range = send(&bench, "GET /416").await;
    assert!(range.ends_with("page") && field(&range, "content-range") == Some("bytes */7"), "{range}");
    assert!(send(&bench, "GET /paused").await.contains("Back at noon"));
}

#[tokio::test]
async fn a_passthrough_host_gets_its_own_connections_and_challenges() {
    let web = Upstream::echo("web").await;
    let bench = Bench::with(Config { https_port: Some(443), ..Config::default() });
    bench.control.set_routes(table(&[
        ("*.shop.test:https", open(&web)),
        ("*.shop.test:http", open(&web)),
        ("own.shop.test:443:tcp", json!({"to": format!("tcp://{}", web.address)})),
    ]));
    bench.control.set_certificates(Certificates::new([bench.authority.issue(&["*.shop.test"])]));
    let mut connection = bench.https2("www.shop.test").await;
    for (host, reused) in [("own.shop.test", 421), ("www.shop.test", 200)] {
        assert_eq!(connection.send_request(request2("GET", host, "/")).await.unwrap().status(), reused);
        let request =
            format!("GET /.well-known/acme-challenge/a HTTP/1.1\r\nHost: {host}\r\nConnection: close\r\n\r\n");
        assert_eq!(status(&raw(bench.http, &request).await), 200, "{host}");
    }
}
