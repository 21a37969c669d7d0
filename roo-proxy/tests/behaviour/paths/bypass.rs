//! Ways around a guard by another rule, another port or another spelling.

use roo_proxy::Config;
use serde_json::json;

use super::{echoed, expect, open, outcome, protected, send, start, table, to};
use crate::bench::{Bench, until};
use crate::client::get;
use crate::ports::{at, free};
use crate::upstream::Upstream;

const AMBIGUOUS: &str = "400 ambiguous-path";
const DENIED: &str = "403 client-denied";

#[tokio::test]
async fn a_path_that_a_url_parser_reads_as_host_and_path_is_refused() {
    let web = Upstream::echo("web").await;
    let bench = start(&[
        ("shop.test:http", open(&web)),
        ("shop.test:http/admin", protected(&web)),
        ("shop.test:http/api", to(&web, json!({"strip_prefix": true}))),
    ]);
    for target in ["//x/admin", "/\\x/admin", "///x/admin", "//u@x:1/a/../admin", "/api//x/admin"] {
        expect(&bench, &[(&format!("GET {target}"), AMBIGUOUS)]).await;
    }
    expect(&bench, &[("GET //x/shop", "web"), ("GET /a//x/admin", "web")]).await;
}

#[tokio::test]
async fn no_destination_path_or_stripped_prefix_leads_into_a_protected_rule() {
    let web = Upstream::echo("web").await;
    let base = |path: &str| format!("{}{path}", web.url());
    let stripped = |path: &str| json!({"to": base(path), "strip_prefix": true, "allow_clients": []});
    let bench = start(&[]);
    for (rules, cases) in [
        (
            [("shop.test:http", json!({"to": base("/app")})), ("shop.test:http/app/admin", protected(&web))],
            [("GET /admin", AMBIGUOUS), ("GET /ADMIN/x", AMBIGUOUS), ("GET /shop", "web /app/shop")],
        ),
        (
            [("shop.test:http", open(&web)), ("shop.test:http/admin", stripped("/internal"))],
            [("GET /internal/x", AMBIGUOUS), ("GET /admin/x", DENIED), ("GET /shop", "web /shop")],
        ),
        (
            [("shop.test:http/public", open(&web)), ("shop.test:http/admin", stripped(""))],
            [("GET /public/../x", AMBIGUOUS), ("GET /public/a/../x", "web"), ("GET /public/x", "web /public/x")],
        ),
    ] {
        bench.control.set_routes(table(&rules));
        expect(&bench, &cases).await;
    }
}

#[tokio::test]
async fn encoded_dot_segments_pass_neither_forward_auth_nor_a_destination_path() {
    let (web, auth) = (Upstream::echo("web").await, Upstream::echo("auth").await);
    for route in [to(&web, json!({"auth": {"forward": auth.url()}})), json!({"to": format!("{}/app", web.url())})] {
        let bench = start(&[("shop.test:http", route)]);
        for target in ["/a/%252e%252e/b", "/a/..%20/b", "/a/..%253B/b", "/a%255C../b", "/a/..%00", "/a/.%2e../b"] {
            expect(&bench, &[(&format!("GET {target}"), "400 bad-request")]).await;
        }
        expect(&bench, &[("GET /a/..b/%2525/...?/../", "web")]).await;
    }
}

#[tokio::test]
async fn no_spelling_avoids_a_limit_or_maintenance_of_the_same_upstream() {
    let (web, other) = (Upstream::echo("web").await, Upstream::echo("other").await);
    let bench = start(&[]);
    for limit in [
        json!({"rate_limit": "1/h"}),
        json!({"maintenance": true}),
        json!({"max_body_bytes": 10}),
        json!({"max_in_flight": 1}),
    ] {
        let login = ("shop.test:http/login", to(&web, limit.clone()));
        bench.control.set_routes(table(&[("shop.test:http", open(&web)), login.clone()]));
        expect(&bench, &[("GET //login", AMBIGUOUS), ("GET /x/../login", AMBIGUOUS), ("GET //x", "web")]).await;
        bench.control.set_routes(table(&[("shop.test:http", open(&other)), login.clone()]));
        expect(&bench, &[("GET /Login", "other")]).await;
        bench.control.set_routes(table(&[("shop.test:http", to(&web, limit)), login]));
        assert_ne!(outcome(&send(&bench, "GET /Login").await), AMBIGUOUS, "both rules have the limit");
    }
}

#[tokio::test]
async fn any_sign_in_a_trusted_header_counts_as_a_hyphen() {
    let web = Upstream::echo("web").await;
    let auth = Upstream::serve(async |request| {
        let is_forged = request.headers().values().any(|value| value == "forged");
        http::Response::builder().status(if is_forged { 403 } else { 200 }).body(crate::client::full("")).unwrap()
    })
    .await;
    let forward = json!({"url": auth.url(), "copy_headers": ["Remote-Groups"]});
    let bench = start(&[("shop.test:http", to(&web, json!({"auth": {"forward": forward}})))]);
    for name in ["Remote.Groups", "remote~groups", "X.Forwarded.For", "X-Real.IP", "Client.Cert"] {
        let response = send(&bench, &format!("GET /\n{name}: forged\r\nX.Own: kept")).await;
        assert!(outcome(&response) == "web /" && !response.contains("forged"), "{response}");
        assert_eq!(echoed(&response)["headers"]["x.own"], "kept");
    }
    expect(&bench, &[("GET /\nContent.Length: 1", "400 bad-request")]).await;
}

#[tokio::test]
async fn a_client_that_a_trusted_proxy_cannot_name_does_not_pass_as_the_proxy() {
    let web = Upstream::echo("web").await;
    let bench = Bench::with(Config { trusted_proxies: vec!["127.0.0.0/8".parse().unwrap()], ..Config::default() });
    bench.control.set_routes(table(&[("shop.test:http", to(&web, json!({"allow_clients": "127.0.0.0/8"})))]));
    let cases = [
        ("GET /", "web"),
        ("GET /\nX-Forwarded-For: unknown", DENIED),
        ("GET /\nX-Forwarded-For: unknown, 127.0.0.2", DENIED),
    ];
    expect(&bench, &cases).await;
}

#[tokio::test]
async fn a_route_with_a_listener_of_its_own_is_not_served_on_another() {
    let (web, port) = (Upstream::echo("web").await, free());
    let host = format!("shop.test:{port}");
    let bench = Bench::with(Config { opens_ports: true, ..Config::default() });
    bench.control.set_routes(table(&[(&format!("{host}:http"), open(&web))]));
    until("the port is open", || !bench.control.ports().open.is_empty()).await;
    assert_eq!(outcome(&get(at(port), &host).await), "web /");
    assert_eq!(outcome(&get(bench.http, &host).await), "421 misdirected-request");

    // For a second proxy the port is taken, as by a program that forwards it.
    let second = Bench::with(Config { opens_ports: true, ..Config::default() });
    second.control.set_routes(table(&[(&format!("{host}:http"), open(&web))]));
    until("the port has failed", || !second.control.ports().failed.is_empty()).await;
    assert_eq!(outcome(&get(second.http, &host).await), "web /");
}

#[tokio::test]
async fn a_protected_port_does_not_fall_to_an_open_wildcard() {
    let web = Upstream::echo("web").await;
    let admin = ("admin.shop.test:8443:http", protected(&web));
    let bench = start(&[("*.shop.test:http", open(&web)), ("open.shop.test:8443:http", open(&web)), admin.clone()]);
    for (host, expected) in [
        ("admin.shop.test:8443", DENIED),
        ("admin.shop.test", "404 unknown-host"),
        ("admin.shop.test:1", "404 unknown-host"),
        ("open.shop.test", "web /"),
    ] {
        assert_eq!(outcome(&get(bench.http, host).await), expected, "{host}");
    }
    let wildcard = ("*.shop.test:http", to(&web, json!({"allow_clients": "127.0.0.0/8"})));
    for (allowed, expected) in [("126.0.0.0/7", "web /"), ("127.0.0.0/9", "404 unknown-host")] {
        bench.control.set_routes(table(&[wildcard.clone(), (admin.0, to(&web, json!({"allow_clients": allowed})))]));
        assert_eq!(outcome(&get(bench.http, "admin.shop.test").await), expected, "{allowed}");
    }
}

#[tokio::test]
async fn a_path_that_only_lacks_the_final_slash_of_a_guarded_one_is_redirected() {
    let (web, bench) = (Upstream::echo("web").await, start(&[]));
    for mut guard in [protected(&web), to(&web, json!({"maintenance": true})), to(&web, json!({"rate_limit": "1/h"}))] {
        guard["match"] = json!({"regex": "/(admin|caf%C3%A9)/"});
        bench.control.set_routes(table(&[("shop.test:http", open(&web)), ("shop.test:http/;guard", guard)]));
        for (request, location) in
            [("GET /admin", "/admin/"), ("POST /admin?a=/b", "/admin/?a=/b"), ("GET /caf%C3%A9", "/caf%C3%A9/")]
        {
            let response = send(&bench, request).await;
            assert_eq!(outcome(&response), "308 missing-slash", "{request}");
            assert_eq!(crate::client::field(&response, "location"), Some(location));
        }
        // Two would be redirects to another site.
        for target in ["//other.test/admin", "/\\other.test/admin", "/x/../admin", "/ADMIN"] {
            expect(&bench, &[(&format!("GET {target}"), AMBIGUOUS)]).await;
        }
    }
}
