//! The fields that applications' usual proxy recipes need.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use http::{HeaderMap, Request, Response};
use hyper::body::Incoming;
use roo_route::Route;
use serde_json::{Value, json};

use super::{VERSIONS, Version, header, mirror, proxy};
use crate::bench::until;
use crate::client::{field, full, raw};
use crate::upstream::{Upstream, nobody};

fn parse(mut fields: Value) -> Result<Route, String> {
    fields["to"] = "http://a".into();
    fields.to_string().parse().map_err(|error: roo_route::RouteError| error.to_string())
}

#[tokio::test]
async fn placeholders_are_filled_in_and_a_clients_text_stays_text() {
    let upstream = mirror().await;
    let request = json!({
        "set": {"x-all": "{client_ip} {scheme}://{host}{path} {user}", "x-json": r#"{"a":{"id":"{request_id}"}} {nope}"#},
        "add": {"x-copy": ["{header.X-In}", "fixed"]},
        "remove": "x-in",
    });
    let bench = proxy(json!({
        "to": upstream.url(), "auth": {"basic": "ann:{SHA}W6ph5Mm5Pz8GgiULbPgzG37mj9g="},
        "headers": {"request": request, "response": {"set": {"x-echo": "<{header.x-other}>"}}},
    }));
    let sent = [
        ("authorization", "Basic YW5uOnBhc3N3b3Jk"),
        ("x-in", "{user}"),
        ("x-in", "b"),
        ("x-other", "o"),
        ("x-all", "forged"),
    ];
    for version in VERSIONS {
        let response = version.send(&bench, "GET /a%0d%0ab?c", &sent).await;
        let json = format!(r#"{{"a":{{"id":"{}"}}}} {{nope}}"#, header(&response, "x-request-id"));
        assert_eq!(
            ["seen-x-all", "seen-x-json", "seen-x-copy", "seen-x-in", "x-echo"].map(|name| header(&response, name)),
            ["127.0.0.1 https://shop.test/a%0d%0ab?c ann", &json, "{user}, b | fixed", "", "<o>"]
        );
    }
    let repeated =
        proxy(json!({"to": upstream.url(), "headers": {"request": {"set": {"x-a": "{header.x-in}".repeat(100)}}}}));
    assert_eq!(Version::Http1.send(&repeated, "GET /", &[("x-in", &"a".repeat(1000))]).await.status(), 400);
}

#[tokio::test]
async fn locations_that_name_the_upstream_become_public() {
    let upstream = mirror().await;
    let own = upstream.url();
    let port = own.rsplit_once(':').unwrap().1;
    let bench = proxy(json!({"to": format!("{own}/base"), "rewrite_location": true}));
    for (sent, expected) in [
        (format!("{own}/base/login?next=/base/a"), "https://shop.test/login?next=/base/a"),
        (format!("{own}/base"), "https://shop.test/"),
        (format!("http://shop.test:{port}/base/a"), "https://shop.test/a"),
        ("http://shop.test/base/a".to_owned(), "https://shop.test/a"),
        ("/base/a?to=http://b".to_owned(), "/a?to=http://b"),
        ("/base//evil.example".to_owned(), "/evil.example"),
        ("/basement".to_owned(), "/basement"),
        ("next".to_owned(), "next"),
        ("https://login.example/base/a".to_owned(), "https://login.example/base/a"),
        ("http://127.0.0.1:1/base/a".to_owned(), "http://127.0.0.1:1/base/a"),
    ] {
        let refresh = format!("5; URL='{sent}'");
        let response =
            Version::Http2.send(&bench, "GET /", &[("reply-location", &sent), ("reply-refresh", &refresh)]).await;
        assert_eq!(header(&response, "location"), expected);
        assert_eq!(header(&response, "refresh"), format!("5; URL='{expected}'"));
    }
    for strip in [json!(true), json!({"location": true})] {
        let route = json!({"to": format!("{own}/base"), "rewrite_location": true, "strip_prefix": strip});
        bench.only_routes(&[("shop.test:https/app", route.to_string())]);
        let response = Version::Http1.send(&bench, "GET /app/", &[("reply-location", &format!("{own}/base/a"))]).await;
        assert_eq!(header(&response, "location"), "https://shop.test/app/a");
    }
    let route = json!({"to": own, "rewrite_location": true, "rewrite": {"from": "^/app/", "to": "/base/"}});
    bench.only_routes(&[("shop.test:https", route.to_string())]);
    for (sent, expected) in [
        (format!("{own}/base/a?b"), "https://shop.test/app/a?b"),
        (format!("{own}/other"), "https://shop.test/other"),
        ("https://shop.test/base/a".to_owned(), "https://shop.test/base/a"),
    ] {
        let response = Version::Http1.send(&bench, "GET /app/x?y", &[("reply-location", &sent)]).await;
        assert_eq!(header(&response, "location"), expected);
    }
    for (is_on, expected) in [(false, "https://shop.test/base/a"), (true, "https://shop.test/%40app/a")] {
        let rewrite = json!({"from": "^/@app/", "to": "/base/"});
        let route = json!({"to": own, "rewrite_location": true, "rewrite": rewrite, "clean_paths": is_on});
        bench.only_routes(&[("shop.test:https", route.to_string())]);
        let sent = format!("{own}/base/a");
        let response = Version::Http1.send(&bench, "GET /%40app/x", &[("reply-location", &sent)]).await;
        assert_eq!(header(&response, "location"), expected);
    }
    let route = json!({"to": own, "rewrite_location": true, "headers": {"request": {"set": {"Host": "backend"}}}});
    bench.only_routes(&[("shop.test:https", route.to_string())]);
    for (sent, expected) in [("http://Backend/a", "https://shop.test/a"), ("http://backend:1/a", "http://backend:1/a")]
    {
        let response = Version::Http1.send(&bench, "GET /", &[("reply-location", sent)]).await;
        assert_eq!(header(&response, "location"), expected);
    }
}

#[tokio::test]
async fn a_redirect_to_the_sites_https_stays_https() {
    let upstream = mirror().await;
    let bench = proxy(json!({"to": upstream.url()}));
    bench.only_routes(&[("shop.test:http", json!({"to": upstream.url(), "rewrite_location": true}).to_string())]);
    for (sent, expected) in [
        ("https://shop.test/login".to_owned(), "https://shop.test/login"),
        ("//shop.test/login".to_owned(), "http://shop.test/login"),
        (format!("{}/login", upstream.url()), "http://shop.test/login"),
    ] {
        let request = format!("GET / HTTP/1.0\r\nHost: shop.test\r\nReply-Location: {sent}\r\n\r\n");
        assert_eq!(field(&raw(bench.http, &request).await, "location"), Some(expected));
    }
}

#[tokio::test]
async fn only_the_listed_media_types_are_compressed() {
    let upstream = mirror().await;
    let bench = proxy(json!({"to": upstream.url(), "compress_types": "Application/x-protobuf, text/*"}));
    for (media_type, coding) in [
        ("application/x-protobuf; v=1", "gzip"),
        ("text/csv", "gzip"),
        ("application/json", ""),
        ("text/event-stream", ""),
    ] {
        let sent = [("accept-encoding", "gzip"), ("reply-content-type", media_type)];
        let response = Version::Http1.send(&bench, &format!("GET /{}", "a".repeat(600)), &sent).await;
        assert_eq!(header(&response, "content-encoding"), coding, "{media_type}");
    }
    assert!(parse(json!({"compress_types": "json"})).unwrap_err().contains("such as application/json"));
}

#[tokio::test]
async fn cors_allows_any_port_of_a_host_and_the_null_origin() {
    let upstream = mirror().await;
    let bench =
        proxy(json!({"to": upstream.url(), "cors": {"origins": "http://localhost:*, https://*.app.test:*, null"}}));
    for (origin, is_allowed) in [
        ("http://localhost:5173", true),
        ("http://localhost", true),
        ("https://a.app.test:8443", true),
        ("null", true),
        ("https://localhost:5173", false),
        ("http://localhost.evil.test", false),
        ("http://localhost:1.evil.test", false),
    ] {
        let response = Version::Http1.send(&bench, "GET /", &[("origin", origin)]).await;
        assert_eq!(header(&response, "access-control-allow-origin"), if is_allowed { origin } else { "" });
    }
    let message = parse(json!({"cors": {"origins": "null", "credentials": true}})).unwrap_err();
    assert!(message.contains("has null while cors.credentials is true"), "{message}");
}

#[tokio::test]
async fn error_pages_can_be_limited_to_browsers_and_to_roos_own_errors() {
    let upstream = mirror().await;
    let (browser, script) = ([("x-status", "500"), ("accept", "text/html")], [("x-status", "500"), ("accept", "*/*")]);
    for (limit, to, expected) in [
        ("browsers_only", upstream.url(), [true, false]),
        ("own_only", upstream.url(), [false, false]),
        ("own_only", format!("http://{}", nobody().await), [true, true]),
    ] {
        let bench = proxy(json!({"to": to, "error_pages": {"html": "sorry", limit: true}}));
        for (sent, has_page) in [browser, script].iter().zip(expected) {
            assert_eq!(
                Version::Http2.send(&bench, "GET /", sent).await.body() == "sorry",
                has_page,
                "{limit} {sent:?}"
            );
        }
    }
}

#[tokio::test]
async fn a_health_check_sends_its_headers() {
    for protocol in ["http/1.1", "h2"] {
        let is_seen = Arc::new(AtomicBool::new(false));
        let seen = is_seen.clone();
        let note = move |headers: &HeaderMap| {
            let has =
                |name: &str, value: &str| headers.get_all(name).iter().map(|own| own.as_bytes()).eq([value.as_bytes()]);
            seen.fetch_or(has("x-key", "k") && has("user-agent", "probe"), Ordering::SeqCst);
        };
        let upstream = if protocol == "h2" {
            Upstream::streams(8, move |request, _| {
                note(request.headers());
                async {}
            })
            .await
        } else {
            Upstream::serve(move |request: Request<Incoming>| {
                note(request.headers());
                async { Response::new(full("")) }
            })
            .await
        };
        let health = json!({"path": "/up", "interval": "20ms", "headers": {"X-Key": "k", "User-Agent": "probe"}});
        let _bench = proxy(json!({"to": upstream.url(), "protocol": protocol, "health": health}));
        until("a check has the headers", || is_seen.load(Ordering::SeqCst)).await;
    }
    let message = parse(json!({"health": {"path": "/", "headers": {"Host": "a"}}})).unwrap_err();
    assert!(message.contains("health.host"), "{message}");
}
