//! Which responses are private to caches in front of Roo. `tests/e2e/openings` has the other cases, and real caches.

use http::Response;
use roo_proxy::Config;
use serde_json::json;

use super::ask;
use crate::bench::Bench;
use crate::client::{field, full, raw, status};
use crate::host_policies::{ANN, table};
use crate::upstream::Upstream;

#[tokio::test]
async fn a_304_gets_no_lifetime_that_the_application_has_not_sent() {
    let bench = Bench::start();
    let upstream = Upstream::serve(|request| {
        let mut response = Response::builder().status(304).header("cdn-cache-control", "max-age=600");
        if let Some(value) = request.headers().get("x-reply") {
            response = response.header("cache-control", value);
        }
        std::future::ready(response.body(full("")).unwrap())
    });
    let upstream = upstream.await;

    let login = "Authorization: Basic YW5uOnBhc3N3b3Jk";
    let defaults = json!({"response": {"default": {"Cache-Control": "max-age=600"}}});
    for route in [json!({"auth": {"basic": ANN}}), json!({"auth": {"basic": ANN}, "headers": defaults})] {
        let mut document = route.clone();
        document["to"] = upstream.url().into();
        bench.control.set_routes(table(&[], &[("shop.test:http", document)]));
        for (lines, expected) in
            [(&[login][..], None), (&[login, "X-Reply: public, max-age=5"], Some("private, max-age=5"))]
        {
            let response = ask(&bench, lines).await;
            assert_eq!((status(&response), field(&response, "cache-control")), (304, expected), "{route}");
            assert_eq!(field(&response, "cdn-cache-control"), None);
        }
    }
}

#[tokio::test]
async fn a_request_is_private_if_another_rule_would_refuse_it_to_a_stranger() {
    let bench = Bench::with(Config { trusted_proxies: vec!["127.0.0.1/32".parse().unwrap()], ..Config::default() });
    let upstream = Upstream::echo("shop").await;
    let outside = json!({"not": {"clients": "192.168.1.0/24"}});
    let refusal = |conditions| json!({"match": conditions, "respond": {"status": 403}});
    let login = json!({"match": outside, "to": upstream.url(), "auth": {"basic": ANN}});

    for (rule, route, path, is_private) in [
        ("/;rest", refusal(outside.clone()), "/a.pdf", true),
        ("/;rest", login, "/a.pdf", true),
        ("/admin;rest", refusal(outside.clone()), "/admin/a.pdf", true),
        ("/admin;rest", refusal(outside.clone()), "/ADMIN/a.pdf", true),
        ("/admin;rest", refusal(outside.clone()), "/a.pdf", false),
        ("/;rest", refusal(json!({"prefix": "/admin", "all": [outside]})), "/a.pdf", false),
        ("/;denied", refusal(json!({"clients": "192.0.2.0/24"})), "/a.pdf", false),
        ("/;bots", refusal(json!({"headers": {"X-Bot": true}})), "/a.pdf", false),
    ] {
        let routes = [("shop.test:http", json!({"to": upstream.url()})), (&format!("shop.test:http{rule}"), route)];
        bench.control.set_routes(table(&[], &routes));
        let request = format!("GET {path} HTTP/1.0\r\nHost: shop.test\r\nX-Forwarded-For: 192.168.1.7\r\n\r\n");
        let response = raw(bench.http, &request).await;
        let expected = (200, is_private.then_some("private"));
        assert_eq!((status(&response), field(&response, "cache-control")), expected, "{routes:?} {path}");
    }
}
