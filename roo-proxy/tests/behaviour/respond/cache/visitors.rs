//! The cache judges the request that the upstream gets.

use roo_proxy::Config;
use roo_route::Route;

use super::*;
use crate::bench::eventually;
use crate::client::{field, raw};
use crate::host_policies::{ANN, table};
use crate::respond::VERSIONS;

#[tokio::test]
async fn the_ttl_is_not_for_a_request_with_an_unknown_header() {
    let site = Site::start(json!({"cache": {"ttl": "1h"}, "headers": {"request": {"remove": ["x-gone"]}}})).await;
    for name in ["x-access-key", "token", "remote-user", "x-middleware-prefetch", "cf-access-client-id", "user_agent"] {
        let (line, key) = (format!("GET /{name}"), (name, "ann"));
        let reason = format!("fwd=bypass; detail=header; name=\"{name}\"");
        assert_eq!(outcome(&site.send(&line, &[key]).await), reason);
        assert!(!site.is_hit(&line, &[]).await, "{name} has left a response");
        assert_eq!(outcome(&site.send(&line, &[key]).await), reason);
        assert!(site.is_hit(&line, &[("x-gone", "1")]).await);
    }
    // A lifetime that the application states counts for it.
    site.send("GET /stated", &[FRESH]).await;
    assert!(site.is_hit("GET /stated", &[("x-other", "1")]).await);
}

#[tokio::test]
async fn an_unknown_header_gets_the_stale_page_only_in_an_outage() {
    let (key, down) = (("x-access-key", "ann"), ("x-status", "500"));
    let site = Site::start(json!({})).await;
    for (path, ttl, age) in [("/fresh", "1h", 0), ("/expired", "1s", 1)] {
        site.edit(json!({"cache": {"ttl": ttl, "stale": "1d", "ignore_query": ["gclid"]}}));
        let page = site.send(&format!("GET {path}"), &[]).await.into_body();
        tokio::time::sleep(std::time::Duration::from_secs(age)).await;
        assert_ne!(site.send(&format!("GET {path}"), &[key]).await.body(), &page);
        assert_eq!(site.send(&format!("GET {path}"), &[key, ("x-status", "403")]).await.status(), 403);
        for line in [format!("GET {path}"), format!("GET {path}?gclid=1"), format!("HEAD {path}")] {
            let response = site.send(&line, &[key, down]).await;
            assert_eq!(outcome(&response), "fwd=stale; detail=stale-if-error", "{line}");
            assert!(line.starts_with("HEAD") || response.body() == &page);
        }
        for personal in [("cookie", "id=1"), ("cf-access-jwt-assertion", "a")] {
            assert_eq!(site.send(&format!("GET {path}"), &[personal, down]).await.status(), 500);
        }
    }
    site.edit(json!({"cache": {"ttl": "1h"}}));
    assert_eq!(site.send("GET /fresh", &[key, down]).await.status(), 500);
}

#[tokio::test]
async fn browsers_clients_cdns_and_tracing_get_hits() {
    const SENT: &str = "accept accept-encoding accept-language user-agent referer sec-ch-ua sec-ch-ua-mobile sec-fetch-dest \
        sec-purpose upgrade-insecure-requests priority dnt sec-gpc alt-used cache-control pragma from icy-metadata \
        x-playback-session-id via cdn-loop cf-ray cf-ipcountry cf-connecting-ip x-amz-cf-id x-forwarded-for x-request-id \
        traceparent tracestate baggage sentry-trace x-b3-traceid x-amzn-trace-id";
    let site = Site::start(json!({"cache": {"ttl": "1h"}})).await;
    for version in VERSIONS {
        let line = format!("GET /{version:?}");
        for (value, expected) in [("1", "fwd=miss; stored"), ("2", "hit")] {
            let headers = Vec::from_iter(SENT.split(' ').map(|name| (name, value)));
            let response = version.send(&site.bench, &line, &headers).await;
            assert_eq!([outcome(&response), header(&response, "seen-cf-connecting-ip")], [expected, "127.0.0.1"]);
        }
    }
}

#[tokio::test]
async fn web_views_get_hits_but_not_the_response_to_a_script() {
    let site = Site::start(json!({"cache": {"ttl": "1h"}})).await;
    for value in ["XMLHttpRequest", "com.example.app"] {
        for expected in ["fwd=miss; stored", "hit"] {
            let response = site.send("GET /", &[("x-requested-with", value)]).await;
            assert_eq!([outcome(&response), header(&response, "seen-x-requested-with")], [expected, value]);
        }
    }
    assert!(!site.is_hit("GET /", &[]).await);
}

#[tokio::test]
async fn exceptions_name_the_cookies_that_matter() {
    for patterns in [["*", "!login_*"], ["!login_*", "*"]] {
        let site = Site::start(json!({"cache": {"ttl": "1h", "ignore_cookies": patterns}})).await;
        let editor = [("cookie", "_gid=1; login_a=ann")];
        let own = site.send("GET /", &editor).await;
        assert_eq!(outcome(&own), "fwd=bypass; detail=cookie; name=\"login_a\"");
        assert_eq!(header(&own, "seen-cookie"), editor[0].1);
        let visitor = site.send("GET /", &[("cookie", "_gid=2; consent=yes")]).await;
        assert_eq!([outcome(&visitor), header(&visitor, "seen-cookie")], ["fwd=miss; stored", ""]);
        assert!(site.is_hit("GET /", &[("cookie", "_fbp=3")]).await && !site.is_hit("GET /", &editor).await);
    }
}

#[tokio::test]
async fn what_the_upstream_does_not_get_is_no_login() {
    let edits = |edits: Value| json!({"cache": {"ignore_cookies": ["_ga"]}, "headers": {"request": edits}});
    for (fields, sent, seen) in [
        (json!({"sticky": true}), ("cookie", "roo_sticky_0a=1"), ""),
        (json!({"sticky": {"cookie": "instance"}}), ("cookie", "instance=1"), ""),
        (json!({}), ("cookie", "__Host-roo-oidc-a=1"), ""),
        (json!({"auth": "none"}), ("accept", "*/*"), ""),
        (edits(json!({"remove": ["cookie"]})), ("cookie", "id=1"), ""),
        (edits(json!({"remove": ["authorization"]})), ("authorization", "Bearer a"), ""),
        (edits(json!({"add": {"cookie": "own=1"}})), ("cookie", "_ga=1"), "own=1"),
    ] {
        let site = Site::start(fields.clone()).await;
        assert_eq!(header(&site.send("GET /", &[FRESH, sent]).await, "seen-cookie"), seen, "{fields}");
        assert!(site.is_hit("GET /", &[sent]).await && site.is_hit("GET /", &[]).await, "{fields}");
    }
}

#[tokio::test]
async fn a_shared_fetch_is_sent_without_the_ignored_parameters() {
    let cache = json!({"ignore_query": ["utm_*", "fbclid", "!utm_page"]});
    let site = Site::start(json!({"cache": cache})).await;
    let target = async |line: &str, headers: Headers<'_>| header(&site.send(line, headers).await, "seen-target");
    assert_eq!(target("GET /?utm_source=a&p=1&fbclid", &[FRESH]).await, "/?p=1");
    for (query, is_hit) in [("p=1", true), ("p=1&utm%5Fid=2", true), ("p=2", false), ("p=1&utm_page=2", false)] {
        assert_eq!(site.is_hit(&format!("GET /?{query}"), &[]).await, is_hit, "{query}");
    }
    assert_eq!(target("POST /?p=1&fbclid=1", &[]).await, "/?p=1&fbclid=1");
    assert!(!site.is_hit("GET /?p=1", &[]).await);

    // A request that keeps them leaves no response.
    assert_eq!(target("GET /own?fbclid=1", &[PUBLIC, ("cookie", "id=1")]).await, "/own?fbclid=1");
    assert!(!site.is_hit("GET /own", &[]).await);
    assert_eq!(target("GET /own?fbclid=2", &[FRESH]).await, "/own?fbclid=2");
    assert!(!site.is_hit("GET /own", &[]).await);

    site.edit(json!({"cache": {"ignore_query": ["*"]}, "rewrite": {"from": "^/a$", "to": "/index?page=a"}}));
    assert_eq!(target("GET /a?x=1", &[FRESH]).await, "/index?page=a");
    assert!(site.is_hit("GET /a?y=2", &[]).await);
    site.edit(json!({"cache": cache, "headers": {"request": {"set": {"x-url": "{path}"}}}}));
    site.send("GET /b?fbclid=evil", &[FRESH]).await;
    assert_eq!(header(&site.send("GET /b", &[]).await, "seen-x-url"), "/b");
}

#[test]
fn an_ignored_parameter_must_be_a_name() {
    let parse = |cache: Value| json!({"to": "http://shop", "cache": cache}).to_string().parse::<Route>();
    let error = parse(json!({"ignore_query": ["a=1"]})).unwrap_err().to_string();
    assert!(error.contains("a=1") && error.contains("name of a query parameter"), "{error}");
}

#[tokio::test]
async fn the_clients_of_a_trusted_proxy_share_pages_unless_it_names_a_user() {
    let site = Site::start(json!({})).await;
    let bench = Bench::with(Config { trusted_proxies: vec!["127.0.0.0/8".parse().unwrap()], ..Config::default() });
    bench.only_routes(&[("shop.test:http", route(&site.upstream, json!({"cache": {"ttl": "1h"}})).to_string())]);
    for (line, expected) in [
        ("Forwarded: for=192.0.2.1;proto=http", "stored"),
        ("Forwarded: For=\"[2001:db8::1]:4711\";proto=http", "hit"),
        ("Forwarded: for=192.0.2.1;proto=https", "stored"),
        ("Forwarded: for=<script>;proto=http", "stored"),
        ("Remote-User: ann", "name=\"Remote-User\""),
        ("X-Forwarded-User: ann", "name=\"X-Forwarded-User\""),
    ] {
        let response = raw(bench.http, &format!("GET / HTTP/1.0\r\nHost: shop.test\r\n{line}\r\n\r\n")).await;
        assert!(field(&response, "cache-status").unwrap().ends_with(expected), "{line}: {response}");
    }
}

#[tokio::test]
async fn the_routes_response_headers_can_only_restrict() {
    let stated: Headers<'_> = &[FRESH, ("reply-age", "100")];
    for (edits, headers, is_kept) in [
        (json!({"set": {"cache-control": "private, no-store"}}), stated, false),
        (json!({"add": {"cache-control": "no-cache"}}), stated, false),
        (json!({"set": {"cdn-cache-control": "no-store"}}), stated, false),
        (json!({"set": {"cache-control": "max-age=60"}}), stated, false),
        (json!({"set": {"cache-control": "max-age=60, s-maxage=600"}}), stated, true),
        (json!({"set": {"cache-control": "max-age=600"}}), &[("reply-cache-control", "private")], false),
        (json!({"default": {"cache-control": "no-store"}}), stated, true),
        (json!({"default": {"cache-control": "no-store"}}), &[], false),
        (json!({"add": {"vary": "accept-language"}}), &[("accept-language", "de")], false),
    ] {
        let site = Site::start(json!({"cache": {"ttl": "1h"}, "headers": {"response": edits}})).await;
        site.send("GET /", headers).await;
        assert_eq!(site.is_hit("GET /", &[]).await, is_kept, "{edits} {headers:?}");
    }
}

#[tokio::test]
async fn an_excepted_path_is_cached_beside_a_login_and_its_hits_are_counted() {
    let site = Site::start(json!({})).await;
    let login = json!({"hosts": "*", "except": ["*/open"], "auth": {"basic": ANN}});
    let cached = route(&site.upstream, json!({"cache": {"ttl": "1h"}}));
    site.bench.control.set_routes(table(&[("login", login)], &[("shop.test:http", cached)]));
    let get = async |path: &str| raw(site.bench.http, &format!("GET {path} HTTP/1.0\r\nHost: shop.test\r\n\r\n")).await;
    for expected in ["Roo; fwd=miss; stored", "Roo; hit"] {
        assert_eq!(field(&get("/open").await, "cache-status"), Some(expected));
    }
    assert!(field(&get("/").await, "www-authenticate").is_some());
    eventually("both requests are counted", async || {
        site.bench.control.cache_hits().iter().any(|(_, hits, requests)| (*hits, *requests) == (1, 2))
    })
    .await;
}
